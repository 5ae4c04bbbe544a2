package rsemaphore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Permit is one permit of an Expirable, taken by this client. If you drop one without Release
// it stays taken, and is renewed, until the client is closed or the process ends, which is
// logged as an error.
type Permit struct {
	// Nothing that record leads to leads back to the Permit, so that the collector can tell when nobody
	// could release it any more.
	grant  *grant
	parent context.Context //nolint:containedctx // the permit's context derives from it
	once   sync.Once       // makes ctx: many permits do without
	ctx    *lease.Context
}

// logLeak logs a permit whose last reference is gone: it stays taken.
func (r *grant) logLeak() {
	if r.err() == nil {
		r.sem.o.Svc.Log.Error("holdfast: a permit was dropped without Release: it stays taken until it is released by its id, or the client is closed", "name", r.lease.Name, "permit", r.lease.Field)
	}
}

// ID is the permit's id in Redis, 32 hex digits: whoever knows it can give the
// permit back or extend it.
func (p *Permit) ID() string { return p.grant.lease.Field }

// Name is the name of the semaphore.
func (p *Permit) Name() string { return p.grant.lease.Name }

// Context is the caller's context. It also ends, with cause ErrLost, before the permit
// can be free in Redis, and, with cause ErrReleased, when the permit is released.
// Ending the caller's context ends it too, but releases nothing: renewal goes on until
// Release. What no clock shows (the semaphore deleted, the permit released by somebody
// else) is told at the next renewal; for a fixed lease at its end.
func (p *Permit) Context() context.Context {
	p.once.Do(func() {
		p.ctx = lease.NewContext(p.parent, fmt.Sprintf("Permit(%q)", p.Name()), nil, p, p.grant.checkEnded)
		p.grant.cancel.Store(new(p.ctx.End)) // a copy: the context leads to p
		if why := p.grant.cause.Load(); why != nil {
			p.ctx.End(*why)
		}
	})
	return p.ctx
}

// ExpiresAt is until when the permit is certainly ours, as far as known here: a margin
// before the moment at which it may be free in Redis. It moves with each renewal. It is
// zero once the permit was released or lost.
func (p *Permit) ExpiresAt() time.Time {
	if p.grant.err() != nil {
		return time.Time{}
	}
	return p.grant.lease.Deadline()
}

// Release releases the permit, once, even if ctx has ended. Errors: ErrNotHeld at a
// second call, which frees nothing, and, with ErrLost, if the permit was lost;
// ErrUncertain if no answer came, or ctx ended meanwhile: the release goes on in the
// background, and the lease bounds it, since renewal has ended; ErrUnavailable,
// likewise; ErrDenied; ErrClosed.
func (p *Permit) Release(ctx context.Context) error {
	r := p.grant
	ctx = cmp.Or(ctx, context.Background()) // a release doesn't fail over nil
	wasLive := ctx.Err() == nil
	if r.checkEnded() != nil || !r.end(errs.ErrReleased) {
		return r.err()
	}
	if wasLive && ctx.Done() != nil && r.cancel.Load() != nil { // ctx may derive from the permit's, which has just ended
		var stop context.CancelFunc
		ctx, stop = lease.IgnoreHoldEnd(ctx)
		defer stop()
	}
	n, err := r.sem.release(ctx, true, []id{r.id})
	if err != nil || n >= 0 {
		r.tracker.Released(ctx, err)
		return err
	}
	r.cause.Store(&errs.ErrLost)
	r.sem.o.Svc.Log.Error("holdfast: permit lost", "name", p.Name(), "permit", p.ID(), "why", "it was missing when it was released")
	err = r.err()
	r.tracker.LostAtRelease(ctx, err)
	return err
}

// id is the 16 random bytes by which a permit is known in Redis.
type id string

const idSize = 16

// String is the id as users see it: 32 hex digits.
func (i id) String() string { return hex.EncodeToString([]byte(i)) }

func newIDs(n int) []id {
	ids := make([]id, n)
	for i := range ids {
		var b [idSize]byte
		_, _ = rand.Read(b[:]) // crypto/rand never fails: it aborts the program instead
		ids[i] = id(b[:])
	}
	return ids
}

