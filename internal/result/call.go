package result

import (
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
	c := &call{Shared: shared, caller: ctx, lock: l, fn: fn, keep: keep, isOwnLock: l.Encloses(owner.ScopeOf(ctx))}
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
	caller  context.Context // that of Do
	lock    *lock.Lock
	fn      func(context.Context) ([]byte, error)
	keep    time.Duration
	hold    hold.Impl // set once the lock is acquired
	reading *reading  // of its server's evictions; nil if they are ignored
	// isOwnLock means that the caller's explicit owner has the lock. Another goroutine of that owner may release it.
	isOwnLock bool

	marker *storedMarker // nil unless the call has tried to store one
	// end tells Shutdown that the lock is released.
	end func()
	// isRetrying means that a write is retried in the background, which then releases the lock.
	isRetrying bool
}

func (c *call) tryLock(ctx context.Context, site hold.CallSite, opts []hold.Option) (hold.Impl, error) {
	h, err := c.lock.TryLock(ctx, site, opts...)
	if c.isOwnLock {
		err = errs.WithNote(err, ownLockNote)
	}
	return h, err
}

// awaitAndRun blocks until another call has stored the result, or until this one has the lock and has run.
func (c *call) awaitAndRun(ctx context.Context, site hold.CallSite, opts []hold.Option) (Outcome, error) {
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
	case (errors.Is(err, errs.ErrNotAcquired) || errors.Is(err, script.ErrPaused)) && ctx.Err() == nil: // the result may have been stored without a release that was seen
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
