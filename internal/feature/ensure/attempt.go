package ensure

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// maxOrphanTime is how long a creation without AtMost goes on after its caller has left. It may rely on that caller's deadline,
// and would otherwise block every later call.
const maxOrphanTime = 10 * time.Minute

// attemptState is how an attempt of Ensure ended.
type attemptState int

const (
	attemptLoaded       attemptState = iota // the value exists
	attemptCreated                          // the value was created
	attemptNotLocked                        // TryLock returned err
	attemptLoadFailed                       // load returned err
	attemptCallerFailed                     // err or panicked concerns only the caller that began the attempt
)

// attempt is the result of one pass through load, lock, load and create.
type attempt[T any] struct {
	by       *ensurer[T]
	number   uint64 // the value of Flights.begun
	state    attemptState
	value    T
	err      error
	panicked bool
}

// withOwnOwner returns a context with a new owner, so that callers that share an explicit owner exclude each other.
// The waits of a creation don't count as those of its caller, who may leave. The caller's own wait links the two.
func withOwnOwner(ctx context.Context) context.Context {
	return owner.WithInner(ctx, owner.NewDetached())
}

// attempt loads or creates the value, unless the lock is busy, and sends the result. If the hold ends early, it first
// sends a failure, because create may hang. It calls seal when later callers must no longer join.
func (e *ensurer[T]) attempt(ctx context.Context, loadFirst bool, seal func(), results chan<- attempt[T]) {
	a := attempt[T]{by: e, number: e.flights.begun.Add(1)}
	defer func() { results <- a }()
	if loadFirst && e.loadInto(ctx, ctx, &a) {
		return
	}
	a.state, a.err = attemptCallerFailed, errGoexit // unless TryLock returns: it calls the observer
	h, err := e.lock.TryLock(withOwnOwner(context.WithoutCancel(ctx)), e.options.CallSite, e.singleAttempt, hold.Unreported, hold.NeedsGrace)
	if err != nil {
		a.err = err
		if !errors.Is(err, errs.ErrClosed) { // Shutdown may still admit another caller
			a.state = attemptNotLocked
		}
		return
	}
	svc := e.lock.Object().Svc
	e.isCreating.Store(true) // first, so that the caller never leaves a creation that has a grace
	f, err := svc.Drain.Protect(ctx, h, lease.WithGrace)
	defer svc.Drain.EndFunction(f)
	defer svc.Drain.EndGrace(f)
	defer e.hasResult.Store(true)
	if err != nil {
		a.err = err
		svc.ReleaseOrLog(context.WithoutCancel(ctx), h)
		return
	}
	e.endWait(nil) // creating isn't waiting
	if e.options.MaxHold == 0 {
		defer context.AfterFunc(e.waiting, func() { h.SetLimit(hold.NewLimit(maxOrphanTime)) })()
	}
	stop := context.AfterFunc(h.Context(), func() {
		err := fmt.Errorf("holdfast: ensure %s: %w", errs.Quote(e.lock.Name()), context.Cause(h.Context()))
		results <- attempt[T]{by: e, state: attemptCallerFailed, err: err}
	})
	defer func() {
		isAwaited := stop() && e.isLive(ctx)
		if a.err != nil && !isAwaited && !errors.Is(a.err, context.Canceled) {
			svc.Notify.Log.Warn("holdfast: Ensure failed after its caller had left", "name", e.lock.Name(), "cause", a.err)
		}
		seal()
		svc.ReleaseOrLog(context.WithoutCancel(ctx), h)
	}()
	if !e.loadInto(h.Context(), ctx, &a) {
		e.createInto(h.Context(), &a)
	}
}

// singleAttempt is the option that gives TryLock the caller's options, but no time to wait for a busy lock. Any positive
// Wait keeps the short timeout that Wait implies for an unresponsive Redis.
func (e *ensurer[T]) singleAttempt(o *hold.Options) {
	*o = e.options
	o.Wait, o.Inner = min(o.Wait, time.Nanosecond), true
}

var errGoexit = errors.New("holdfast: a function of Ensure, or the observer, called runtime.Goexit")

// createInto calls create.
func (e *ensurer[T]) createInto(ctx context.Context, a *attempt[T]) {
	a.state, a.err = attemptCallerFailed, errGoexit // unless create returns
	defer e.recoverInto(a)
	a.value, a.err = e.create(ctx)
	if a.err == nil {
		a.state = attemptCreated
	}
}

// recoverInto keeps a panic for the caller whose function it was. On a shared goroutine it would end the process.
func (e *ensurer[T]) recoverInto(a *attempt[T]) {
	if p := recover(); p != nil {
		a.state, a.panicked = attemptCallerFailed, true
		a.err = fmt.Errorf("holdfast: ensure %s: panic: %v\n\n%s", errs.Quote(e.lock.Name()), p, debug.Stack())
	}
}

// isLive reports whether the caller, whose context is given, still waits for a result.
func (e *ensurer[T]) isLive(caller context.Context) bool {
	return caller.Err() == nil && e.waiting.Err() == nil
}

// loadInto calls load with ctx, and reports whether that ends the attempt. An error isn't shared if the caller has left,
// because load may use something that has ended with the caller's request, such as a transaction.
func (e *ensurer[T]) loadInto(ctx, caller context.Context, a *attempt[T]) (done bool) {
	done, a.state, a.err = true, attemptCallerFailed, errGoexit // unless load returns
	defer e.recoverInto(a)
	a.value, done, a.err = e.load(ctx)
	switch {
	case a.err == nil:
		a.state = attemptLoaded
	case ctx.Err() != nil, !e.isLive(caller):
		a.state = attemptCallerFailed
	default:
		a.state = attemptLoadFailed
	}
	return done || a.err != nil
}
