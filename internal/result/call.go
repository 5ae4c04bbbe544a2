package result

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Outcome is what Do returns. It has the fields of holdfast.Result.
type Outcome struct {
	Value    []byte
	Replayed bool // Value comes from an earlier call
}

const ownLockNote = "the caller itself holds the lock of that name, or is inside Idempotent with that name; give Idempotent a name of its own"

// Shared is what the calls of one client share. The zero value is ready to use.
type Shared struct {
	// IgnoresEviction is set by WithoutEvictionCheck.
	IgnoresEviction bool

	watches   Watches
	evictions evictions
	// pending has the results that are being stored: a *pending for each lock's key.
	pending sync.Map
	// pendingBytes is the size of the results that are retried without their locks.
	pendingBytes atomic.Int64
}

// Do returns the stored result of the operation that l guards. If there is none, it calls fn under l and stores its
// result for the duration keep. Client.Idempotent documents blocking, cancellation and the errors.
func Do(ctx context.Context, l *lock.Lock, shared *Shared, keep time.Duration,
	fn func(context.Context) ([]byte, error), site hold.CallSite, opts []hold.Option,
) (Outcome, error) {
	options, err := hold.ParseOptions(opts)
	if value, found, err := loadInTime(ctx, l, options.Wait); found || err != nil {
		if errors.Is(err, errs.ErrUnavailable) || errors.Is(err, errs.ErrDenied) || errors.Is(err, context.DeadlineExceeded) {
			// The call won't reach its lock, which would report it. Otherwise no metric would show an outage.
			l.Object().Svc.BeginWait(hold.Subject{Name: l.Name(), Kind: "lock", Permits: 1, Context: ctx})("", err)
		}
		return Outcome{Value: value, Replayed: found}, err
	}
	c := call{Shared: shared, lock: l, fn: fn, keep: keep, isOwnLock: l.Encloses(owner.ScopeOf(ctx))}
	ctx = WithOwner(ctx, l.Name())
	if l.Encloses(owner.ScopeOf(ctx)) { // re-entering would run fn twice
		return Outcome{}, &errs.NotAcquiredError{Name: l.Name(), Remaining: -1, Note: ownLockNote}
	}
	if err != nil {
		return Outcome{}, err
	}
	if !shared.IgnoresEviction {
		c.reading = shared.evictions.read(l.Object())
	}
	opts = append(slices.Clip(opts), hold.Continues) // the call had its turn with its first read
	if options.Waits(false) {
		return c.awaitAndRun(ctx, site, opts)
	}
	c.hold, err = c.tryLock(ctx, site, opts)
	if err != nil {
		return Outcome{}, err
	}
	return c.run(context.WithoutCancel(ctx))
}

// loadInTime is Load for a caller without the lock. If that caller has a Wait, a burst doesn't postpone its timeout, and a
// pause only for as long as that Wait.
func loadInTime(ctx context.Context, l *lock.Lock, wait time.Duration) (value []byte, found bool, err error) {
	obj := l.Object()
	if wait <= 0 || ctx == nil {
		return Load(ctx, obj, "")
	}
	began, svc := time.Now(), obj.Svc
	bound, cancel := context.WithTimeoutCause(ctx, max(svc.CommandTimeout, wait), script.ErrCommandTimeout)
	defer cancel()
	bound, timeOut := context.WithCancelCause(bound)
	defer timeOut(nil)
	defer time.AfterFunc(svc.CommandTimeout, func() {
		if !svc.Outlast(obj.RedisKey(), began).After(time.Now()) {
			timeOut(script.ErrCommandTimeout)
		}
	}).Stop()
	return Load(bound, obj, "")
}

// call is a call of Do that has found no result.
type call struct {
	*Shared
	lock    *lock.Lock
	fn      func(context.Context) ([]byte, error)
	keep    time.Duration
	hold    hold.Impl // set once the lock is acquired
	reading *reading  // of its server's evictions; nil if they are ignored
	// isOwnLock means that the caller's explicit owner has the lock. Another goroutine of that owner may release it.
	isOwnLock bool
}

