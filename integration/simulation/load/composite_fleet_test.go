package load

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

func TestCompositeLocksCostTheSameInAnyFleet(t *testing.T) {
	for _, c := range []struct {
		name             string
		servers, members int
		lock             func(process) locker
	}{{"multi", 1, 3, multiOfThree}, {"quorum", 3, 3, quorumLock}} {
		for _, clients := range fleetSizes() {
			inBubble(t, fmt.Sprintf("%s/clients=%d", c.name, clients), func(t *testing.T) {
				const work = 10 * time.Millisecond
				round := time.Duration(clients) * (work + 5*referenceTrip)
				f := startWorkers(t, newWorld(t, c.servers), clients, work, c.lock)
				time.Sleep(500 * time.Millisecond)
				f.check(t, round+time.Second, c.members)
			})
		}
	}
}

func TestOverloadedCompositeLocksServeAFleet(t *testing.T) {
	assert.GreaterOrEqual(t, lockServedUnderOverload(t, 1, 20, multiLock), 0.75*lockServedUnderOverload(t, 1, 1, multiLock))
	assert.GreaterOrEqual(t, lockServedUnderOverload(t, 3, 20, quorumLock), 0.75*lockServedUnderOverload(t, 3, 1, quorumLock))
}

func TestQuorumServesProcessesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		h, err := quorumLock(w.process(referenceTrip)).Lock(t.Context())
		require.NoError(t, err)
		var served atomic.Int32
		var calls sync.WaitGroup
		for i := range 8 {
			l := quorumLock(w.process(referenceTrip))
			calls.Go(func() {
				assert.NoError(t, l.Do(t.Context(), func(context.Context) error {
					assert.EqualValues(t, i+1, served.Add(1))
					time.Sleep(time.Second) // longer than the interval of the checks
					return nil
				}))
			})
			time.Sleep(30 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		require.NoError(t, h.Unlock(t.Context()))
		calls.Wait()
	})
}

// The waiter has seen a healthy gate for a long time, so its checks are as rare as they get.
func TestQuorumNoticesAFailedGateAfterALongWait(t *testing.T) {
	for name, fail := range map[string]func(w *world, holder, waiter process){
		"gate unresponsive": func(w *world, _, waiter process) { w.Link(waiter[0]).Silence() },
		"release lost":      func(w *world, holder, _ process) { w.Link(holder[0]).Silence() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 3)
				holder, waiter := w.process(referenceTrip), w.process(referenceTrip)
				h, err := quorumLock(holder).Lock(t.Context())
				require.NoError(t, err)
				granted := make(chan time.Time, 1)
				go func() {
					_, err := quorumLock(waiter).Lock(t.Context())
					assert.NoError(t, err)
					granted <- time.Now()
				}()
				time.Sleep(7 * time.Second)
				fail(w, holder, waiter)
				start := time.Now()
				require.NoError(t, h.Unlock(t.Context()))
				require.Less(t, (<-granted).Sub(start), 850*time.Millisecond)
			})
		})
	}
}

// Processes behind the first check the gate less often, but not so rarely that they miss a deadline.
func TestQuorumServesItsQueueAfterTheGateFails(t *testing.T) {
	const waited = 20 * time.Second
	for name, c := range map[string]struct{ timeout, lastWithin time.Duration }{
		"distant deadline": {time.Hour, 7 * time.Second},
		"near deadline":    {waited + 1500*time.Millisecond, 1500 * time.Millisecond},
	} {
		inBubble(t, name, func(t *testing.T) {
			w := newWorld(t, 3)
			processes := []process{w.process(referenceTrip)}
			h, err := quorumLock(processes[0]).Lock(t.Context())
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			const waiters = 10
			grants := make(chan time.Time, waiters)
			var calls sync.WaitGroup
			for range waiters {
				p := w.process(referenceTrip)
				processes = append(processes, p)
				calls.Go(func() {
					h, err := quorumLock(p).Lock(ctx)
					if assert.NoError(t, err) {
						grants <- time.Now()
						assert.NoError(t, h.Unlock(t.Context()))
					}
				})
			}
			time.Sleep(waited)
			w.stall(processes)
			start := time.Now()
			require.NoError(t, h.Unlock(t.Context()))
			calls.Wait()
			require.Len(t, grants, waiters)
			first := (<-grants).Sub(start)
			var last time.Duration
			for range waiters - 1 {
				last = (<-grants).Sub(start)
			}
			t.Logf("first grant after %v, last after %v", first, last)
			assert.Less(t, first, 850*time.Millisecond)
			assert.Less(t, last, c.lastWithin)
		})
	}
}

func TestQuorumGrantsAFreeLockUntilTheDeadline(t *testing.T) {
	for name, successor := range map[string]bool{"only caller": false, "the next caller has left": true} {
		inBubble(t, name, func(t *testing.T) {
			w := newWorld(t, 3)
			h, err := quorumLock(w.process(referenceTrip)).Lock(t.Context())
			require.NoError(t, err)
			l := quorumLock(w.process(referenceTrip))
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			var others sync.WaitGroup
			defer others.Wait()
			others.Go(func() {
				time.Sleep(4*time.Second - 30*time.Millisecond)
				assert.NoError(t, h.Unlock(t.Context()))
			})
			if successor {
				others.Go(func() {
					time.Sleep(time.Millisecond)
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					_, err := l.Lock(ctx)
					assert.ErrorIs(t, err, context.DeadlineExceeded)
				})
			}
			require.NoError(t, l.Do(ctx, func(context.Context) error { return nil }))
		})
	}
}

// Each client that passes a lock among its owners delays the multi lock.
func TestMultiLockIsServedBesideOwnersOnASlowLink(t *testing.T) {
	const clients, workers, calls = 8, 4, 5 // workers are of each client, for each member
	const roundTrip, work = 10 * time.Millisecond, 2 * time.Millisecond
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		names := []string{"a", "b", "c"}
		var crowd []*holdfast.Client
		for range clients {
			crowd = append(crowd, s.Client(s.Dial(0, roundTrip)))
		}
		hold := func(context.Context) error { time.Sleep(work); return nil }
		defer inLoops(s, clients*len(names)*workers, func(ctx context.Context, i int) {
			if err := crowd[i%clients].Lock(names[i/clients%len(names)]).Do(holdfast.WithOwner(ctx), hold); ctx.Err() == nil {
				assert.NoError(s, err)
			}
		})()
		time.Sleep(2 * time.Second)
		c := s.Client(s.Dial(0, roundTrip))
		for range calls {
			began := time.Now()
			require.NoError(s, c.MultiLock(c.Lock("a"), c.Lock("b"), c.Lock("c")).Do(s.Ctx, hold, holdfast.Wait(time.Minute)))
			s.Logf("served after %v", time.Since(began).Round(100*time.Millisecond))
		}
	})
}
