package rsemaphore

import (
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

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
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
	record *record
	parent context.Context //nolint:containedctx // the permit's context derives from it
	once   sync.Once       // makes ctx: many permits do without
	ctx    *lease.Context
}

// forgotten logs a permit whose last reference is gone: it stays taken.
func (r *record) forgotten() {
	if r.err() == nil {
		r.o.Log.Error("holdfast: a permit was dropped without Release: it stays taken until it is released by its id, or the client is closed", "name", r.lease.Name, "permit", r.lease.Field)
	}
}

// ID is the permit's id in Redis, 32 hex digits: whoever knows it can give the
// permit back or extend it.
func (p *Permit) ID() string { return p.record.lease.Field }

// Name is the name of the semaphore.
func (p *Permit) Name() string { return p.record.lease.Name }

// Context is the caller's context. It also ends, with cause ErrLost, before the permit
// can be free in Redis, and, with cause ErrReleased, when the permit is released.
// Ending the caller's context ends it too, but releases nothing: renewal goes on until
// Release. What no clock shows (the semaphore deleted, the permit released by somebody
// else) is told at the next renewal; for a fixed lease at its end.
func (p *Permit) Context() context.Context {
	p.once.Do(func() {
		p.ctx = lease.NewContext(p.parent, fmt.Sprintf("Permit(%q)", p.Name()), nil, p, p.record.look)
		p.record.endContext.Store(new(p.ctx.End)) // a copy: the context leads to p
		if why := p.record.over.Load(); why != nil {
			p.ctx.End(*why)
		}
	})
	return p.ctx
}

// ExpiresAt is until when the permit is certainly ours, as far as known here: a margin
// before the moment at which it may be free in Redis. It moves with each renewal. It is
// zero once the permit was released or lost.
func (p *Permit) ExpiresAt() time.Time {
	if p.record.err() != nil {
		return time.Time{}
	}
	return p.record.lease.Deadline()
}

