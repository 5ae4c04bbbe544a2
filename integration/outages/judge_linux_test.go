//go:build verify

package outages

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// fakeHold is a fake hold that no server knows of.
type fakeHold struct {
	ctx  context.Context
	end  context.CancelCauseFunc
	ends time.Time
}

func newFakeHold(lease time.Duration) *fakeHold {
	ctx, end := context.WithCancelCause(context.Background())
	return &fakeHold{ctx, end, time.Now().Add(lease)}
}

func (p *fakeHold) Context() context.Context                    { return p.ctx }
func (p *fakeHold) ExpiresAt() time.Time                        { return p.ends }
func (p *fakeHold) Detach() (string, error)                     { return "", nil }
func (p *fakeHold) Extend(context.Context, time.Duration) error { return nil }

func (p *fakeHold) Unlock(context.Context) error {
	p.end(holdfast.ErrReleased)
	return nil
}

// judged returns what an exclusion check finds.
func judged(look func(*exclusion)) map[fault]bool {
	r := &report{}
	v := r.begin(trial{what: "judged"})
	look(&exclusion{scene: &scene{outage: newOutage(whole(""), "", 0), verdict: v}})
	return v.seen
}

func TestTwoHoldersAreFound(t *testing.T) {
	one, two := contender{who: "one"}, contender{who: "two"}
	require.Equal(t, map[fault]bool{twoHolders: true}, judged(func(r *exclusion) {
		r.enter(one, newFakeHold(time.Minute))
		r.enter(two, newFakeHold(time.Minute))
	}))
	require.Empty(t, judged(func(r *exclusion) {
		r.receive(one, newFakeHold(time.Minute)) // and leaves
		r.enter(two, newFakeHold(time.Minute))
	}))
	one.shared, two.shared = true, true
	require.Empty(t, judged(func(r *exclusion) {
		r.enter(one, newFakeHold(time.Minute))
		r.enter(two, newFakeHold(time.Minute))
	}))
}

func TestHoldsThatAreTakenAwayAreFound(t *testing.T) {
	for lease, want := range map[time.Duration]map[fault]bool{
		time.Minute: {lost: true},
		0:           {}, // it has run out
	} {
		h := newFakeHold(lease)
		h.end(holdfast.ErrLost)
		require.Equal(t, want, judged(func(r *exclusion) { r.stay(contender{}, h) }))
	}
}
