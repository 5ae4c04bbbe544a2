package schedule

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// Run runs job at the times of a cron expression, in one of the processes that call it with the same name. It blocks
// until ctx is canceled, and then returns its error. A run that fails, is interrupted or is missed is made up for; [holdfast.Client.RunJob] has
// the rules and the errors.
//
// If its context is canceled before the work is done, job must return an error: nil counts as success.
// A run is repeated if its process dies after the work and before that is recorded. due is the same in every run for
// one due time, so store it with the work, and do nothing if it is already there.
//
// While Java or another scheduler still runs the job under the same lock, use [Once]. Run doesn't know of their runs,
// and would repeat each.
//
// The expression has five fields, or six with seconds first, or is a descriptor such as @daily:
//
//	0 3 * * *                         03:00 UTC, whatever the machine's zone
//	CRON_TZ=Europe/Berlin 0 3 * * *   03:00 in Berlin
//	@every 90s                        the multiples of 90 s since 1970
//	0 3 L * *                         the last day of the month
//	0 3 * * MON#1                     the first Monday; FRIL is the last Friday
//
// Sunday is 0 or 7. If both the day and the weekday are restricted, either is enough. For a form that cron, Spring, Quartz
// or AWS is known to read differently, Run logs a warning when it starts. docs/expressions.md has the syntax.
//
// A local time that a change of clocks skips is due right after the change, and a repeated local time is due once.
// A job that is due in every hour follows the clock: it misses a skipped hour and runs again in a repeated hour.
// A job that is due more than twice in the repeated hour also runs again.
//
// [AtMost], [StartWithin] and [LogTo] apply. Any other option, a bad expression or zone, and an expression that is never
// due are holdfast.ErrInvalid.
func Run(ctx context.Context, client *holdfast.Client, name, expression string,
	job func(ctx context.Context, due time.Time) error, opts ...Option,
) error {
	r := newRunner(client, opts)
	if r.notForRun != "" {
		return fmt.Errorf("%w: job %q: schedule.%s doesn't apply to Run; remove it", holdfast.ErrInvalid, name, r.notForRun)
	}
	if client == nil {
		return fmt.Errorf("%w: job %q: the client is nil", holdfast.ErrInvalid, name)
	}
	r.log = cmp.Or(r.log, client.Logger())
	times, err := parse(strings.Clone(expression)) // due times keep the name of its time zone
	if err != nil {
		return fmt.Errorf("%w: job %q: expression %q: %w", holdfast.ErrInvalid, name, expression, err)
	}
	times.warnIfAmbiguous(ctx, r.logger(), name, expression)
	return client.RunJob(ctx, name, holdfast.Job{Next: times.next, Func: job, AtMost: r.atMost, StartWithin: r.startWithin, Logger: r.logger()})
}
