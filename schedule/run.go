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
// catches up on the latest run that was missed. See [holdfast.Client.RunJob] for the rules and the errors.
//
// If its context is canceled before the work is done, job must return an error: nil counts as success. A run is
// repeated if its process dies after the work is done but before the success is recorded. due is the same in every run
// for one due time. To make the job idempotent, store due together with the work, and skip the work if that value is
// already stored.
//
// While Java or another scheduler still runs the job under the same lock, use [Once]. Run doesn't know about the other
// scheduler's runs, so the job would run twice for each due time.
//
// The expression has five fields, or six with seconds first, or is a descriptor such as @daily:
//
//	0 3 * * *                         03:00 UTC, whatever the machine's zone
//	CRON_TZ=Europe/Berlin 0 3 * * *   03:00 in Berlin
//	@every 90s                        the multiples of 90 s since 1970
//	0 3 L * *                         the last day of the month
//	0 3 * * MON#1                     the first Monday; FRIL is the last Friday
//
// Sunday is 0 or 7. If both the day of the month and the weekday are restricted, the job is due when either matches.
// Run logs a warning when it starts if cron, Spring, Quartz or AWS reads the expression differently, or if a part of
// the expression has no effect. docs/expressions.md has the syntax.
//
// When daylight saving time skips the local time of a job, the job is due right after the change. When a local time is
// repeated, the job is due only once. There are two exceptions. A job that is due in every hour follows the clock: it
// misses a skipped hour and runs again in a repeated hour. A job that is due more than twice in the repeated hour also
// runs again.
//
// [AtMost], [StartWithin] and [LogTo] apply. Run returns holdfast.ErrInvalid for any other option, an invalid
// expression or zone, or an expression that is never due. It also logs that error, and holdfast.ErrDenied.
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
