package quorum

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// A caller that waits at the gate has a place in the gate's queue, which a vote would give up. So it only checks from
// time to time that its wait can end: the gate answers, and either changes holders or has the quorum's holder. A check
// reads one member, except when it first sees the same holder again.

// maxCheckPause limits checkPause.
const maxCheckPause = 5 * time.Second

// checkPause returns how long a call that came to the gate at start may skip its checks, while another client is ahead
// of it. That client still notices a failure at once, and the checks of a long queue don't multiply the cost of a grant.
// The pause leaves the call time to get the lock elsewhere.
func (c *quorumCall) checkPause(start time.Time) time.Duration {
	pause := min(time.Since(start)/2, maxCheckPause)
	deadline, _ := c.Ctx.Deadline()
	if end := task.Sooner(deadline, c.Deadline); !end.IsZero() {
		pause = min(pause, time.Until(end)/2-maxCheckInterval)
	}
	return pause
}

// sighting is the holder that a member had.
type sighting struct {
	index  int    // of the member
	holder string // empty if it was free, or if nothing is known
}

// gateCheck is what a check has found out, and what the next one starts from.
type gateCheck struct {
	gate sighting
	// witness is another member that the gate's holder has. While that lasts, no other gate would be granted sooner.
	witness sighting
	// leftover means that the gate's holder stays, although it has no majority.
	leftover bool
}

// checkGate makes the check that follows last. It returns an error if the gate doesn't answer.
func (l *Lock) checkGate(ctx context.Context, last gateCheck) (gateCheck, error) {
	if last.witness.holder != "" {
		if seen, err := l.look(ctx, last.witness.index); err != nil || seen == last.witness {
			return last, err
		}
	}
	gate, err := l.look(ctx, last.gate.index)
	if err != nil || gate.holder == "" || gate != last.gate {
		return gateCheck{gate: gate}, err
	}
	if witness, ok := l.findWitness(ctx, gate); ok {
		return gateCheck{gate: gate, witness: witness}, nil
	}
	gate, err = l.look(ctx, gate.index) // its holder may just have released all members
	return gateCheck{gate: gate, leftover: gate == last.gate}, err
}

// look reads the holder of member i.
func (l *Lock) look(ctx context.Context, i int) (sighting, error) {
	holder, err := l.Members[i].Core().Holder(ctx)
	return sighting{i, holder}, err
}

// findWitness reports whether the holder of the gate has a majority. It also returns a second member with the same
// holder, unless the gate alone is a majority. It returns as soon as the result is decided.
func (l *Lock) findWitness(ctx context.Context, gate sighting) (witness sighting, ok bool) {
	others := slices.DeleteFunc(slices.Clone(l.gates), func(i int) bool { return i == gate.index })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := make(chan sighting, len(others))
	for _, i := range others {
		go func() {
			seen, _ := l.look(ctx, i) // a member that doesn't answer is no witness
			replies <- seen
		}()
	}
	held := 1
	isDecided := false
	for n := range others {
		if seen := <-replies; !isDecided && seen.holder != "" && ownerOf(seen.holder) == ownerOf(gate.holder) {
			witness = seen
			held++
		}
		missing := len(others) - n - 1
		if isDecided = held >= l.Need || held+missing < l.Need; isDecided {
			cancel()
		}
	}
	return witness, held >= l.Need
}

// isOtherProcess reports whether the holder of a member belongs to another client than the member does.
func (l *Lock) isOtherProcess(s sighting) bool {
	return s.holder != "" && !strings.HasPrefix(s.holder, l.Members[s.index].Site.Client+":")
}