// withIDs returns the arguments of an operation: argv, and then ids.
func withIDs(ids []id, argv ...any) []any {
	argv = slices.Grow(argv, len(ids))
	for _, i := range ids {
		argv = append(argv, string(i))
	}
	return argv
}

// decodeID reads an id that a user gives.
func decodeID(text string) (id, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != idSize {
		return "", errs.Invalid("%s is not a permit ID, which has 32 hex digits", errs.Quote(text))
	}
	return id(b), nil
}

// parseID is decodeID for a permit that has to be held: a text that can be no id is not held, and
// wrong besides.
func (e *Expirable) parseID(text string) (id, error) {
	i, err := decodeID(text)
	if err != nil {
		return "", fmt.Errorf("%w, %w", err, &errs.NotHeldError{Name: e.Name(), Reason: errs.NeverHeld})
	}
	return i, nil
}

// registry is the permits that one client has, however many objects took them.
type registry struct {
	// mu is never held over a call to Redis, to the watchdog or to a context.
	mu       sync.Mutex
	grants   map[permitKey]*grant
	draining bool // Shutdown or Close has begun: nothing new is recorded
}

type permitKey struct {
	key string
	id  id
}

var _ core.Registry = (*registry)(nil)

// registryFor returns the client's ledger.
func registryFor(s *core.Services) *registry {
	return s.Registry("permits", func() core.Registry {
		return &registry{grants: make(map[permitKey]*grant)}
	}).(*registry)
}

// grant is what the client knows of a permit.
type grant struct {
	sem       *Expirable
	id        id
	lease     watchdog.Lease
	tracker   *core.Tracker
	releasing atomic.Bool // see letGo

	cause  atomic.Pointer[error]                   // why it is over; nil: it is held
	cancel atomic.Pointer[context.CancelCauseFunc] // nil until somebody asks for the context
}

// renewal is shared by all permits.
var renewal = &lease.Renewal{Call: func(ks, ids []string, d time.Duration) script.Call {
	sets := make([]string, len(ks))
	argv := append(make([]any, 0, 1+len(ids)), d.Milliseconds())
	for i, k := range ks {
		sets[i] = permitsKey(k)
		raw, _ := hex.DecodeString(ids[i]) // of id.String
		argv = append(argv, string(raw))
	}
	return script.NewCall(renewPermits, sets, argv...)
}}

// add records the permits that an acquisition got. It returns none if the client is being shut
// down: they have to be released.
func (l *registry) add(ctx context.Context, a *acquisition) (permits []*Permit) {
	l.mu.Lock()
	if l.draining {
		l.mu.Unlock()
		return nil
	}
	for _, i := range a.got {
		r := &grant{sem: a.Expirable, id: i, tracker: a.o.Svc.NewTracker(a.about(ctx, 1, i.String()), a.asked)}
		r.lease = watchdog.Lease{Name: a.Name(), Key: a.o.RedisKey(), Kind: HandleKind, Field: i.String(), Holder: r}
		p := &Permit{grant: r, parent: ctx}
		if a.renewed {
			r.lease.Renew = renewal
			runtime.AddCleanup(p, (*grant).logLeak, r)
		}
		r.lease.Extend(a.asked, a.lease)
		l.grants[permitKey{r.lease.Key, i}] = r
		permits = append(permits, p)
	}
	l.mu.Unlock()
	for _, p := range permits {
		a.o.Svc.Watchdog.Keep(&p.grant.lease)
	}
	return permits
}

// lookup returns the record of a permit that this client has, or nil.
func (e *Expirable) lookup(i id) *grant {
	e.registry.mu.Lock()
	defer e.registry.mu.Unlock()
	return e.registry.grants[permitKey{e.o.RedisKey(), i}]
}

// markReleasing notes that permits are being released by their ids, or taken up under other ones. Those
// that this client has are then not lost if a renewal finds them gone. The caller tells settle
// whether they were released, and with which error.
func (e *Expirable) markReleasing(ctx context.Context, ids ...id) (settle func(released bool, err error)) {
	var ours []*grant
	for _, i := range ids {
		if r := e.lookup(i); r != nil {
			r.releasing.Store(true)
			ours = append(ours, r)
		}
	}
	return func(released bool, err error) {
		for _, r := range ours {
			r.releasing.Store(released)
			switch {
			case released && r.end(errs.ErrReleased):
				r.tracker.Released(ctx, err)
			case !released && r.lease.Over(): // it was found gone meanwhile
				r.end(r.lost("is missing in Redis"))
			}
		}
	}
}

