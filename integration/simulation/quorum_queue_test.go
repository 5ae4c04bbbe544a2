package simulation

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
	"github.com/holdfast-go/holdfast/rlock"
)

// keepBusy has goroutines take a lock in a loop, each time for a millisecond. It returns the number of holds so
// far, and a function that stops them.
func keepBusy(t *testing.T, goroutines int, lock func() rlock.Locker) (holds *atomic.Int32, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	holds = new(atomic.Int32)
	var inside atomic.Int32
	var all sync.WaitGroup
	for range goroutines {
		all.Go(func() {
			for {
				h, err := lock().Lock(ctx)
				if err != nil {
					assert.ErrorIs(t, err, context.Canceled)
					return
				}
				assert.EqualValues(t, 1, inside.Add(1))
				time.Sleep(time.Millisecond)
				holds.Add(1)
				inside.Add(-1)
				if err := h.Unlock(t.Context()); err != nil { // a server may have failed under it
					assert.ErrorIs(t, err, holdfast.ErrUncertain)
				}
			}
		})
	}
	return holds, func() {
		cancel()
		all.Wait()
	}
}

func TestQuorumServesLocalCallersInOrder(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		const callers = 100
		p := r.pod(nearby, nearby, nearby)
		first, err := r.pod(0, 0, 0).quorum("q").Lock(t.Context())
		require.NoError(t, err)
		var next atomic.Int32
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				assert.NoError(t, p.quorum("q").Do(t.Context(), func(context.Context) error {
					assert.EqualValues(t, i+1, next.Add(1))
					return nil
				}))
			})
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		require.NoError(t, first.Unlock(t.Context()))
		start := time.Now()
		all.Wait()
		require.Less(t, time.Since(start), callers*4*nearby)
	})
}

func TestDistantProcessGetsABusyComposite(t *testing.T) {
	for name, lock := range map[string]func(p *pod) rlock.Locker{
		"quorum": func(p *pod) rlock.Locker { return p.quorum("q") },
		"multi": func(p *pod) rlock.Locker {
			return p.clients[0].MultiLock(p.clients[0].Lock("a"), p.clients[0].Lock("b"))
		},
	} {
		for _, goroutines := range []int{1, 8} {
			for _, distance := range []time.Duration{nearby, 5 * time.Millisecond, 20 * time.Millisecond} {
				t.Run(fmt.Sprint(name, "/", goroutines, "/", distance), func(t *testing.T) {
					inRegion(t, func(t *testing.T, r *region) {
						const near = time.Millisecond
						busy, far := r.pod(near, near, near), r.pod(distance, distance, distance)
						_, stop := keepBusy(t, goroutines, func() rlock.Locker { return lock(busy) })
						defer stop()
						for range 5 {
							time.Sleep(100 * time.Millisecond)
							ctx, cancel := context.WithTimeout(t.Context(), time.Second)
							assert.NoError(t, lock(far).Do(ctx, func(context.Context) error { return nil }))
							cancel()
						}
					})
				})
			}
		}
	}
}

// Waiters prefer the first server as their gate.
func TestQuorumKeepsServingWithoutItsGate(t *testing.T) {
	for name, fault := range map[string]func(t *testing.T, r *region){
		"server down": func(_ *testing.T, r *region) { r.kill(0) },
		"server unresponsive": func(_ *testing.T, r *region) {
			for _, p := range r.pods {
				p.links[0].Silence()
			}
		},
		"leftover key": func(t *testing.T, r *region) {
			require.NoError(t, r.pods[0].rdbs[0].HSet(t.Context(), "q", "dead:x:1", 1).Err())
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) {
				var counts []*atomic.Int32
				for _, p := range []*pod{r.pod(nearby, nearby, nearby), r.pod(nearby, nearby, nearby)} {
					holds, stop := keepBusy(t, 8, func() rlock.Locker { return p.quorum("q") })
					defer stop()
					counts = append(counts, holds)
				}
				time.Sleep(100 * time.Millisecond)
				fault(t, r)
				time.Sleep(time.Second)
				for _, holds := range counts {
					holds.Store(0)
				}
				time.Sleep(time.Second)
				t.Log(counts[0].Load(), counts[1].Load())
				require.Greater(t, counts[0].Load()+counts[1].Load(), int32(80), "of 140 with three round trips each")
			})
		})
	}
}