// Release releases the permit, once, even if ctx has ended. Errors: ErrNotHeld at a
// second call, which frees nothing, and, with ErrLost, if the permit was lost;
// ErrUncertain if no answer came, or ctx ended meanwhile: the release goes on in the
// background, and the lease bounds it, since renewal has ended; ErrUnavailable,
// likewise; ErrDenied; ErrClosed.
func (p *Permit) Release(ctx context.Context) error {
	r := p.record
	if r.look() != nil || !r.end(errs.ErrReleased) {
		return r.err()
	}
	n, err := r.release(ctx, true, []id{r.id})
	if err != nil || n >= 0 {
		r.story.Released(ctx, err)
		return err
	}
	r.over.Store(&errs.ErrLost)
	r.o.Log.Error("holdfast: permit lost", "name", p.Name(), "permit", p.ID(), "why", "it was gone at its release")
	err = r.err()
	r.story.LostAtRelease(ctx, err)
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
		return "", errs.Invalid("%s is no id of a permit, which has 32 hex digits", errs.Quote(text))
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

// ledger is the permits that one client has, however many objects took them.
type ledger struct {
	// mu is never held over a call to Redis, to the watchdog or to a context.
	mu       sync.Mutex
	records  map[permitKey]*record
	draining bool // Shutdown or Close has begun: nothing new is recorded
}

type permitKey struct {
	key string
	id  id
}

var _ hold.Keeper = (*ledger)(nil)

// ledgerOf returns the client's ledger.
func ledgerOf(s *hold.Services) *ledger {
	return s.Keeper("permits", func() hold.Keeper {
		return &ledger{records: make(map[permitKey]*record)}
	}).(*ledger)
}

// record is what the client knows of a permit.
type record struct {
	*Expirable
	id    id
	lease watchdog.Lease
	story *hold.Story
	going atomic.Bool // see letGo

	over       atomic.Pointer[error]                   // why it is over; nil: it is held
	endContext atomic.Pointer[context.CancelCauseFunc] // nil until somebody asks for the context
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
func (l *ledger) add(ctx context.Context, a *acquisition) (permits []*Permit) {
	l.mu.Lock()
	if l.draining {
		l.mu.Unlock()
		return nil
	}
	for _, i := range a.got {
		r := &record{Expirable: a.Expirable, id: i, story: a.o.NewStory(a.about(ctx, 1, i.String()), a.asked)}
		r.lease = watchdog.Lease{Name: a.Name(), Key: a.o.RedisKey(), Kind: HandleKind, Field: i.String(), Holder: r}
		p := &Permit{record: r, parent: ctx}
		if a.renewed {
			r.lease.Renew = renewal
			runtime.AddCleanup(p, (*record).forgotten, r)
		}
		r.lease.Extend(a.asked, a.lease)
		l.records[permitKey{r.lease.Key, i}] = r
		permits = append(permits, p)
	}
	l.mu.Unlock()
	for _, p := range permits {
		a.o.Watchdog.Keep(&p.record.lease)
	}
	return permits
}

// own returns the record of a permit that this client has, or nil.
func (e *Expirable) own(i id) *record {
	e.ledger.mu.Lock()
	defer e.ledger.mu.Unlock()
	return e.ledger.records[permitKey{e.o.RedisKey(), i}]
}

// letGo notes that permits are being released by their ids, or taken up under other ones. Those
// that this client has are then not lost if a renewal finds them gone. The caller tells settle
// whether they were released, and with which error.
func (e *Expirable) letGo(ctx context.Context, ids ...id) (settle func(released bool, err error)) {
	var ours []*record
	for _, i := range ids {
		if r := e.own(i); r != nil {
			r.going.Store(true)
			ours = append(ours, r)
		}
	}
	return func(released bool, err error) {
		for _, r := range ours {
			r.going.Store(released)
			switch {
			case released && r.end(errs.ErrReleased):
				r.story.Released(ctx, err)
			case !released && r.lease.Over(): // it was found gone meanwhile
				r.end(r.lost("is gone"))
			}
		}
	}
}

// lost makes the cause of a loss.
func (r *record) lost(how string) error {
	return fmt.Errorf("%w: %s: permit %v %s", errs.ErrLost, errs.Quote(r.Name()), r.id, how)
}

// LeaseEnded implements watchdog.Holder. What is released isn't lost, though a renewal finds it gone:
// whoever releases it ends it.
func (r *record) LeaseEnded(_ *watchdog.Lease, why error) {
	if !r.going.Load() || r.lease.Passed(time.Now()) {
		r.end(why)
	}
}

// end ends a permit here, and reports whether it did: only the first call does. why is
// ErrReleased, ErrClosed or a loss.
func (r *record) end(why error) bool {
	if !r.over.CompareAndSwap(nil, &why) {
		return false
	}
	if end := r.endContext.Load(); end != nil { // first of all: it must not look alive
		(*end)(why)
	}
	r.ledger.mu.Lock()
	delete(r.ledger.records, permitKey{r.lease.Key, r.id})
	r.ledger.mu.Unlock()
	r.lease.Close()
	r.o.Watchdog.Stop(&r.lease)
	if errors.Is(why, errs.ErrReleased) {
		return true
	}
	r.story.Lost(why)
	if !errors.Is(why, errs.ErrClosed) {
		r.o.Log.Error("holdfast: permit lost", "name", r.lease.Name, "permit", r.lease.Field, "why", why)
	}
	return true
}

// err is the error of a permit that is over, or nil.
func (r *record) err() error {
	if why := r.over.Load(); why != nil {
		return fmt.Errorf("permit %v: %w", r.id, errs.Over(r.Name(), *why))
	}
	return nil
}

// look ends the permit if its time is over, and returns why it is over, or nil.
func (r *record) look() error {
	if r.lease.Passed(time.Now()) {
		r.end(r.lost("is over: its lease ran out"))
	}
	if why := r.over.Load(); why != nil {
		return *why
	}
	return nil
}

// take refuses all that are to come and returns the records that there are.
func (l *ledger) take() []*record {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.draining = true
	return slices.Collect(maps.Values(l.records))
}

// releaseAll releases permits of one name that have ended here.
func releaseAll(ctx context.Context, records []*record) error {
	chunks := slices.Collect(slices.Chunk(records, maxAtOnce))
	return errors.Join(task.Each(len(chunks), len(chunks), func(c int) error {
		some := chunks[c]
		ids := make([]id, len(some))
		for i, r := range some {
			ids[i] = r.id
		}
		err := some[0].releaseAny(ctx, ids)
		for _, r := range some {
			r.story.Released(ctx, err)
		}
		return err
	})...)
}

// Drain implements hold.Keeper.
func (l *ledger) Drain(ctx context.Context) error {
	names := make(map[string][]*record)
	var failed []error
	for _, r := range l.take() {
		if ctx.Err() != nil {
			failed = append(failed, fmt.Errorf("%w: permit %v of %s is left to its lease: %w", errs.ErrUncertain, r.id, errs.Quote(r.lease.Name), script.ContextError(ctx)))
		} else if r.end(errs.ErrReleased) {
			names[r.lease.Key] = append(names[r.lease.Key], r)
		}
	}
	// Side by side: a server that hangs must not keep those on others.
	all := slices.Collect(maps.Values(names))
	failed = append(failed, task.Each(len(all), hold.DrainedAtOnce, func(i int) error { return releaseAll(ctx, all[i]) })...)
	return errors.Join(failed...)
}

// Abandon implements hold.Keeper.
func (l *ledger) Abandon() {
	for _, r := range l.take() {
		r.end(errs.ErrClosed)
	}
}
