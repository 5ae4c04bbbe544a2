package rlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// several is the inside of a Hold that is made of others: the members of a multi lock,
// or of a quorum.
type several struct {
	name    string
	need    int                    // so many of the members have to be held
	members []*Hold                // not empty
	from    context.Context        //nolint:containedctx // with which it was taken
	inside  func() context.Context // of the hold
	fixed   bool                   // its lease isn't renewed
	// perMember is how long one member may take to answer; 0: as long as it likes.
	perMember time.Duration
	resume    resumeFunc
	of        *taken               // where it is noted
	free      []context.CancelFunc // called when it is over

	mu    sync.Mutex
	begun bool  // somebody releases it, or detaches it
	ended error // what came of that
}

var _ hold.Impl = (*several)(nil)

// Name implements hold.Impl.
func (s *several) Name() string { return s.name }

// Context implements hold.Impl.
func (s *several) Context() context.Context { return s.inside() }

// Owner implements hold.Impl.
func (s *several) Owner() string { return s.members[0].Owner() }

// Token implements hold.Impl.
func (*several) Token() int64 { return 0 }

// ExpiresAt implements hold.Impl: when fewer than the needed members are left.
func (s *several) ExpiresAt() time.Time {
	ends := make([]time.Time, len(s.members))
	for i, h := range s.members {
		ends[i] = h.ExpiresAt()
	}
	slices.SortFunc(ends, func(a, b time.Time) int { return b.Compare(a) })
	if end := ends[s.need-1]; end.After(time.Now()) {
		return end
	}
	return time.Time{}
}

func isAlive(h *Hold) bool { return h.ExpiresAt().After(time.Now()) }

// over returns why too few members are held, or nil.
func (s *several) over() error {
	if !s.ExpiresAt().IsZero() {
		return nil
	}
	var each []error
	for _, h := range s.members {
		if !isAlive(h) {
			each = append(each, h.Unlock(context.Background())) // says how it ended; nothing is sent
		}
	}
	return lossFirst(each)
}

// begin has the first caller end the hold. All others get an error.
func (s *several) begin() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.begun {
		s.begun = true
		return nil
	}
	reason := errs.GivenBack
	switch {
	case errors.Is(s.ended, errs.ErrClosed):
		return fmt.Errorf("%w: the hold of %s ended with it", errs.ErrClosed, errs.Quote(s.name))
	case errors.Is(s.ended, errs.ErrLost):
		reason = errs.Lost
	}
	return &errs.NotHeldError{Name: s.name, Reason: reason}
}

// end notes what came of it.
func (s *several) end(err error) {
	s.mu.Lock()
	s.ended = err
	s.mu.Unlock()
	s.of.drop(s)
	for _, free := range s.free {
		free()
	}
}

// Unlock implements hold.Impl.
func (s *several) Unlock(ctx context.Context) error {
	if err := s.begin(); err != nil {
		return err
	}
	s.of.sweep(ctx)
	return s.release(ctx)
}

// release is Unlock for the caller that has begun it.
func (s *several) release(ctx context.Context) error {
	ctx, done := outlast(ctx, s.perMember)
	defer done()
	err := verdict(s.need, releaseAll(ctx, s.members))
	s.end(err)
	return err
}

// releaseAll releases holds, all at once, whatever becomes of the others.
func releaseAll(ctx context.Context, holds []*Hold) []error {
	return forEach(len(holds), func(i int) error { return holds[i].Unlock(ctx) })
}

// verdict is the outcome of something that was done to each member: a success if it was
// one for as many as needed.
func verdict(need int, each []error) error {
	done, gone := 0, 0
	for _, err := range each {
		switch {
		case err == nil:
			done++
		case errors.Is(err, errs.ErrLost), errors.Is(err, errs.ErrNotHeld):
			gone++
		}
	}
	if done >= need {
		return nil
	}
	if len(each)-gone >= need { // enough of them may be held
		each = slices.DeleteFunc(each, func(err error) bool { return errors.Is(err, errs.ErrLost) })
	}
	return lossFirst(each)
}

// lossFirst joins errors, those of losses before others, and those of members that were never
// held last: errors.As finds the first NotHeldError, whose reason is to be that of the whole.
func lossFirst(each []error) error {
	rank := func(err error) int {
		notHeld, ok := errors.AsType[*errs.NotHeldError](err)
		switch {
		case errors.Is(err, errs.ErrLost):
			return 0
		case ok && notHeld.Reason == errs.NeverHeld:
			return 2
		}
		return 1
	}
	return errors.Join(slices.SortedStableFunc(slices.Values(each), func(a, b error) int { return rank(a) - rank(b) })...)
}

// Extend implements hold.Impl.
func (s *several) Extend(ctx context.Context, d time.Duration) error {
	if err := s.over(); err != nil {
		return err
	}
	if s.perMember > 0 {
		bound, cancel := context.WithTimeoutCause(ctx, s.perMember, script.ErrPatience)
		defer cancel()
		ctx = bound
	}
	return verdict(s.need, forEach(len(s.members), func(i int) error { return s.members[i].Extend(ctx, d) }))
}

// StayFor implements hold.Impl.
func (s *several) StayFor(d time.Duration) error {
	return verdict(s.need, forEach(len(s.members), func(i int) error { return s.members[i].impl.StayFor(d) }))
}

// ranOut reports whether its lease is over, or nothing of it is left. If it is renewed,
// what is left has to be released.
func (s *several) ranOut() bool {
	if s.fixed {
		if _, ranOut := errors.AsType[*watchdog.RanOutError](context.Cause(s.Context())); ranOut {
			return true
		}
	}
	return !slices.ContainsFunc(s.members, isAlive)
}

// outlast returns ctx without the end of a hold that it comes from: whoever releases that
// hold with its own context isn't to be cut short by that. All else that ends ctx ends the
// result, too. The result lasts within at most, unless that is 0, also if ctx has ended already:
// releasing takes its own time.
func outlast(ctx context.Context, within time.Duration) (context.Context, context.CancelFunc) {
	if ctx == nil { // releasing should not fail over that
		ctx = context.Background()
	}
	kept := ctx
	var ends []func()
	switch {
	case ctx.Err() != nil && within > 0:
		kept = context.WithoutCancel(ctx)
	case ctx.Done() != nil && ctx.Err() == nil:
		timed := context.WithoutCancel(ctx)
		if deadline, ok := ctx.Deadline(); ok {
			bound, free := context.WithDeadline(timed, deadline)
			timed, ends = bound, append(ends, free)
		}
		inner, end := context.WithCancelCause(timed)
		stop := context.AfterFunc(ctx, func() {
			why := context.Cause(ctx)
			byHold := errors.Is(why, errs.ErrReleased) || errors.Is(why, errs.ErrLost)
			if !byHold && !errors.Is(ctx.Err(), context.DeadlineExceeded) { // kept has that deadline, too
				end(why)
			}
		})
		kept, ends = inner, append(ends, func() { stop() }, func() { end(nil) })
	}
	if within > 0 {
		bound, free := context.WithTimeoutCause(kept, within, script.ErrPatience)
		kept, ends = bound, append(ends, free)
	}
	return kept, func() {
		for _, end := range ends {
			end()
		}
	}
}

// clientOf is the client of a hold, as its owner tells.
func clientOf(h *Hold) string {
	id, _, _ := strings.Cut(h.Owner(), ":")
	return id
}
