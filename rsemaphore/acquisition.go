package rsemaphore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// acquisition is one call of Acquire.
type acquisition struct {
	*Expirable
	lease time.Duration

	got   []id
	asked time.Time // before the first of them was asked for
}

// take takes as many permits as spec wants. More than fit into one command are taken in
// several: each asks that those still to come are free, too. If others were faster in
// between, or Redis doesn't answer, what was taken is released, and the wait goes on.
func (a *acquisition) take(ctx context.Context, spec wait.Spec) error {
	began, all := time.Now(), int(spec.Wanted)
	for {
		err := a.takeSome(ctx, spec, all)
		if err != nil {
			return err // nothing was taken
		}
		for err == nil && len(a.got) < all {
			err = a.takeSome(ctx, wait.Spec{Wanted: spec.Wanted}, all)
		}
		switch {
		case err != nil:
		case !a.isOver(a.asked):
			return nil
		default:
			err = fmt.Errorf("%w: acquire of %s: the lease of %v was over before the last of %d permits was taken: choose a longer one", errs.ErrLost, errs.Quote(a.c.Name()), a.lease, all)
		}
		taken := len(a.got)
		undone := a.releaseOrLeave(ctx, a.got)
		if errors.Is(undone, errs.ErrUncertain) { // it goes on in the background
			undone = nil
		}
		a.got = nil
		var refused *errs.NotAcquiredError
		switch {
		case errors.As(err, &refused):
			refused.Free += int64(taken)
		case !script.Temporary(err) || ctx.Err() != nil:
			return joined(err, undone)
		}
		if !spec.Forever {
			if spec.Wait -= time.Since(began); spec.Wait <= 0 {
				return err
			}
			began = time.Now()
		}
	}
}

// takeSome takes the next of all permits, as many as fit into one command. Each try asks
// for ids of its own, so that undoing one touches nothing of another.
func (a *acquisition) takeSome(ctx context.Context, spec wait.Spec, all int) error {
	wanted := all - len(a.got)
	var ids []id
	return a.c.Take(ctx, spec, object.Taking{
		What: "acquire of",
		Ask: func() (ask, undo object.Step) {
			ids = newIDs(min(wanted, perCommand))
			argv := append(make([]any, 0, 3+len(ids)), wanted, a.lease.Milliseconds(), a.c.channel)
			return object.Step{Do: "acquire", Args: appendIDs(argv, ids)}, a.c.giveBack(false, ids)
		},
		ByName: true,
		Undone: func(answer numbered.Answer) { a.c.heard(answer.N&1 == 1) },
		Read:   a.read,
		Granted: func(reply numbered.Reply) {
			if len(a.got) == 0 {
				a.asked = reply.Asked
			}
			a.got = append(a.got, ids...)
		},
	})
}

// Answers of permits_acquire.lua.
const (
	refusedFrom = 16
	freeBits    = 14 // m < 2^14 are free
)

// shortestTrue is the shortest lease that is worth asking for again when a grant
// comes after its end: a shorter one than a slow round trip never comes in time.
const shortestTrue = 100 * time.Millisecond

// isOver reports whether permits that were asked for then have expired by now.
func (a *acquisition) isOver(asked time.Time) bool {
	return a.lease >= shortestTrue && !time.Now().Before(asked.Add(a.lease-lease.Margin(a.lease)))
}

func (a *acquisition) read(r numbered.Reply) (wait.Outcome, error) {
	switch n := r.N; {
	case n == granted:
		if a.isOver(r.Asked) {
			return wait.Outcome{Granted: true}, fmt.Errorf("%w: acquire of %s: the answer came after the end of its lease", errs.ErrUnavailable, errs.Quote(a.c.Name()))
		}
		return wait.Outcome{Granted: true, TTL: -1}, nil
	case n == unset:
		return wait.Outcome{TTL: -1, Unset: true}, nil
	case n >= refusedFrom:
		n -= refusedFrom
		out := wait.Outcome{TTL: -1, Free: n & (1<<freeBits - 1)}
		if ms := n>>freeBits - 1; ms >= 0 {
			out.TTL = time.Duration(ms) * time.Millisecond
		}
		return out, nil
	default:
		return wait.Outcome{TTL: -1}, nil
	}
}
