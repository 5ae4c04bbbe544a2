// Package ensure implements holdfast.Ensure for a value that doesn't exist yet.
//
// An attempt is one pass through load, lock, load and create, on its own goroutine. It doesn't wait for a busy lock.
// The callers of one client with the same name and type share one attempt at a time, and begin another after each
// release of the lock.
package ensure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/engine/report"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Flights lets the concurrent calls of one client share their attempts. The zero value is ready to use.
type Flights struct {
	group singleflight.Group
	begun atomic.Uint64 // how many attempts have begun
}

// Await blocks until this caller or another has loaded or created the value that l guards. The caller has validated
// the arguments, has set options.CallSite, and has called load without finding the value. holdfast.Ensure documents
// cancellation and the errors.
func Await[T any](ctx context.Context, flights *Flights, l *lock.Lock, options hold.Options,
	load func(context.Context) (T, bool, error), create func(context.Context) (T, error),
) (T, error) {
	e := &ensurer[T]{flights: flights, lock: l, load: load, create: create, options: options}
	if options.WaitSet {
		e.waitEnd = time.Now().Add(options.Wait)
	}
	return e.await(ctx)
}

// ensurer is one call of Ensure whose first load found nothing.
type ensurer[T any] struct {
	flights *Flights
	lock    *lock.Lock
	load    func(context.Context) (T, bool, error)
	create  func(context.Context) (T, error)
	options hold.Options
	waitEnd time.Time       // zero unless the option Wait is set
	waiting context.Context // ends at the latest when the call returns
	// isCreating means that its own attempt has the lock. Shutdown then ends the call only by canceling that attempt.
	isCreating atomic.Bool
	// hasResult means that this attempt only has to send its result. The end of its grace lets Shutdown cancel the caller.
	hasResult atomic.Bool

	endHooks     func(blocker string, err error)
	hasEndedWait atomic.Bool
}

// endWait reports the result of the wait to the hooks, unless it has been reported.
func (e *ensurer[T]) endWait(err error) {
	if !e.hasEndedWait.Swap(true) {
		e.endHooks(errs.HolderIn(err), err)
	}
}

// await makes an attempt now and after each release of the lock, until one ends the call.
func (e *ensurer[T]) await(ctx context.Context) (T, error) {
	waitCtx, breakWait := context.WithCancelCause(ctx) // the user's functions don't get it
	defer breakWait(nil)
	e.waiting = waitCtx
	var last attempt[T]
	hasWaited := false
	try := func(_ context.Context, deadline time.Time) (wait.Outcome, error) { // the deadline must not cancel create
		var err error
		if last, err = e.share(ctx, waitCtx, deadline, hasWaited); err != nil {
			return wait.Outcome{}, err
		}
		hasWaited = true
		if last.state == attemptCallerFailed && errors.Is(last.err, errs.ErrClosed) {
			e.endWait(last.err) // Shutdown has refused it, unless its creation has begun and has ended the wait
		}
		if last.state != attemptNotLocked {
			return wait.Outcome{Granted: true}, nil
		}
		if busy, ok := errors.AsType[*errs.NotAcquiredError](last.err); ok {
			return e.busyOutcome(busy), nil
		}
		return wait.Outcome{}, last.err
	}
	caller := object.Caller{
		Kind:     report.KindEnsure,
		Site:     e.options.CallSite,
		Reenters: e.lock.EnclosingID(owner.ScopeOf(withOwnOwner(ctx))),
		Fail:     breakWait,
	}
	e.endHooks = e.lock.Object().Svc.Notify.BeginWait(hold.Subject{Name: e.lock.Name(), Kind: report.KindEnsure, Permits: 1, Reentry: caller.Reenters != 0, Context: ctx})
	err := e.lock.Object().Await(waitCtx, "ensure", caller,
		wait.Spec{Channel: e.lock.Channel(), Blocking: !e.options.WaitSet, Wait: e.options.Wait, Try: try})
	if deadlock := context.Cause(waitCtx); err != nil && deadlock != nil && ctx.Err() == nil {
		err = deadlock
	}
	if err != nil && ctx.Err() != nil && !errors.Is(err, errs.ErrUnavailable) && !e.isCreating.Load() && !e.lock.HeldLocally(hold.Ordinary) {
		obj := e.lock.Object() // the attempt goes on without its caller, so its error is yet to come
		err = errs.WithLastError(err, obj.Svc.Runner.Server(obj.RedisKey()).Err())
	}
	err = e.options.Explain(err)
	e.endWait(err)
	if last.panicked {
		panic(last.err)
	}
	if err = cmp.Or(err, last.err); err != nil {
		var none T
		return none, err
	}
	return last.value, nil
}