// queueBehind starts a caller that waits for the quorum, and returns a function that waits until it has been served.
func queueBehind(t *testing.T, ctx context.Context, l rlock.Locker) (wait func()) {
	var caller sync.WaitGroup
	caller.Go(func() {
		assert.NoError(t, l.Do(ctx, func(context.Context) error { return nil }, holdfast.Wait(time.Minute)))
	})
	time.Sleep(time.Second)
	return caller.Wait
}

func TestQuorumQueueBlocksNoReentry(t *testing.T) {
	for name, test := range map[string]func(t *testing.T, p *pod){
		"by context": func(t *testing.T, p *pod) {
			h, err := p.quorum("q").Lock(t.Context())
			require.NoError(t, err)
			defer queueBehind(t, t.Context(), p.quorum("q"))()
			queueBehind(t, h.Context(), p.quorum("q"))()
			require.NoError(t, h.Unlock(t.Context()))
		},
		"by an owner that acquires the members while it is queued": func(t *testing.T, p *pod) {
			ctx, other := holdfast.WithOwner(t.Context()), holdfast.WithOwner(t.Context())
			members := p.clients[0].MultiLock(p.clients[1].Lock("q"), p.clients[2].Lock("q"))
			_, err := members.Lock(other)
			require.NoError(t, err)
			defer queueBehind(t, t.Context(), p.quorum("q"))()
			served := queueBehind(t, ctx, p.quorum("q"))
			var sibling sync.WaitGroup
			for _, c := range p.clients[1:] { // the members' own queues put these before the quorum's next round
				sibling.Go(func() {
					_, err := c.Lock("q").Lock(ctx)
					assert.NoError(t, err)
				})
			}
			time.Sleep(time.Second)
			require.NoError(t, members.Unlock(other))
			sibling.Wait()
			served()
			require.NoError(t, members.Unlock(ctx))
		},
		"after a hold that expires without Unlock": func(t *testing.T, p *pod) {
			_, err := p.quorum("q").Lock(t.Context(), holdfast.Lease(2*time.Second))
			require.NoError(t, err)
			queueBehind(t, t.Context(), p.quorum("q"))()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) {
				p := r.pod(nearby, nearby, nearby)
				start := time.Now()
				test(t, p)
				require.Less(t, time.Since(start), 5*time.Second)
			})
		})
	}
}

func TestReadersOfAQuorumEnterTogether(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		const readers = 20
		p, writer := r.pod(nearby, nearby, nearby), r.pod(0, 0, 0)
		var reads, writes []rlock.Locker
		for i, c := range p.clients {
			reads, writes = append(reads, c.RWLock("q").Read()), append(writes, writer.clients[i].RWLock("q").Write())
		}
		h, err := rlock.Quorum(writes...).Lock(t.Context())
		require.NoError(t, err)
		var all, entered sync.WaitGroup
		entered.Add(readers)
		for range readers {
			all.Go(func() {
				assert.NoError(t, rlock.Quorum(reads...).Do(t.Context(), func(context.Context) error {
					entered.Done()
					entered.Wait()
					return nil
				}))
			})
		}
		time.Sleep(time.Second)
		require.NoError(t, h.Unlock(t.Context()))
		start := time.Now()
		entered.Wait()
		require.Less(t, time.Since(start), 15*nearby)
		all.Wait()
	})
}

// Callers whose Wait elapses in the queue get the error of the caller that has asked Redis.
func TestQueuedCallersLearnWhyAQuorumFailed(t *testing.T) {
	for name, want := range map[string]error{"busy": holdfast.ErrNotAcquired, "down": holdfast.ErrUnavailable} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) {
				p := r.pod(nearby, nearby, nearby)
				_, err := r.pod(0, 0, 0).quorum("q").Lock(t.Context())
				require.NoError(t, err)
				if name == "down" {
					r.kill(0)
					r.kill(1)
				}
				start := time.Now()
				var all sync.WaitGroup
				for range 20 {
					all.Go(func() {
						_, err := p.quorum("q").TryLock(t.Context(), holdfast.Wait(2*time.Second))
						assert.ErrorIs(t, err, want)
						assert.InDelta(t, 2.3, time.Since(start).Seconds(), 0.3)
					})
				}
				all.Wait()
			})
		})
	}
}

// A multi lock shows its first member an earlier deadline while it waits.
func TestMultiLockHoldHasTheCallersDeadline(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		c := r.pod(distant, 0, 0).clients[0]
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		h, err := c.MultiLock(c.Lock("a"), c.Lock("b")).Lock(ctx)
		require.NoError(t, err)
		want, _ := ctx.Deadline()
		got, _ := h.Context().Deadline()
		require.Equal(t, want, got)
		require.NoError(t, h.Unlock(ctx))
	})
}
