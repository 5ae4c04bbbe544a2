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

// Permit is a permit of an [Expirable] that this client has acquired.
//
// Release every permit. A renewed permit that becomes unreachable without Release stays acquired until
// the client is closed or the process exits, and the leak is logged as an error.
type Permit struct {
	// Nothing reachable from grant points back to the Permit, so that the garbage collector can detect a leak.
	grant  *grant
	parent context.Context //nolint:containedctx // the permit's context derives from it
	once   sync.Once       // creates ctx, which many permits never need
	ctx    *lease.Context
}

// logLeak logs an error if the permit is still held. It runs when the Permit has become unreachable.
func (g *grant) logLeak() {
	if g.err() == nil {
		g.sem.obj.Svc.Log.Error(
			"holdfast: a permit was dropped without Release: it stays taken until it is released by its id, or the client is closed",
			"name", g.lease.Name, "permit", g.lease.Field)
	}
}

// ID returns the permit's ID, which has 32 hex digits. Any client that knows it can release or extend the permit.
func (p *Permit) ID() string { return p.grant.lease.Field }

// Name returns the name of the semaphore.
func (p *Permit) Name() string { return p.grant.lease.Name }

// Context returns a context derived from the one that the permit was acquired with. It is canceled with
// cause ErrLost before the permit can expire in Redis, and with cause ErrReleased when the permit is released.
//
// Canceling the parent context cancels it too, but does not release the permit: renewal continues until Release.
//
// If the semaphore is deleted or another client releases the permit, the context is canceled at the next
// renewal or, for a fixed lease, when the lease expires.
func (p *Permit) Context() context.Context {
	p.once.Do(func() {
		p.ctx = lease.NewContext(p.parent, fmt.Sprintf("Permit(%q)", p.Name()), nil, p, p.grant.checkEnded)
		p.grant.cancel.Store(new(p.ctx.End)) // a copy, because a pointer into p.ctx would keep p reachable
		if cause := p.grant.cause.Load(); cause != nil {
			p.ctx.End(*cause)
		}
	})
	return p.ctx
}

// ExpiresAt returns the time until which this client can rely on the permit. That is a safety margin
// before the permit can expire in Redis, and it advances with each renewal. ExpiresAt returns the zero
// time once the permit is released or lost.
func (p *Permit) ExpiresAt() time.Time {
	if p.grant.err() != nil {
		return time.Time{}
	}
	return p.grant.lease.Deadline()
}

// Release releases the permit. It sends the release even if ctx is already done.
//
// Errors:
//   - ErrNotHeld: the permit was already released, and this call frees nothing. If the permit was lost,
//     the error also matches ErrLost.
//   - ErrUncertain or ErrUnavailable: no reply arrived in time, or ctx was canceled first. The release
//     continues in the background. Renewal has stopped, so at worst the permit expires with its lease.
//   - ErrDenied, ErrClosed
func (p *Permit) Release(ctx context.Context) error {
	g := p.grant
	ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
	wasLive := ctx.Err() == nil
	if g.checkEnded() != nil || !g.end(errs.ErrReleased) {
		return g.err()
	}
	// ctx may derive from the permit's context, which end has just canceled.
	if wasLive && ctx.Done() != nil && g.cancel.Load() != nil {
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
	g.sem.obj.Svc.Log.Error("holdfast: permit lost",
		"name", p.Name(), "permit", p.ID(), "why", "it was missing when it was released")
	err = g.err()
	g.tracker.LostAtRelease(ctx, err)
	return err
}

// id is the 16 random bytes that identify a permit in Redis.
type id string

const idSize = 16

// String returns the ID as users see it: 32 hex digits.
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

// withIDs returns argv followed by ids.
func withIDs(ids []id, argv ...any) []any {
	argv = slices.Grow(argv, len(ids))
	for _, i := range ids {
		argv = append(argv, string(i))
	}
	return argv
}

// decodeID parses the hex form of an ID.
func decodeID(text string) (id, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != idSize {
		return "", errs.Invalid("%s is not a permit ID, which has 32 hex digits", errs.Quote(text))
	}
	return id(b), nil
}

// parseID is like decodeID for a permit that must be held. Its error matches both ErrInvalid and ErrNotHeld.
func (e *Expirable) parseID(text string) (id, error) {
	i, err := decodeID(text)
	if err != nil {
		return "", fmt.Errorf("%w, %w", err, &errs.NotHeldError{Name: e.Name(), Reason: errs.NeverHeld})
	}
	return i, nil
}

// registry tracks the permits that one client holds, across all its Expirable values.
type registry struct {
	// mu is never held during a call to Redis, the watchdog or a context.
	mu       sync.Mutex
	grants   map[permitKey]*grant
	draining bool // Shutdown or Close has begun; add registers nothing
}

type permitKey struct {
	key string
	id  id
}

var _ core.Registry = (*registry)(nil)

// registryFor returns the client's registry.
func registryFor(s *core.Services) *registry {
	return s.Registry("permits", func() core.Registry {
		return &registry{grants: make(map[permitKey]*grant)}
	}).(*registry)
}

// grant is the client's state for one permit. The caller gets a Permit that points to it.
type grant struct {
	sem       *Expirable
	id        id
	lease     watchdog.Lease
	tracker   *core.Tracker
	releasing atomic.Bool // see markReleasing

	cause  atomic.Pointer[error]                   // why it ended; nil while it is held
	cancel atomic.Pointer[context.CancelCauseFunc] // nil until Permit.Context is called
}

// renewal is shared by all permits.
var renewal = &lease.Renewal{Call: func(ks, ids []string, d time.Duration) script.Call {
	sets := make([]string, len(ks))
	argv := append(make([]any, 0, 1+len(ids)), d.Milliseconds())
	for i, k := range ks {
		sets[i] = permitsKey(k)
		raw, _ := hex.DecodeString(ids[i]) // cannot fail: it comes from id.String
		argv = append(argv, string(raw))
	}
	return script.NewCall(renewScript, sets, argv...)
}}

// add registers the permits that an acquisition was granted. It returns nil if the client is shutting
// down, and the caller must then release them.
func (r *registry) add(ctx context.Context, a *acquisition) (permits []*Permit) {
	r.mu.Lock()
	if r.draining {
		r.mu.Unlock()
		return nil
	}
	for _, i := range a.ids {
		tracker := a.sem.obj.Svc.NewTracker(a.sem.subject(ctx, 1, i.String()), a.sentAt)
		g := &grant{sem: a.sem, id: i, tracker: tracker}
		g.lease = watchdog.Lease{Name: a.sem.Name(), Key: a.sem.obj.RedisKey(), Kind: HandleKind, Field: i.String(), Holder: g}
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
		a.sem.obj.Svc.Watchdog.Keep(&p.grant.lease)
	}
	return permits
}

// lookup returns the grant of a permit that this client holds, or nil.
func (e *Expirable) lookup(i id) *grant {
	e.registry.mu.Lock()
	defer e.registry.mu.Unlock()
	return e.registry.grants[permitKey{e.obj.RedisKey(), i}]
}

// markReleasing marks permits that are about to be released by ID or resumed under a new ID. If this client
// holds one of them, a renewal that finds it missing does not report a loss. The caller must pass the
// outcome to finish.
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
			case !released && g.lease.Over(): // a renewal found it missing in the meantime
				g.end(g.lossError("is missing in Redis"))
			}
		}
	}
}

