package rsemaphore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/watchdog"
)

// ledger is the permits that one client has, however many objects took them.
type ledger struct {
	*hold.Services

	// mu guards the records too. It is never held over a call to Redis, to the
	// watchdog or to a context. Lock order: watchdog, ledger, lease.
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
		return &ledger{Services: s, records: make(map[permitKey]*record)}
	}).(*ledger)
}

// record is what the client knows of a permit.
type record struct {
	*Expirable
	id    id
	lease watchdog.Lease
	story *hold.Story

	// Guarded by ledger.mu.
	over   error                   // why it is over; nil: it is held
	going  bool                    // it is being released by its id, or taken up under another one
	cancel context.CancelCauseFunc // ends the permit's context, if somebody has asked for it
}

// add records permits that were granted: a lease of d, asked for at asked. It
// answers false if the client is being shut down: they have to be released.
func (l *ledger) add(ctx context.Context, e *Expirable, ids []id, asked time.Time, d time.Duration, renewed bool) ([]*Permit, bool) {
	permits := make([]*Permit, len(ids))
	l.mu.Lock()
	if l.draining {
		l.mu.Unlock()
		return nil, false
	}
	for n, i := range ids {
		r := &record{Expirable: e, id: i, story: l.NewStory(e.about(ctx, 1, i.String()), asked)}
		r.lease = watchdog.Lease{Name: e.c.Name(), Key: e.c.RedisKey(), Kind: HandleKind, Field: i.String(), Holder: r}
		if renewed {
			r.lease.Renew = renewal
		}
		r.lease.Extend(asked, d)
		l.records[r.key()] = r
		permits[n] = newPermit(ctx, r)
	}
	l.mu.Unlock()
	for _, p := range permits {
		l.Watchdog.Keep(&p.record.lease)
	}
	return permits, true
}

func (r *record) key() permitKey { return permitKey{r.lease.Key, r.id} }

// find returns the records that there are of ids.
func (l *ledger) find(key string, ids []id) []*record {
	l.mu.Lock()
	defer l.mu.Unlock()
	var found []*record
	for _, i := range ids {
		if r := l.records[permitKey{key, i}]; r != nil {
			found = append(found, r)
		}
	}
	return found
}

// findOne is find for one; nil if there is none.
func (l *ledger) findOne(key string, i id) *record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[permitKey{key, i}]
}

// LeaseEnded implements watchdog.Holder. What is released isn't lost, though a renewal finds it gone:
// whoever releases it ends it.
func (r *record) LeaseEnded(_ *watchdog.Lease, why error) {
	r.ledger.mu.Lock()
	explained := r.going && !r.lease.Passed(time.Now())
	r.ledger.mu.Unlock()
	if !explained {
		r.end(why)
	}
}

// goes notes whether a permit is being released by its id. If that has failed, and it was found gone meanwhile, it is
// lost.
func (r *record) goes(going bool) {
	r.ledger.mu.Lock()
	r.going = going
	r.ledger.mu.Unlock()
	if !going && r.lease.Over() {
		r.end(fmt.Errorf("%w: %s: permit %v is gone", errs.ErrLost, errs.Quote(r.lease.Name), r.id))
	}
}

// end ends a permit here, and reports whether it did: only the first call does. why is
// ErrReleased, ErrClosed or a loss.
func (r *record) end(why error) bool {
	l := r.ledger
	l.mu.Lock()
	if r.over != nil {
		l.mu.Unlock()
		return false
	}
	r.over = why
	cancel := r.cancel
	delete(l.records, r.key())
	l.mu.Unlock()

	if cancel != nil { // first of all: it must not look alive
		cancel(why)
	}
	r.lease.Close()
	l.Watchdog.Stop(&r.lease)
	if errors.Is(why, errs.ErrReleased) {
		return true
	}
	r.story.Lost(context.Background(), why)
	if !errors.Is(why, errs.ErrClosed) {
		l.Log.Error("holdfast: permit lost", "name", r.lease.Name, "permit", r.lease.Field, "why", why)
	}
	return true
}

// notHeld is the error of a permit that is over, or nil.
func (r *record) notHeld() error {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()
	reason := errs.Lost
	switch {
	case r.over == nil:
		return nil
	case errors.Is(r.over, errs.ErrClosed):
		return fmt.Errorf("%w: permit %v of %s ended with it", errs.ErrClosed, r.id, errs.Quote(r.lease.Name))
	case errors.Is(r.over, errs.ErrReleased):
		reason = errs.GivenBack
	}
	return fmt.Errorf("permit %v: %w", r.id, &errs.NotHeldError{Name: r.lease.Name, Reason: reason})
}

// look ends the permit if its time is over, or its context, if another goroutine has ended the
// permit and hasn't come to that yet.
func (r *record) look() {
	now := time.Now()
	if !r.lease.Ended(now) {
		return
	}
	why := fmt.Errorf("%w: %s: the lease of permit %v ran out", errs.ErrLost, errs.Quote(r.lease.Name), r.id)
	r.lease.Expire(now, why)
	r.ledger.mu.Lock()
	over, cancel := r.over, r.cancel
	r.ledger.mu.Unlock()
	switch {
	case cancel == nil:
	case over != nil:
		cancel(over)
	case r.lease.Passed(now):
		cancel(why)
	}
}

// take refuses all that are to come and returns the records that there are.
func (l *ledger) take() []*record {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.draining = true
	return slices.Collect(maps.Values(l.records))
}

// releaseAll releases permits of one name that have ended here.
func releaseAll(ctx context.Context, records []*record) (failed error) {
	for some := range slices.Chunk(records, maxAtOnce) {
		ids := make([]id, len(some))
		for i, r := range some {
			ids[i] = r.id
		}
		err := some[0].releaseOrLeave(ctx, ids)
		for _, r := range some {
			r.story.Released(ctx, err)
		}
		failed = joined(failed, err)
	}
	return failed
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
