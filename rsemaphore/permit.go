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
func (g *grant) logLeak() {
	if g.err() == nil {
		g.sem.obj.Svc.Log.Error("holdfast: a permit was dropped without Release: it stays taken until it is released by its id, or the client is closed", "name", g.lease.Name, "permit", g.lease.Field)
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
		if cause := p.grant.cause.Load(); cause != nil {
			p.ctx.End(*cause)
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
	g := p.grant
	ctx = cmp.Or(ctx, context.Background()) // a release doesn't fail over nil
	wasLive := ctx.Err() == nil
	if g.checkEnded() != nil || !g.end(errs.ErrReleased) {
		return g.err()
	}
	if wasLive && ctx.Done() != nil && g.cancel.Load() != nil { // ctx may derive from the permit's, which has just ended
		var stop context.CancelFunc
		ctx, stop = lease.IgnoreHoldEnd(ctx)
		defer stop()
	}
	n, err := g.sem.release(ctx, true, []id{g.id})
	if err != nil || n >= 0 {
		g.tracker.Released(ctx, err)
		return err
	}
	g.cause.Store(&errs.ErrLost)
	g.sem.obj.Svc.Log.Error("holdfast: permit lost", "name", p.Name(), "permit", p.ID(), "why", "it was missing when it was released")
	err = g.err()
	g.tracker.LostAtRelease(ctx, err)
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
	return script.NewCall(renewScript, sets, argv...)
}}

// add records the permits that an acquisition got. It returns none if the client is being shut
// down: they have to be released.
func (r *registry) add(ctx context.Context, a *acquisition) (permits []*Permit) {
	r.mu.Lock()
	if r.draining {
		r.mu.Unlock()
		return nil
	}
	for _, i := range a.ids {
		g := &grant{sem: a.Expirable, id: i, tracker: a.obj.Svc.NewTracker(a.subject(ctx, 1, i.String()), a.sentAt)}
		g.lease = watchdog.Lease{Name: a.Name(), Key: a.obj.RedisKey(), Kind: HandleKind, Field: i.String(), Holder: g}
		p := &Permit{grant: g, parent: ctx}
		if a.autoRenew {
			g.lease.Renew = renewal
			runtime.AddCleanup(p, (*grant).logLeak, g)
		}
		g.lease.Extend(a.sentAt, a.lease)
		r.grants[permitKey{g.lease.Key, i}] = g
		permits = append(permits, p)
	}
	r.mu.Unlock()
	for _, p := range permits {
		a.obj.Svc.Watchdog.Keep(&p.grant.lease)
	}
	return permits
}

// lookup returns the record of a permit that this client has, or nil.
func (e *Expirable) lookup(i id) *grant {
	e.registry.mu.Lock()
	defer e.registry.mu.Unlock()
	return e.registry.grants[permitKey{e.obj.RedisKey(), i}]
}

// markReleasing notes that permits are being released by their ids, or taken up under other ones. Those
// that this client has are then not lost if a renewal finds them gone. The caller tells settle
// whether they were released, and with which error.
func (e *Expirable) markReleasing(ctx context.Context, ids ...id) (finish func(released bool, err error)) {
	var local []*grant
	for _, i := range ids {
		if g := e.lookup(i); g != nil {
			g.releasing.Store(true)
			local = append(local, g)
		}
	}
	return func(released bool, err error) {
		for _, g := range local {
			g.releasing.Store(released)
			switch {
			case released && g.end(errs.ErrReleased):
				g.tracker.Released(ctx, err)
			case !released && g.lease.Over(): // it was found gone meanwhile
				g.end(g.lossError("is missing in Redis"))
			}
		}
	}
}

// lossError makes the cause of a loss.
func (g *grant) lossError(detail string) error {
	return fmt.Errorf("%w: %s: permit %v %s", errs.ErrLost, errs.Quote(g.sem.Name()), g.id, detail)
}

// LeaseEnded implements watchdog.Holder. What is released isn't lost, though a renewal finds it gone:
// whoever releases it ends it.
func (g *grant) LeaseEnded(_ *watchdog.Lease, cause error) {
	if !g.releasing.Load() || g.lease.Passed(time.Now()) {
		g.end(cause)
	}
}

// end ends a permit here, and reports whether it did: only the first call does. why is
// ErrReleased, ErrClosed or a loss.
func (g *grant) end(cause error) bool {
	if !g.cause.CompareAndSwap(nil, &cause) {
		return false
	}
	if cancel := g.cancel.Load(); cancel != nil { // first of all: it must not look alive
		(*cancel)(cause)
	}
	g.sem.registry.mu.Lock()
	delete(g.sem.registry.grants, permitKey{g.lease.Key, g.id})
	g.sem.registry.mu.Unlock()
	g.lease.Close()
	g.sem.obj.Svc.Watchdog.Stop(&g.lease)
	if errors.Is(cause, errs.ErrReleased) {
		return true
	}
	g.tracker.Lost(cause)
	if !errors.Is(cause, errs.ErrClosed) {
		g.sem.obj.Svc.Log.Error("holdfast: permit lost", "name", g.lease.Name, "permit", g.lease.Field, "why", cause)
	}
	return true
}

// err is the error of a permit that is over, or nil.
func (g *grant) err() error {
	if cause := g.cause.Load(); cause != nil {
		return fmt.Errorf("permit %v: %w", g.id, errs.HoldEnded(g.sem.Name(), *cause))
	}
	return nil
}

// checkEnded ends the permit if its time is over, and returns why it is over, or nil.
func (g *grant) checkEnded() error {
	if g.lease.Passed(time.Now()) {
		g.end(g.lossError("has ended: its lease expired"))
	}
	if cause := g.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// closeAndList refuses all that are to come and returns the records that there are.
func (r *registry) closeAndList() []*grant {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining = true
	return slices.Collect(maps.Values(r.grants))
}

// releaseAll releases permits of one name that have ended here.
func releaseAll(ctx context.Context, grants []*grant) error {
	chunks := slices.Collect(slices.Chunk(grants, maxPerCall))
	return errors.Join(task.Each(len(chunks), len(chunks), func(c int) error {
		chunk := chunks[c]
		ids := make([]id, len(chunk))
		for i, g := range chunk {
			ids[i] = g.id
		}
		err := chunk[0].sem.releaseExisting(ctx, ids)
		for _, g := range chunk {
			g.tracker.Released(ctx, err)
		}
		return err
	})...)
}

// Drain implements hold.Keeper.
func (r *registry) Drain(ctx context.Context) error {
	byKey := make(map[string][]*grant)
	var failed []error
	for _, g := range r.closeAndList() {
		if ctx.Err() != nil {
			failed = append(failed, fmt.Errorf("%w: permit %v of %s is left to expire: %w", errs.ErrUncertain, g.id, errs.Quote(g.lease.Name), script.ContextError(ctx)))
		} else if g.end(errs.ErrReleased) {
			byKey[g.lease.Key] = append(byKey[g.lease.Key], g)
		}
	}
	// Side by side: a server that hangs must not keep those on others.
	all := slices.Collect(maps.Values(byKey))
	failed = append(failed, task.Each(len(all), core.DrainConcurrency, func(i int) error { return releaseAll(ctx, all[i]) })...)
	return errors.Join(failed...)
}

// Abandon implements hold.Keeper.
func (r *registry) Abandon() {
	for _, g := range r.closeAndList() {
		g.end(errs.ErrClosed)
	}
}
