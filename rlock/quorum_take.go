package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Bounds of the time that one server is given. A server that is down must not cost
// the others their lease.
const (
	leastPerServer = 50 * time.Millisecond
	mostPerServer  = 500 * time.Millisecond
)

// perServer is the time that one server is given, for a lease of d.
func perServer(d time.Duration) time.Duration {
	return min(max(d/10, leastPerServer), mostPerServer)
}

// Bounds of the random time until the next try. It parts those who took each
// other's majority.
const (
	shortRetry = 10 * time.Millisecond
	longRetry  = 200 * time.Millisecond
)

// voting is one call of QuorumLock's Lock or TryLock.
type voting struct {
	*QuorumLock
	terms
	from  context.Context //nolint:containedctx // the caller's; lives as long as the call
	ctx   context.Context //nolint:containedctx // the same, with one owner for all members
	lease time.Duration   // the fixed one, or that of the members' clients
}

func (l *QuorumLock) acquire(ctx context.Context, opts []Option, forever bool) (*Hold, error) {
	terms, err := l.termsOf(ctx, opts, forever)
	if err != nil {
		return nil, err
	}
	v := &voting{QuorumLock: l, terms: terms, from: ctx, ctx: ctx, lease: cmp.Or(terms.fixed, l.lease)}
	if owner.From(ctx) == nil {
		v.ctx = owner.WithInner(ctx, owner.MintHidden())
	}
	ranOut := 0
	var last error // of the round before
	for round := 0; ; round++ {
		if ctx.Err() != nil {
			return nil, errLeft(ctx, l.name, last)
		}
		start := time.Now()
		h, final, err := v.round()
		switch {
		case h != nil:
			return h, nil
		case ctx.Err() != nil:
			return nil, errLeft(ctx, l.name, cmp.Or(last, err)) // err is that this round was cut short
		}
		if errors.Is(err, errs.ErrLost) {
			ranOut++
		}
		if final || !v.waits || ranOut == tries {
			return nil, err
		}
		last = err
		v.pause(ctx, min(max(shortRetry, 2*time.Since(start))<<min(round, 5), longRetry))
		if ctx.Err() == nil && v.isLate() {
			return nil, err
		}
	}
}

// round asks all members at once. It returns the hold, or why there is none, and whether
// that is so for good.
func (v *voting) round() (h *Hold, final bool, err error) {
	s := &several{name: v.name, need: v.need, from: v.from, fixed: v.fixed > 0, perMember: perServer(v.lease)}
	s.inside = sync.OnceValue(func() context.Context { return newQuorumContext(s) })
	granted, failed := v.askAll()
	for _, g := range granted {
		s.members = append(s.members, g.hold)
		s.free = append(s.free, g.free)
	}
	switch {
	case len(granted) < v.need:
		final, err = v.verdict(len(granted), failed)
	case s.over() != nil:
		err = fmt.Errorf("%w: %s: its lease of %v was used up before a majority of its members was taken: choose a longer one", errs.ErrLost, errs.Quote(v.name), v.lease)
	default:
		return v.handOut(s, v.atLeast), false, nil
	}
	if undo := v.undo(s.members); undo != nil {
		err = errors.Join(err, undo)
	}
	s.end(err)
	return nil, final, err
}

// vote is what one member said.
type vote struct {
	hold *Hold
	err  error
	free context.CancelFunc // of the context that it was asked with, from which the hold's derives
}

// askAll asks all members at once, each within the time that one is given. Once
// there is a majority the others get as much time again as that took.
func (v *voting) askAll() (granted []vote, failed []error) {
	start := time.Now()
	patience, cancel := context.WithTimeoutCause(v.ctx, perServer(v.lease), script.ErrPatience)
	defer cancel()
	votes := make(chan vote, len(v.members))
	for _, m := range v.members {
		go func() { votes <- v.ask(patience, m) }() // ends with its vote, which is waited for
	}
	var grace <-chan time.Time
	for range v.members {
		var got vote
		select {
		case got = <-votes:
		case <-grace:
			cancel()
			got = <-votes
		}
		if got.err != nil {
			failed = append(failed, v.explain(got.err))
			continue
		}
		granted = append(granted, got)
		if len(granted) == v.need && len(granted)+len(failed) < len(v.members) {
			grace = time.After(max(time.Since(start), shortRetry))
		}
	}
	return granted, failed
}

