package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// Run runs job at the times of a cron expression, in one of the processes that call it with the same name. It blocks
// until ctx is canceled, and then returns the context's error. Run retries a run that fails or is interrupted, and
// catches up on the latest run that was missed, so prefer it to [Once] unless you must keep another scheduler. See
// [holdfast.Client.RunJob] for the rules and the errors, and for how to change the schedule or run a job by hand.
//
// If its context is canceled before the work is done, job must return an error: nil counts as success. A run is
// repeated if its process dies after the work is done but before the success is recorded. due is the same in every run
// for one due time. To make the job idempotent, store due together with the work, and skip the work if that value is
// already stored.
//
// While Java or another scheduler still runs the job under the same lock, use [Once]. The other scheduler doesn't
// record its runs, so Run would wait for the lock and then run the job a second time. For the same reason, finish a
// rollout that switches from Once to Run between two due times.
//
// [AtMost], [StartWithin] and [LogTo] apply. Run returns holdfast.ErrInvalid for any other option, an invalid
// expression or zone, or an expression that is never due. It also logs that error and holdfast.ErrDenied, because a go
// statement would discard them.
//
// # Expressions
//
// An expression has five fields: minute, hour, day, month and weekday. For example, "0 3 * * *" means 03:00 UTC. With
// six fields, the first field is the seconds. A seventh field is the year, and must be *. Quotes around the expression
// or the zone, and a trailing "# comment", are ignored.
//
//	field     example           meaning
//	any       * or ?            every value
//	any       1,15 or 9-17      a list or a range
//	any       23-1 or SAT-SUN   a range that wraps around
//	any       */5 or 10-40/15   steps; they restart with their field, so */45 means minutes 0 and 45
//	day       L or L-2          the last day of the month, or two days before it
//	day       1W                the month's working day (Monday to Friday) that is nearest to the 1st
//	day       LW                the last working day of the month
//	month     1-12 or JAN-DEC   names ignore case
//	weekday   0-7 or SUN-SAT    0 and 7 are Sunday; a step without an end, such as 1/2, stops at Saturday
//	weekday   MON#1 or FRIL     the first Monday or the last Friday of the month
//
// If both the day and the weekday are restricted, the job is due when either matches: "30 4 1,15 * FRI" runs on the
// 1st, the 15th and every Friday. If no expression has the times that you want, schedule the job for every day, and let
// the job check its due argument.
//
// A descriptor can replace the fields: @hourly, @daily or @midnight, @weekly, @monthly, and @yearly or @annually, in
// upper or lower case. "@every 90s" is due at the multiples of 90 s since 1970. The interval must be at least 1 s, and
// its largest unit is h.
//
// # Time zones
//
// The default is UTC, whatever the machine's zone. The prefix CRON_TZ= or TZ= sets another zone:
//
//	CRON_TZ=Europe/Berlin 0 3 * * *   03:00 in Berlin
//	TZ=GMT+8 0 3 * * *                eight hours east of UTC, as in Java; UTC+08:00 is the same
//	TZ=Etc/GMT+8 0 3 * * *            eight hours west of UTC, as in the zone database
//
// When daylight saving time skips the local time of a job, the job is due right after the change. When a local time is
// repeated, the job is due only once. There are two exceptions. A job that is due in every hour follows the clock: it
// misses a skipped hour and runs again in a repeated hour. A job that is due more than twice in the repeated hour also
// runs again.
//
// On a machine without zone files, the program uses the zone database that was embedded when it was built. Those rules
// age: the rules of Go 1.26 put Vancouver an hour off from November 2026. Install a current tzdata in the image, or
// rebuild with a current Go.
//
// # Where schedulers disagree
//
// Some expressions mean different times in different schedulers. Run accepts the kinds below, and logs one warning with
// the cause and the next three due times when it starts. The warning suggests unambiguous expressions, if there are
// any: same_times keeps the due times of Run, and other_times has the due times of the other scheduler. Switch to
// either expression to stop the warning.
//
//	expression         in Run                          in another scheduler
//	0 0 12 1-7 * MON   days 1 to 7, and every Monday   Spring: the first Monday (0 0 12 * * MON#1)
//	0 9 * * ? *        hourly (0 9 * * * *)            AWS: daily (0 9 * * *)
//	0 0 9 ? * 2-6      Tuesday to Saturday (TUE-SAT)   Quartz: Monday to Friday (MON-FRI)
//	0 3 */2 * sun      odd days, and every Sunday      cron: Sundays with an odd date
//
// These likely mistakes get the same warning, usually without a suggestion:
//
//	expression                  in Run                                        remedy
//	0 9, 17 * * *               six fields, so daily at 17:09                 remove the space
//	0 9 L * FRI                 the last day of the month, and every Friday   0 9 * * FRIL
//	*/120 * * * *               hourly, because the step exceeds its field    @every 2h
//	TZ=Asia/Tokyo @every 24h    midnight UTC, whatever the zone               TZ=Asia/Tokyo @daily
//	a line after a # comment    the line is ignored                           a job for each line
//
// # Refused expressions
//
// Run returns holdfast.ErrInvalid with the cause for:
//
//   - 6L, 6#3 or L as the weekday, the weekday 7 or 6-2 if the day is ?, and any weekday number in an expression with
//     seven fields. Write the day's name, because 6 is Saturday in cron, and Friday in Quartz.
//   - AWS's "0 9 ? * MON-FRI *". Use the five fields that the error suggests.
//   - A year other than *. Check the year in the job instead.
//   - Jenkins's H, and @reboot. Choose a time.
//   - TZ=Local. Name the zone, so that it is the same on every machine.
//   - A date that doesn't exist, such as "0 3 30 2 *".
func Run(ctx context.Context, client *holdfast.Client, name, expression string,
	job func(ctx context.Context, due time.Time) error, opts ...Option,
) (err error) {
	r := newRunner(client, opts)
	if client != nil {
		r.log = cmp.Or(r.log, client.Logger())
	}
	defer func() { // a go statement would discard the error
		if errors.Is(err, holdfast.ErrInvalid) || errors.Is(err, holdfast.ErrDenied) {
			r.logger().Error("schedule: a job won't run in this process", "name", name, "cause", err)
		}
	}()
	if r.notForRun != "" {
		return fmt.Errorf("%w: job %q: schedule.%s doesn't apply to Run; remove it", holdfast.ErrInvalid, name, r.notForRun)
	}
	if client == nil {
		return fmt.Errorf("%w: job %q: the client is nil", holdfast.ErrInvalid, name)
	}
	times, err := parse(strings.Clone(expression)) // due times keep the name of its time zone
	if err != nil {
		return fmt.Errorf("%w: job %q: expression %q: %w", holdfast.ErrInvalid, name, expression, err)
	}
	times.warnIfAmbiguous(ctx, r.logger(), name, expression)
	return client.RunJob(ctx, name, holdfast.Job{Next: times.next, Func: job, AtMost: r.atMost, StartWithin: r.startWithin, Logger: r.logger()})
}
