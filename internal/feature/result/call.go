package result

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Outcome is what Do returns. It has the fields of holdfast.Result.
type Outcome struct {
	Value    []byte
	Replayed bool // Value comes from an earlier call
}

// Shared is what the calls of one client share. holdfast.Client embeds it, so it must have no exported field or method.
type Shared struct {
	ignoresEviction bool

	watches   Watches
	evictions evictions
	// pending has the results that are being stored: a *pending for each lock's key.
	pending sync.Map
	// pendingBytes is the size of the results that are retried without their locks.
	pendingBytes atomic.Int64
}

// NewShared returns the state of a new client. ignoresEviction is set by WithoutEvictionCheck.
func NewShared(ignoresEviction bool) *Shared { return &Shared{ignoresEviction: ignoresEviction} }

func (s *Shared) shared() *Shared { return s }

// Request is what a caller of Do asks for.
type Request struct {
	Func    func(context.Context) ([]byte, error)
	Keep    time.Duration
	Site    hold.CallSite
	Options []hold.Option
	// Label is part of the call's holder ID, so it lasts exactly as long as the lock. It must not contain ':' or '+'.
	Label  string
	Marker *Marker // may be nil
	// OutlastsCaller gives Func the context of lease.Function.OutlastCaller.
	OutlastsCaller bool
}

// Do returns the stored result of the operation that l guards. If there is none, it calls r.Func under l and stores its result.
// client is a *holdfast.Client, whose method Idempotent documents blocking, cancellation and the errors.
func Do(ctx context.Context, client interface{ shared() *Shared }, l *lock.Lock, r Request) (Outcome, error) {
	options, err := hold.ParseOptions(r.Options)
	if value, found, err := loadInTime(ctx, l, options.Wait); found || err != nil {
		if errors.Is(err, errs.ErrUnavailable) || errors.Is(err, errs.ErrDenied) || errors.Is(err, context.DeadlineExceeded) {
			// The call won't reach its lock, which would report it. Otherwise no metric would show an outage.
			l.Object().Svc.Notify.BeginWait(hold.Subject{Name: l.Name(), Kind: "lock", Permits: 1, Context: ctx})("", err)
		}
		return Outcome{Value: value, Replayed: found}, err
	}
	r.Keep = lease.Round(r.Keep)
	c := &call{Shared: client.shared(), Request: r, caller: ctx, lock: l}
	if l.Encloses(owner.ScopeOf(ctx)) { // re-entering would run fn twice
		return Outcome{}, errs.Invalid("Idempotent %s: the caller itself holds the lock of that name, or is inside Idempotent with that name; "+
			"give Idempotent a name of its own", errs.Quote(l.Name()))
	}
	ctx = owner.WithInner(ctx, owner.NewLabeled(r.Label)) // callers that share an explicit owner must exclude each other
	if err != nil {
		return Outcome{}, err
	}
	if !c.ignoresEviction {
		c.reading = c.evictions.read(l.Object())
	}
	c.Options = append(slices.Clip(r.Options), hold.NeedsGrace, hold.Continues) // the call had its turn with its first read
	if options.Waits(false) {
		return c.awaitAndRun(ctx)
	}
	c.hold, err = l.TryLock(ctx, c.Site, c.Options...)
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
	Request
	caller  context.Context // that of Do
	lock    *lock.Lock
	hold    hold.Impl // set once the lock is acquired
	reading *reading  // of its server's evictions; nil if they are ignored

	marker   *storedMarker   // nil unless the call has tried to store one
	function *lease.Function // set once the lock is acquired
	// isRetrying means that a write is retried in the background, which then releases the lock.
	isRetrying bool
}

// awaitAndRun blocks until another call has stored the result, or until this one has the lock and has run.
func (c *call) awaitAndRun(ctx context.Context) (Outcome, error) {
	lockCtx, cancel := context.WithCancel(ctx)
	defer cancel() // not earlier: the context of fn derives from it
	watch, leave := c.watches.Join(c.lock.Object(), c.lock.Channel())
	stop := watch.AfterStored(cancel)
	h, err := c.lock.TryLock(lockCtx, c.Site, c.Options...)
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