// lost makes the cause of a loss.
func (r *grant) lost(how string) error {
	return fmt.Errorf("%w: %s: permit %v %s", errs.ErrLost, errs.Quote(r.sem.Name()), r.id, how)
}

// LeaseEnded implements watchdog.Holder. What is released isn't lost, though a renewal finds it gone:
// whoever releases it ends it.
func (r *grant) LeaseEnded(_ *watchdog.Lease, why error) {
	if !r.releasing.Load() || r.lease.Passed(time.Now()) {
		r.end(why)
	}
}

// end ends a permit here, and reports whether it did: only the first call does. why is
// ErrReleased, ErrClosed or a loss.
func (r *grant) end(why error) bool {
	if !r.cause.CompareAndSwap(nil, &why) {
		return false
	}
	if end := r.cancel.Load(); end != nil { // first of all: it must not look alive
		(*end)(why)
	}
	r.sem.registry.mu.Lock()
	delete(r.sem.registry.grants, permitKey{r.lease.Key, r.id})
	r.sem.registry.mu.Unlock()
	r.lease.Close()
	r.sem.o.Svc.Watchdog.Stop(&r.lease)
	if errors.Is(why, errs.ErrReleased) {
		return true
	}
	r.tracker.Lost(why)
	if !errors.Is(why, errs.ErrClosed) {
		r.sem.o.Svc.Log.Error("holdfast: permit lost", "name", r.lease.Name, "permit", r.lease.Field, "why", why)
	}
	return true
}

// err is the error of a permit that is over, or nil.
func (r *grant) err() error {
	if why := r.cause.Load(); why != nil {
		return fmt.Errorf("permit %v: %w", r.id, errs.HoldEnded(r.sem.Name(), *why))
	}
	return nil
}

// checkEnded ends the permit if its time is over, and returns why it is over, or nil.
func (r *grant) checkEnded() error {
	if r.lease.Passed(time.Now()) {
		r.end(r.lost("has ended: its lease expired"))
	}
	if why := r.cause.Load(); why != nil {
		return *why
	}
	return nil
}

// closeAndList refuses all that are to come and returns the records that there are.
func (l *registry) closeAndList() []*grant {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.draining = true
	return slices.Collect(maps.Values(l.grants))
}

// releaseAll releases permits of one name that have ended here.
func releaseAll(ctx context.Context, records []*grant) error {
	chunks := slices.Collect(slices.Chunk(records, maxAtOnce))
	return errors.Join(task.Each(len(chunks), len(chunks), func(c int) error {
		some := chunks[c]
		ids := make([]id, len(some))
		for i, r := range some {
			ids[i] = r.id
		}
		err := some[0].sem.releaseAny(ctx, ids)
		for _, r := range some {
			r.tracker.Released(ctx, err)
		}
		return err
	})...)
}

// Drain implements hold.Keeper.
func (l *registry) Drain(ctx context.Context) error {
	names := make(map[string][]*grant)
	var failed []error
	for _, r := range l.closeAndList() {
		if ctx.Err() != nil {
			failed = append(failed, fmt.Errorf("%w: permit %v of %s is left to expire: %w", errs.ErrUncertain, r.id, errs.Quote(r.lease.Name), script.ContextError(ctx)))
		} else if r.end(errs.ErrReleased) {
			names[r.lease.Key] = append(names[r.lease.Key], r)
		}
	}
	// Side by side: a server that hangs must not keep those on others.
	all := slices.Collect(maps.Values(names))
	failed = append(failed, task.Each(len(all), core.DrainConcurrency, func(i int) error { return releaseAll(ctx, all[i]) })...)
	return errors.Join(failed...)
}

// Abandon implements hold.Keeper.
func (l *registry) Abandon() {
	for _, r := range l.closeAndList() {
		r.end(errs.ErrClosed)
	}
}
