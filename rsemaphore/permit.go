package rsemaphore

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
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
		p.record.endContext.Store(&p.ctx.End)
		_ = p.ctx.Err() // ends it if the permit is over already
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
	r.story.Lost(ctx, err)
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
