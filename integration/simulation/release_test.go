package simulation

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// One slow reply often precedes an outage. It isn't the round trip.
func TestReleaseAfterASlowReplyReturnsPromptly(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		p := r.pod(0, 0, 0)
		outer, err := p.clients[0].Lock("outer").Lock(t.Context())
		require.NoError(t, err)
		p.links[0].Silence()
		time.AfterFunc(600*time.Millisecond, func() { p.links[0].Speak(time.Millisecond) })
		inner, err := p.clients[0].Lock("inner").Lock(t.Context())
		require.NoError(t, err)

		p.links[0].Silence()
		defer p.links[0].Speak(time.Millisecond)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		start := time.Now()
		assert.ErrorIs(t, inner.Unlock(ended), holdfast.ErrUncertain)
		assert.ErrorIs(t, outer.Unlock(ended), holdfast.ErrUncertain)
		assert.LessOrEqual(t, time.Since(start), 150*time.Millisecond)
	})
}

// Release itself ends the context that it is given here. The request is still live, so the call waits.
func TestReleaseWithThePermitsContextWaitsForItsReply(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		p := r.pod(0, 0, 0)
		permit, err := p.clients[0].ExpirableSemaphore("s").WithDefault(1).Acquire(t.Context())
		require.NoError(t, err)
		p.links[0].Silence()
		time.AfterFunc(time.Second, func() { p.links[0].Speak(time.Millisecond) })
		assert.NoError(t, permit.Release(permit.Context()))
	})
}

func TestUnlockOfAMultiLockWithItsOwnContextEndsWithTheRequest(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		p := r.pod(0, 0, 0)
		c := p.clients[0]
		request, cancel := context.WithCancel(t.Context())
		defer cancel()
		h, err := c.MultiLock(c.Lock("a"), c.Lock("b")).Lock(request)
		require.NoError(t, err)
		p.links[0].Silence()
		defer p.links[0].Speak(time.Millisecond)
		time.AfterFunc(200*time.Millisecond, cancel)
		start := time.Now()
		assert.ErrorIs(t, h.Unlock(h.Context()), holdfast.ErrUncertain)
		assert.Equal(t, 200*time.Millisecond, time.Since(start))
	})
}

// Code that takes context.Canceled for a clean shutdown would hide the outage.
func TestQuorumWithoutAMajorityIsNotReportedAsCanceled(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		p := r.pod(0, 0, 0)
		r.kill(1)
		r.kill(2)
		_, err := p.quorum("q").TryLock(t.Context())
		assert.ErrorIs(t, err, holdfast.ErrUnavailable)
		assert.NotErrorIs(t, err, context.Canceled)
	})
}

func TestShutdownReturnsWhenItsContextEnds(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		p := r.pod(0, 0, 0)
		h, err := p.clients[0].Lock("a").Lock(t.Context())
		require.NoError(t, err)
		context.AfterFunc(h.Context(), func() { assert.Error(t, h.Unlock(h.Context())) }) // uncertain, or closed
		p.links[0].Silence()
		defer p.links[0].Speak(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		start := time.Now()
		assert.ErrorIs(t, p.clients[0].Shutdown(ctx), holdfast.ErrUncertain)
		assert.LessOrEqual(t, time.Since(start), 400*time.Millisecond)
	})
}

// The final attempts of a fair lock are sent one by one, and on a slow link even one takes longer than 250 ms.
func TestWaitsThatTimeOutTogetherAreBusy(t *testing.T) {
	wait := holdfast.Wait(5 * time.Second)
	for kind, try := range map[string]func(context.Context, *holdfast.Client) error{
		"lock": func(ctx context.Context, c *holdfast.Client) error {
			_, err := c.Lock("x").TryLock(ctx, wait)
			return err
		},
		"fair": func(ctx context.Context, c *holdfast.Client) error {
			_, err := c.FairLock("x").TryLock(ctx, wait)
			return err
		},
		"semaphore": func(ctx context.Context, c *holdfast.Client) error {
			return c.Semaphore("x").WithDefault(1).TryAcquire(ctx, 1, wait)
		},
	} {
		for roundTrip, callers := range map[time.Duration]int{2 * time.Millisecond: 200, 150 * time.Millisecond: 20, 300 * time.Millisecond: 1} {
			t.Run(fmt.Sprint(kind, "/", roundTrip), func(t *testing.T) {
				inRegion(t, func(t *testing.T, r *region) {
					require.NoError(t, try(t.Context(), r.pod(0, 0, 0).clients[0]))
					distant := r.pod(roundTrip, 0, 0).clients[0]
					var all sync.WaitGroup
					for range callers {
						all.Go(func() { assert.ErrorIs(t, try(t.Context(), distant), holdfast.ErrNotAcquired) })
					}
					all.Wait()
				})
			})
		}
	}
}