// stringPoll is the poll interval while another library holds the lock. It is longer than that of a lock's waiter,
// because each attempt calls load.
const stringPoll = 100 * time.Millisecond

// busyOutcome returns the outcome of an attempt that found the lock held.
func (e *ensurer[T]) busyOutcome(busy *errs.NotAcquiredError) wait.Outcome {
	out := wait.Outcome{TTL: busy.Remaining}
	if e.lock.Object().Svc.StringLocks && busy.Holder == "" && busy.Remaining > 0 { // a string has no holder ID
		out.Poll = stringPoll
	}
	return out
}

// share begins or joins attempts until one has a result that is valid for this caller. If Wait is set, it leaves
// the attempt of another caller: when Wait has passed if that holds the lock, and at the deadline in any case.
// Attempts get ctx, and waitCtx ends the wait.
func (e *ensurer[T]) share(ctx, waitCtx context.Context, deadline time.Time, loadFirst bool) (attempt[T], error) {
	waits := e.lock.Object().Svc.Waits
	key := fmt.Sprintf("%p %s", reflect.TypeFor[T](), e.lock.Name())
	if e.lock.Encloses(owner.ScopeOf(withOwnOwner(ctx))) { // it must not wait for the attempt of which it is a part
		key = fmt.Sprintf("%p", e)
	}
	for earlier := e.flights.begun.Load(); ; loadFirst = true {
		results, isOwn := e.join(ctx, key, loadFirst)
		waitPassed, deadlinePassed := timerAt(e.waitEnd), timerAt(deadline)
		for isRunning, closing := true, waits.Drain.Stopped; isRunning; {
			select {
			case result := <-results:
				a := result.Val.(attempt[T])
				// An earlier attempt may have loaded an outdated value, or may have missed the release that woke this caller.
				if a.by == e || a.state == attemptCreated || a.number > earlier && a.state != attemptCallerFailed {
					return a, nil
				}
				isRunning = false
			case <-waitPassed:
				if !isOwn.Load() && e.lock.HeldLocally(hold.Ordinary) {
					return e.timedOut(), nil
				}
			case <-deadlinePassed:
				if !isOwn.Load() {
					return e.timedOut(), nil
				}
			case <-waitCtx.Done():
			case <-closing:
				if closing = waits.Drain.Closed; task.IsClosed(closing) {
					closing = nil
				}
			}
			isWaiting := waitCtx.Err() == nil // first, because the end of the creation's grace lets Shutdown cancel the caller
			if e.hasResult.Load() {
				return (<-results).Val.(attempt[T]), nil
			}
			if e.isCreating.Load() && isWaiting {
				continue
			}
			if err := waits.CheckCanceled(waitCtx, e.lock.Name()); err != nil {
				return attempt[T]{}, err
			}
		}
	}
}

// join begins an attempt unless one is running, and returns the channel of its result. isOwn is set when this caller's
// attempt begins.
func (e *ensurer[T]) join(ctx context.Context, key string, loadFirst bool) (_ <-chan singleflight.Result, isOwn *atomic.Bool) {
	group, isOwn := &e.flights.group, new(atomic.Bool)
	return group.DoChan(key, func() (any, error) {
		isOwn.Store(true)
		seal := sync.OnceFunc(func() { group.Forget(key) })
		defer seal() // so that a creation that ends late doesn't seal the next attempt
		results := make(chan attempt[T], 2)
		go e.attempt(ctx, loadFirst, seal, results) // not a task of the client: Close must not wait for the user's code
		return <-results, nil
	}), isOwn
}

// timedOut returns the result of a caller whose Wait has passed during the attempt of another.
func (e *ensurer[T]) timedOut() attempt[T] {
	if e.lock.HeldLocally(hold.Ordinary) {
		return attempt[T]{state: attemptNotLocked, err: &errs.NotAcquiredError{Name: e.lock.Name(), Remaining: -1}}
	}
	return attempt[T]{state: attemptNotLocked, err: fmt.Errorf("%w: ensure %s: the wait timed out without a reply from Redis or from another caller's load",
		errs.ErrUnavailable, errs.Quote(e.lock.Name()))}
}

// timerAt returns a channel that receives at t, or never if t is zero.
func timerAt(t time.Time) <-chan time.Time {
	if t.IsZero() {
		return nil
	}
	return time.After(time.Until(t))
}
