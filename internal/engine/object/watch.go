package object

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// View is what one watcher has seen of an object.
type View[T any] interface {
	// Poll returns the states since the last poll, or the current state on the first call. ttl is how long the state
	// lasts unless a message announces a change. With an error it may be 0, which means the poll interval.
	Poll(ctx context.Context) (states []T, ttl time.Duration, err error)
	// Channels returns where changes of the last state are announced.
	Channels() []string
	// Last returns the state that Poll has returned last.
	Last() T
}

// Watch yields the states of a new view. It polls after each message on its channels. It yields an error that may pass
// once, and the current state when it has passed. Any other error ends the iteration.
func Watch[T any](ctx context.Context, o *Object, newView func() View[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if err := o.Validate(ctx, "watch"); err != nil {
			yield(none, err)
			return
		}
		waits, view := o.Svc.Waits, newView()
		watcher := waits.Watch(view.Channels()...)
		defer watcher.Close()
		hasWorked, isFailing := false, false
		for {
			states, ttl, err := view.Poll(ctx)
			switch {
			case err != nil && (ctx.Err() != nil || !script.MayPass(err, hasWorked)):
				yield(none, err)
				return
			case err != nil && !isFailing && !yield(none, err):
				return
			case err != nil:
				ttl = cmp.Or(ttl, waits.Poll)
			case isFailing && len(states) == 0:
				states = append(states, view.Last())
			}
			hasWorked, isFailing = hasWorked || err == nil, err != nil
			for _, state := range states {
				if !yield(state, nil) {
					return
				}
				watcher.Restart()
			}
			watcher.Listen(view.Channels()...)
			select {
			case <-watcher.Next(err):
			case <-time.After(min(ttl+sched.Rounding, waits.Poll)):
			case <-ctx.Done(): // the next poll returns the error
			case <-waits.Drain.Canceled:
				yield(none, fmt.Errorf("%w: watching %s", errs.ErrClosed, errs.Quote(o.name)))
				return
			}
		}
	}
}