// lossError returns the cause for a lost permit.
func (g *grant) lossError(detail string) error {
	return fmt.Errorf("%w: %s: permit %v %s", errs.ErrLost, errs.Quote(g.sem.Name()), g.id, detail)
}

// LeaseEnded implements watchdog.Holder. A permit that is being released is not lost just because a
// renewal finds it missing. The releasing call ends it.
func (g *grant) LeaseEnded(_ *watchdog.Lease, cause error) {
	if !g.releasing.Load() || g.lease.Passed(time.Now()) {
		g.end(cause)
	}
}

// end ends the permit locally, and reports whether this call was the first to do so.
// cause is ErrReleased, ErrClosed or a loss.
func (g *grant) end(cause error) bool {
	if !g.cause.CompareAndSwap(nil, &cause) {
		return false
	}
	if cancel := g.cancel.Load(); cancel != nil { // first, so that the holder stops as early as possible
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

// err returns the error for a permit that has ended, or nil.
func (g *grant) err() error {
	if cause := g.cause.Load(); cause != nil {
		return fmt.Errorf("permit %v: %w", g.id, errs.HoldEnded(g.sem.Name(), *cause))
	}
	return nil
}

// checkEnded ends the permit if its lease has expired. It returns why the permit ended, or nil if it is held.
func (g *grant) checkEnded() error {
	if g.lease.Passed(time.Now()) {
		g.end(g.lossError("has ended: its lease expired"))
	}
	if cause := g.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// closeAndList stops the registration of new permits and returns the current grants.
func (r *registry) closeAndList() []*grant {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining = true
	return slices.Collect(maps.Values(r.grants))
}

// releaseAll releases in Redis the permits of one semaphore that have already ended locally.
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

// Drain implements core.Registry.
func (r *registry) Drain(ctx context.Context) error {
	byKey := make(map[string][]*grant)
	var failed []error
	for _, g := range r.closeAndList() {
		if ctx.Err() != nil {
			failed = append(failed, fmt.Errorf("%w: permit %v of %s is left to expire: %w",
				errs.ErrUncertain, g.id, errs.Quote(g.lease.Name), script.ContextError(ctx)))
		} else if g.end(errs.ErrReleased) {
			byKey[g.lease.Key] = append(byKey[g.lease.Key], g)
		}
	}
	// Release concurrently, so that an unresponsive server does not delay the permits on other servers.
	all := slices.Collect(maps.Values(byKey))
	results := task.Each(len(all), core.DrainConcurrency, func(i int) error { return releaseAll(ctx, all[i]) })
	failed = append(failed, results...)
	return errors.Join(failed...)
}

// Abandon implements core.Registry.
func (r *registry) Abandon() {
	for _, g := range r.closeAndList() {
		g.end(errs.ErrClosed)
	}
}
