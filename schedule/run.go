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
// until ctx is canceled, and then returns the context's error. It retries a run that fails or is interrupted, and
// catches up on the latest run that was missed. [holdfast.Client.RunJob] has the rules and the errors, and the package
// documentation has the syntax of expressions and time zones.
//
// If its context is canceled before the work is done, job must return an error: nil counts as success. A run is
// repeated if its process dies before the success is recorded. due is the same in both runs, so store it with the work,
// and skip the work if it is already stored.
//
// A name is one job. Two jobs with one name lose runs to each other, and Run warns if one client has both. To make two jobs
// exclude each other, give them two names, and take the same holdfast lock inside each.
//
// While Java or another scheduler still runs the job under the same lock, use [Once], or the job runs twice. For the
// same reason, finish a rollout from Once to Run between two due times.
//
// [AtMost], [StartWithin] and [LogTo] apply. Run returns holdfast.ErrInvalid for any other option, an invalid
// expression or zone, or an expression that is ambiguous or never due. It also logs that error and holdfast.ErrDenied,
// because a go statement would discard them.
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
	if err = cmp.Or(err, times.ambiguity.err()); err != nil {
		return fmt.Errorf("%w: job %q: expression %q: %w", holdfast.ErrInvalid, name, expression, err)
	}
	return client.RunJob(ctx, name, holdfast.Job{Next: times.next, Func: job, AtMost: r.atMost, StartWithin: r.startWithin, Logger: r.logger()})
}