func (c call) tryLock(ctx context.Context, site hold.CallSite, opts []hold.Option) (hold.Impl, error) {
	h, err := c.lock.TryLock(ctx, site, opts...)
	if c.isOwnLock {
		err = errs.WithNote(err, ownLockNote)
	}
	return h, err
}

// awaitAndRun blocks until another call has stored the result, or until this one has the lock and has run.
func (c call) awaitAndRun(ctx context.Context, site hold.CallSite, opts []hold.Option) (Outcome, error) {
	lockCtx, cancel := context.WithCancel(ctx)
	defer cancel() // not earlier: the context of fn derives from it
	watch, leave := c.watches.Join(c.lock.Object(), c.lock.Channel())
	stop := watch.AfterStored(cancel)
	h, err := c.tryLock(lockCtx, site, opts)
	isStored := !stop()
	leave()
	switch {
	case isStored:
		if err == nil {
			c.lock.Object().Svc.ReleaseOrLog(context.WithoutCancel(ctx), h)
		}
		return Outcome{Value: watch.Value(), Replayed: true}, nil
	case errors.Is(err, errs.ErrNotAcquired) && ctx.Err() == nil: // the result may have been stored without a release that was seen
		if value, found, loadErr := loadInTime(ctx, c.lock, c.lock.Object().Svc.CommandTimeout); found || loadErr != nil {
			return Outcome{Value: value, Replayed: found}, loadErr
		}
		return Outcome{}, err
	case err != nil:
		return Outcome{}, err
	}
	c.hold = h
	return c.run(context.WithoutCancel(ctx))
}

// run calls fn, stores its result and releases the lock. ctx is never canceled.
func (c call) run(ctx context.Context) (Outcome, error) {
	refusal := c.checkEviction()
	if m, ok := ctx.Value(markerKey(c.lock.Name())).(*Marker); ok && refusal == nil {
		return c.runMarked(ctx, m)
	}
	obj, isRetrying := c.lock.Object(), false
	defer func() {
		if !isRetrying {
			obj.Svc.ReleaseOrLog(ctx, c.hold)
		}
	}()
	earlier := c.pendingResult() // its write may arrive just after the read, and it is then no longer pending
	value, found, err := Load(c.hold.Context(), obj, c.hold.Owner())
	switch {
	case err != nil:
		return Outcome{}, err
	case found:
		c.watches.Announce(obj, value)
		return Outcome{Value: value, Replayed: true}, nil
	}
	if p := cmp.Or(earlier, c.pendingResult()); p != nil {
		return c.replay(ctx, p), nil
	} else if refusal != nil {
		return Outcome{}, refusal
	}
	if value, err = c.fn(c.hold.Context()); err != nil {
		if ended := c.hold.EndedError(); ended != nil { // the error of fn may be just context.Canceled
			err = errors.Join(err, ended)
		}
		return Outcome{}, err
	}
	if err = c.hold.EndedError(); err != nil {
		return Outcome{Value: value}, err
	}
	own := &pending{value: string(value)} // a copy: the command may outlive the call
	c.pending.Store(obj.RedisKey(), own)
	other, err := c.store(ctx, own)
	if err == nil {
		c.pending.CompareAndDelete(obj.RedisKey(), own)
		return *cmp.Or(other, &Outcome{Value: value}), nil
	}
	isRetrying = c.storeInBackground(ctx, own, err) // releasing now would let the next call run fn again
	if isRefusal(err) || errors.Is(err, errs.ErrNotHeld) {
		return Outcome{Value: value}, err
	}
	return Outcome{Value: value}, nil // an error would invite a retry of work that has succeeded
}

// checkEviction returns ErrEvicts if no new work may start.
func (c call) checkEviction() error {
	if c.reading == nil {
		return nil
	}
	return c.evictions.check(c.hold.Context(), c.lock.Object(), c.reading)
}
