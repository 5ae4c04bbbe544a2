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
// The expression has five fields, or six with seconds first, or is a descriptor such as @daily:
//
//	0 3 * * *                         03:00 UTC, whatever the machine's zone
//	CRON_TZ=Europe/Berlin 0 3 * * *   03:00 in Berlin
//	@every 90s                        the multiples of 90 s since 1970
//
// A local time that a change of clocks skips is due right after the change, and one that it repeats is due once. A job that
// runs in every hour ignores both rules, and one that runs more than twice within an hour the second. Sunday is day 0.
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
	next, err := parse(strings.Clone(expression)) // due times keep the name of its time zone
	if err != nil {
		return fmt.Errorf("%w: job %q: expression %q: %w", holdfast.ErrInvalid, name, expression, err)
	}
	return client.RunJob(ctx, name, holdfast.Job{Next: next, Func: job, AtMost: r.atMost, StartWithin: r.startWithin, Logger: r.logger()})
}
