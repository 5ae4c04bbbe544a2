package outages

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// pretended is a fake hold that no server knows of.
type pretended struct {
	ctx  context.Context
	end  context.CancelCauseFunc
	ends time.Time
}

func pretend(lease time.Duration) *pretended {
	ctx, end := context.WithCancelCause(context.Background())
	return &pretended{ctx, end, time.Now().Add(lease)}
}

func (p *pretended) Context() context.Context                    { return p.ctx }
func (p *pretended) ExpiresAt() time.Time                        { return p.ends }
func (p *pretended) Detach() (string, error)                     { return "", nil }
func (p *pretended) Extend(context.Context, time.Duration) error { return nil }

func (p *pretended) Unlock(context.Context) error {
	p.end(holdfast.ErrReleased)
	return nil
}

// judged returns what an exclusion check finds.
func judged(look func(*room)) map[fault]bool {
	r := &report{}
	v := r.begin(trial{what: "judged"})
	look(&room{scene: &scene{outage: newOutage(whole(""), "", 0), verdict: v}})
	return v.seen
}

func TestTwoHoldersAreFound(t *testing.T) {
	one, two := guest{who: "one"}, guest{who: "two"}
	require.Equal(t, map[fault]bool{twoHolders: true}, judged(func(r *room) {
		r.enter(one, pretend(time.Minute))
		r.enter(two, pretend(time.Minute))
	}))
	require.Empty(t, judged(func(r *room) {
		r.receive(one, pretend(time.Minute)) // and leaves
		r.enter(two, pretend(time.Minute))
	}))
	one.shared, two.shared = true, true
	require.Empty(t, judged(func(r *room) {
		r.enter(one, pretend(time.Minute))
		r.enter(two, pretend(time.Minute))
	}))
}

func TestHoldsThatAreTakenAwayAreFound(t *testing.T) {
	for lease, want := range map[time.Duration]map[fault]bool{
		time.Minute: {lost: true},
		0:           {}, // it has run out
	} {
		h := pretend(lease)
		h.end(holdfast.ErrLost)
		require.Equal(t, want, judged(func(r *room) { r.stay(guest{}, h) }))
	}
}
