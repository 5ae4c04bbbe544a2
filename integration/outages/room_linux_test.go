//go:build verify

package outages

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

const (
	// away is how long a contender pauses after a release, so that others can acquire.
	away = 500 * time.Millisecond
	// short is the hold time and the pause of a restless contender.
	short = 20 * time.Millisecond
	// prompt is how long an immediate event may take on a busy machine.
	prompt = 10 * time.Second
)

// exclusion tracks the holders of a name, and checks that there is only one.
type exclusion struct {
	*scene
	mu     sync.Mutex
	inside map[string]presence
}

// presence is one hold of a contender.
type presence struct {
	held
	shared bool
}

// contender is a caller that competes for the name.
type contender struct {
	who string
	acquirer
	owner context.Context // nil: a fresh one for each hold
	// stays means that it holds until no delayed command can arrive any more. Others release at once and acquire
	// again, the restless ones after a shorter pause.
	stays, restless bool
}

// use has a contender acquire and release until the outage has ended.
func (r *exclusion) use(g contender) {
	if g.owner == nil {
		g.owner = context.Background()
	}
	ctx, cancel := until(g.owner, r.quiet)
	defer cancel()
	for !over(r.quiet) {
		h, err := g.lock(ctx)
		if err != nil {
			if ctx.Err() == nil {
				r.violated(failed, "%s waited, and got: %v", g.who, err)
			}
			return
		}
		r.receive(g, h)
		if g.restless {
			pause(short)
		} else {
			pause(away)
		}
	}
}

// receive records a contender's hold, and releases it.
func (r *exclusion) receive(g contender, h held) {
	r.enter(g, h)
	switch {
	case g.stays:
		r.stay(g, h)
	case g.restless:
		pause(short)
	}
	r.unanswered(h.Unlock(context.Background()))
}

// stay keeps a hold until the outage has ended. Its lease may expire if the contender is cut off or the machine is
// busy, but nobody may release it.
func (r *exclusion) stay(g contender, h held) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for ends := h.ExpiresAt(); ; {
		select {
		case <-r.quiet:
			return
		case <-h.Context().Done():
			cause := context.Cause(h.Context())
			if left := time.Until(ends); errors.Is(cause, holdfast.ErrLost) && left > pollInterval {
				r.violated(lost, "%s, %.1f s before the lease would have ended: %v (outage of %v, lease %v)", g.who, left.Seconds(), cause, r.lasts, r.lease)
			}
			return
		case <-tick.C:
			if at := h.ExpiresAt(); !at.IsZero() {
				ends = at
			}
		}
	}
}

// enter records a hold and detects two concurrent holders.
func (r *exclusion) enter(g contender, h held) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for who, other := range r.inside {
		// Check the other hold first. If the new one is still live after that, they overlapped.
		if who != g.who && !(other.shared && g.shared) && other.Context().Err() == nil && h.Context().Err() == nil {
			r.violated(twoHolders, "%s and %s (outage of %v, lease %v)", who, g.who, r.lasts, r.lease)
		}
	}
	if r.inside == nil {
		r.inside = map[string]presence{}
	}
	r.inside[g.who] = presence{h, g.shared}
}

// isFree checks that a name without holders can be acquired, at the latest when the lease of a delayed command has
// expired.
func (r *exclusion) isFree(d acquirer) {
	ctx, cancel := context.WithTimeout(context.Background(), max(r.lease, theirLease)+prompt)
	defer cancel()
	h, err := d.lock(ctx)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		r.violated(shut, "%v (outage of %v, lease %v)", err, r.lasts, r.lease)
	case err != nil:
		r.violated(failed, "in the end: %v", err)
	default:
		// A busy machine can add a delay of more than a lease.
		if err := h.Unlock(ctx); err != nil && !r.unanswered(err) && !errors.Is(err, holdfast.ErrLost) {
			r.violated(failed, "in the end: %v", err)
		}
	}
}