// ask asks one member until patience ends. That must not end the hold's context later.
func (v *voting) ask(patience context.Context, m member) vote {
	ctx, end := context.WithCancelCause(v.ctx)
	free := func() { end(nil) }
	stop := context.AfterFunc(patience, func() { end(script.ErrPatience) })
	h, err := m.TryLock(ctx, v.pass...)
	switch {
	case err == nil && h == nil:
		err = errNoHold(m)
	case err == nil && !stop(): // granted in the moment in which its context ended
		err = errors.Join(errs.ErrUnavailable, v.undo([]*Hold{h}))
	}
	if err != nil {
		stop()
		free()
	}
	return vote{h, err, free}
}

// explain has a member that ran out of its time say so.
func (v *voting) explain(err error) error {
	if v.ctx.Err() == nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)) && !errors.Is(err, errs.ErrUnavailable) {
		return fmt.Errorf("%w: %w", errs.ErrUnavailable, err)
	}
	return err
}

// verdict is why there is no majority: because others have it, because too few
// servers answer, or because of something that another try won't change.
func (v *voting) verdict(granted int, failed []error) (final bool, err error) {
	var silent, broken []error
	var refusals []errs.NotAcquiredError
	for _, err := range failed {
		var taken *errs.NotAcquiredError
		switch {
		case errors.As(err, &taken):
			refusals = append(refusals, *taken)
		case errors.Is(err, errs.ErrNotAcquired):
			refusals = append(refusals, errs.NotAcquiredError{Remaining: -1})
		case script.Temporary(err):
			silent = append(silent, err)
		default:
			broken = append(broken, err)
		}
	}
	switch {
	case len(broken) > len(v.members)-v.need:
		return true, fmt.Errorf("holdfast: lock %s: %w", errs.Quote(v.name), errors.Join(broken...))
	case granted+len(refusals) >= v.need:
		// Once as many are free as are missing; a negative time, without an end, is the longest.
		slices.SortFunc(refusals, func(a, b errs.NotAcquiredError) int { return cmp.Compare(uint64(a.Remaining), uint64(b.Remaining)) })
		last := refusals[v.need-granted-1]
		return false, &errs.NotAcquiredError{Name: v.name, Remaining: last.Remaining, Holder: last.Holder}
	}
	return false, fmt.Errorf("%w: lock %s: %d of its %d members answered: %w", errs.ErrUnavailable, errs.Quote(v.name), granted+len(refusals), len(v.members),
		errors.Join(append(silent, broken...)...))
}

// undo releases what is no majority. What gets no answer in time goes on by itself; the
// lease bounds what fails.
func (v *voting) undo(holds []*Hold) error {
	ctx, cancel := context.WithTimeoutCause(v.ctx, perServer(v.lease), script.ErrPatience)
	defer cancel()
	return undo(ctx, holds)
}

// quorumContext is the context of a quorum's hold: it ends when no majority is left. It is
// inside the holds of all members.
type quorumContext struct {
	context.Context //nolint:containedctx // it is a context
	of              *several
	end             context.CancelCauseFunc
}

func newQuorumContext(s *several) context.Context {
	c := &quorumContext{of: s}
	members := make([]context.Context, len(s.members))
	for i, h := range s.members {
		members[i] = h.Context()
	}
	c.Context, c.end = context.WithCancelCause(owner.Join(s.from, members...))
	for _, m := range members {
		context.AfterFunc(m, c.look)
	}
	return c
}

// look ends it if no majority is left.
func (c *quorumContext) look() {
	if c.Context.Err() != nil || !c.of.ExpiresAt().IsZero() {
		return
	}
	var why error
	for _, h := range c.of.members {
		cause := context.Cause(h.Context())
		if errors.Is(cause, errs.ErrLost) {
			why = fmt.Errorf("%w (no majority of %s is left)", cause, errs.Quote(c.of.name))
			break
		}
		why = cmp.Or(why, cause)
	}
	c.end(why)
}

// Err looks at the clocks: after a stop of the process a timer is late, but the first
// look here is right.
func (c *quorumContext) Err() error {
	c.look()
	return c.Context.Err()
}

// Value has context.Cause look, too.
func (c *quorumContext) Value(key any) any {
	if key == (lease.HolderKey{}) {
		return c.of
	}
	c.look()
	return c.Context.Value(key)
}
