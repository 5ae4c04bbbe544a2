package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/rlock"
)

// region is three independent servers in fake time.
type region struct {
	t       *testing.T
	servers []*server.Server
	pods    []*pod
}

// pod is a process with one client for each server.
type pod struct {
	links   []*link.Link
	rdbs    []*redis.Client
	clients []*holdfast.Client
}

func inRegion(t *testing.T, test func(t *testing.T, r *region)) {
	synctest.Test(t, func(t *testing.T) {
		r := &region{t: t}
		defer r.close()
		for range 3 {
			s, err := server.New()
			require.NoError(t, err)
			r.servers = append(r.servers, s)
		}
		test(t, r)
	})
}

func (r *region) close() {
	for _, p := range r.pods {
		for i, c := range p.clients {
			assert.NoError(r.t, errors.Join(c.Close(), p.rdbs[i].Close()))
		}
	}
	for _, s := range r.servers {
		s.Close()
	}
	time.Sleep(time.Minute) // lets the background goroutines of go-redis exit
}

// pod starts a process with the given reply delay for each server. Its connections are already open, and the
// servers have the scripts to acquire, update and release.
func (r *region) pod(delays ...time.Duration) *pod {
	p := &pod{}
	r.pods = append(r.pods, p)
	for i, s := range r.servers {
		l := link.New(rand.New(rand.NewPCG(uint64(len(r.pods)), uint64(i))), s.Serve, func([]byte) link.Fate { return link.Fate{Late: delays[i] / 2} })
		l.AnswersLate = delays[i] / 2
		rdb := redis.NewClient(&redis.Options{
			Addr:   fmt.Sprint("127.0.0.1:", 7000+i), // only tells the servers apart: the link is in memory
			Dialer: l.Dial, PoolSize: 1000, ContextTimeoutEnabled: true, Protocol: 2, DisableIdentity: true,
			MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		})
		c, err := holdfast.New(rdb)
		require.NoError(r.t, err)
		p.links, p.rdbs, p.clients = append(p.links, l), append(p.rdbs, rdb), append(p.clients, c)
		h, err := c.Lock("warm-up").Lock(r.t.Context(), holdfast.Wait(time.Minute))
		require.NoError(r.t, err)
		require.NoError(r.t, h.Extend(r.t.Context(), time.Minute))
		require.NoError(r.t, h.Unlock(r.t.Context()))
	}
	return p
}

// kill makes server i unreachable for all pods.
func (r *region) kill(i int) {
	for _, p := range r.pods {
		p.links[i].Refuse(true)
		p.links[i].Cut(false)
	}
}

// ttl is the remaining life of a key on server i, or 0.
func (r *region) ttl(i int, name string) time.Duration {
	return max(r.pods[0].rdbs[i].PTTL(r.t.Context(), name).Val(), 0)
}

func (p *pod) quorum(name string) *rlock.QuorumLock {
	return rlock.Quorum(p.clients[0].Lock(name), p.clients[1].Lock(name), p.clients[2].Lock(name))
}

const (
	nearby  = 2 * time.Millisecond
	distant = 40 * time.Millisecond
)

func TestQuorumServesAllWithOneServerDown(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		pods := []*pod{r.pod(0, nearby, 0), r.pod(nearby, 0, 0), r.pod(0, nearby, 0)}
		r.kill(2)
		var served, inside atomic.Int32
		var all sync.WaitGroup
		for range 30 {
			for _, p := range pods {
				all.Go(func() {
					if p.quorum("q").Do(t.Context(), func(context.Context) error {
						assert.EqualValues(t, 1, inside.Add(1))
						time.Sleep(5 * time.Millisecond)
						inside.Add(-1)
						return nil
					}, holdfast.Wait(2*time.Second)) == nil {
						served.Add(1)
					}
				})
			}
			time.Sleep(100 * time.Millisecond)
		}
		all.Wait()
		require.EqualValues(t, 90, served.Load())
	})
}

func TestQuorumRunsAJobOnceAfterASplitVote(t *testing.T) {
	for name, c := range map[string]struct {
		down  bool
		owner string
	}{"all up": {}, "one down": {down: true}, "one owner ID for all pods": {owner: "job"}} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) {
				pods := []*pod{r.pod(0, distant, distant), r.pod(distant, 0, distant), r.pod(distant, distant, 0)}
				if c.down {
					r.kill(2)
				}
				ctx := t.Context()
				if c.owner != "" {
					ctx = holdfast.WithOwnerID(ctx, c.owner)
				}
				for tick := range 50 {
					var runs atomic.Int32
					var all sync.WaitGroup
					for _, p := range pods {
						all.Go(func() {
							err := p.quorum(fmt.Sprint("job", tick)).Do(ctx, func(context.Context) error {
								runs.Add(1)
								return nil
							}, holdfast.Wait(0), holdfast.AtLeast(10*time.Minute))
							if err != nil {
								assert.ErrorIs(t, err, holdfast.ErrNotAcquired)
							}
						})
					}
					all.Wait()
					require.EqualValues(t, 1, runs.Load(), "tick %d", tick)
				}
			})
		})
	}
}

// Keys of two different holders look like a split vote. They expire after the retries have to stop.
func TestQuorumRetriesAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		holders         [2]string
		atLeast, within time.Duration
	}{
		"half of the minimum time": {[2]string{"a:x:1", "b:y:1"}, 200 * time.Millisecond, 100 * time.Millisecond},
		"a holder that is done":    {[2]string{"done.a:x:1", "b:y:1"}, time.Hour, 9 * time.Millisecond},
		"a holder with a majority": {[2]string{"a:x:1", "b:x:7"}, time.Hour, 9 * time.Millisecond},
		"holders that stay":        {[2]string{"a:x:1", "b:y:1"}, time.Hour, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) {
				p := r.pod(0, 0, 0)
				for i, holder := range c.holders {
					require.NoError(t, p.rdbs[i].HSet(t.Context(), "q", holder, 1).Err())
					require.NoError(t, p.rdbs[i].PExpire(t.Context(), "q", c.within+20*time.Millisecond).Err())
				}
				start := time.Now()
				_, err := p.quorum("q").TryLock(t.Context(), holdfast.AtLeast(c.atLeast))
				require.ErrorIs(t, err, holdfast.ErrNotAcquired)
				require.Less(t, time.Since(start), c.within+10*time.Millisecond)
			})
		})
	}
}

// A leftover key on one server doesn't make the name taken. The third server decides.
func TestQuorumWithALeftoverKey(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		// Unlock needs the slow server, and may have to wait for an update in flight and for a new connection.
		// All of that must fit into the member timeout of 500 ms.
		p := r.pod(0, 0, 100*time.Millisecond)
		require.NoError(t, p.rdbs[0].HSet(t.Context(), "q", "a:x:1", 1).Err())
		h, err := p.quorum("q").TryLock(t.Context())
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))

		r.kill(2)
		for _, wait := range []time.Duration{0, 5 * time.Second} {
			_, err = p.quorum("q").TryLock(t.Context(), holdfast.Wait(wait))
			require.ErrorIs(t, err, holdfast.ErrUnavailable)
			require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
		}
	})
}

func TestQuorumAcquiresASlowMember(t *testing.T) {
	for _, delay := range []time.Duration{distant, 200 * time.Millisecond} {
		inRegion(t, func(t *testing.T, r *region) {
			p := r.pod(0, 0, delay)
			start := time.Now()
			outer, err := p.quorum("q").Lock(t.Context())
			require.NoError(t, err)
			require.Less(t, time.Since(start), distant/2, "the caller doesn't wait for it")
			early, err := p.quorum("q").TryLock(outer.Context()) // before the late grant
			require.NoError(t, err)
			_, ok := holdfast.OwnerID(outer.Context())
			require.True(t, ok)
			time.Sleep(4 * time.Second)
			r.kill(0)
			time.Sleep(2 * time.Minute)
			require.NoError(t, context.Cause(outer.Context()))
			require.NoError(t, context.Cause(early.Context()))
			again, err := p.quorum("q").TryLock(early.Context())
			require.NoError(t, err)
			_, err = p.quorum("q").TryLock(t.Context())
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
			require.NoError(t, again.Unlock(t.Context()))

			r.kill(2)
			select {
			case <-outer.Context().Done():
			case <-time.After(time.Minute):
			}
			require.ErrorIs(t, context.Cause(outer.Context()), holdfast.ErrLost)
		})
	}
}

func TestQuorumLateGrant(t *testing.T) {
	const delay = 400 * time.Millisecond
	for name, test := range map[string]func(t *testing.T, r *region, p *pod){
		"is released after Unlock": func(t *testing.T, r *region, p *pod) {
			h, err := p.quorum("q").Lock(t.Context(), holdfast.AtLeast(time.Hour))
			require.NoError(t, err)
			require.NoError(t, h.Unlock(t.Context()))
			time.Sleep(3 * delay)
			require.Zero(t, r.ttl(2, "q"))
		},
		"is released after the majority was lost": func(t *testing.T, r *region, p *pod) {
			h, err := p.quorum("q").Lock(t.Context())
			require.NoError(t, err)
			_, err = p.clients[0].Lock("q").ForceUnlock(t.Context())
			require.NoError(t, err)
			time.Sleep(3 * delay)
			require.Zero(t, r.ttl(2, "q"))
			require.Zero(t, h.ExpiresAt())
			require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
		},
		"joins after the caller's context has ended": func(t *testing.T, r *region, p *pod) {
			ctx, cancel := context.WithCancel(t.Context())
			h, err := p.quorum("q").Lock(ctx)
			cancel()
			require.NoError(t, err)
			time.Sleep(3 * delay)
			require.Positive(t, r.ttl(2, "q"))
			require.NoError(t, h.Unlock(t.Context()))
			require.Zero(t, r.ttl(2, "q"))
		},
		"gets the extended lease": func(t *testing.T, r *region, p *pod) {
			h, err := p.quorum("q").Lock(t.Context(), holdfast.Lease(5*time.Second))
			require.NoError(t, err)
			require.NoError(t, h.Extend(t.Context(), time.Minute))
			time.Sleep(delay + delay/4) // while the late member is extended
			require.NoError(t, h.Extend(t.Context(), time.Hour))
			end := h.ExpiresAt()
			time.Sleep(3 * delay)
			_, err = p.clients[0].Lock("q").ForceUnlock(t.Context())
			require.NoError(t, err)
			require.WithinDuration(t, end, h.ExpiresAt(), delay)
		},
		"is re-entered from an older context": func(t *testing.T, _ *region, p *pod) {
			h, err := p.quorum("q").Lock(t.Context())
			require.NoError(t, err)
			older := holdfast.WithInnerOwner(h.Context())
			time.Sleep(3 * delay)
			_, err = p.clients[2].Lock("q").TryLock(older)
			require.NoError(t, err)
		},
		"gets the minimum time": func(t *testing.T, r *region, p *pod) {
			h, err := p.quorum("q").Lock(t.Context())
			require.NoError(t, err)
			require.NoError(t, h.AtLeast(time.Hour))
			time.Sleep(3 * delay)
			require.NoError(t, h.Unlock(t.Context()))
			require.InDelta(t, r.ttl(0, "q"), r.ttl(2, "q"), float64(2*delay))
		},
		"ends with a fixed lease": func(t *testing.T, r *region, p *pod) {
			p.links[2].Refuse(true)
			p.links[2].Cut(false)
			h, err := p.quorum("q").Lock(t.Context(), holdfast.Lease(10*time.Second))
			require.NoError(t, err)
			end := h.ExpiresAt()
			time.Sleep(1500 * time.Millisecond)
			p.links[2].Refuse(false)
			time.Sleep(3 * time.Second)
			require.Greater(t, r.ttl(2, "q"), time.Until(end)+time.Second)
			require.WithinDuration(t, end, h.ExpiresAt(), 10*time.Millisecond)
			time.Sleep(time.Until(end) + delay)
			require.Zero(t, r.ttl(2, "q"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) { test(t, r, r.pod(0, 0, delay)) })
		})
	}
}

// A call of the multi lock cleans up its expired holds. That must not free a member within the safety margin.
func TestExpiredMultiLockKeepsItsMargin(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		const lease, margin = 100 * time.Second, time.Second
		c := r.pod(distant, 0, 0).clients[0]
		multi := c.MultiLock(c.Lock("a"), c.Lock("b"))
		h, err := multi.Lock(t.Context(), holdfast.Lease(lease))
		require.NoError(t, err)
		last, _ := rlock.FromContext(h.Context())
		require.NoError(t, last.Extend(t.Context(), time.Hour))
		<-h.Context().Done()
		expired := time.Now()
		_, err = multi.TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		_, err = c.Lock("b").TryLock(t.Context(), holdfast.Wait(2*margin))
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(expired), margin)
	})
}

func TestSeveralLocksReturnWhenTheContextEnds(t *testing.T) {
	for name, lock := range map[string]func(p *pod) rlock.Locker{
		"quorum": func(p *pod) rlock.Locker { return p.quorum("q") },
		"multi": func(p *pod) rlock.Locker {
			return p.clients[0].MultiLock(p.clients[0].Lock("q"), p.clients[1].Lock("q"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) {
				p := r.pod(0, 0, 0)
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				defer cancel()
				deadline, _ := ctx.Deadline()
				err := lock(p).Do(ctx, func(ctx context.Context) error {
					for _, l := range p.links {
						l.Silence()
					}
					<-ctx.Done()
					return nil
				})
				assert.NoError(t, err)
				assert.Less(t, time.Since(deadline), 250*time.Millisecond)
				for _, l := range p.links {
					l.Speak(time.Millisecond)
				}
				time.Sleep(5 * time.Second)
				for i := range r.servers {
					require.Zero(t, r.ttl(i, "q"), "the release continues in the background")
				}
			})
		})
	}
}

// Unlocking a nested hold cleans up the expired one around it, whose holder may still be working.
func TestExpiredQuorumKeepsItsMarginWhenANestedHoldIsUnlocked(t *testing.T) {
	inRegion(t, func(t *testing.T, r *region) {
		const lease, margin = 100 * time.Second, time.Second
		quorum, other := r.pod(0, 0, 0).quorum("q"), r.pod(0, 0, 0).quorum("q")
		outer, err := quorum.Lock(t.Context(), holdfast.Lease(lease))
		require.NoError(t, err)
		inner, err := quorum.Lock(outer.Context())
		require.NoError(t, err)
		<-outer.Context().Done()
		expired := time.Now()
		time.Sleep(10 * time.Millisecond) // all members have expired
		require.NoError(t, inner.Unlock(t.Context()))
		_, err = other.Lock(t.Context())
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(expired), margin-10*time.Millisecond)
	})
}

// The context of a quorum derives from three holds, so there are 3^40 paths from the last quorum to the first.
func TestMultiLockOfManyQuorums(t *testing.T) {
	for name, slow := range map[string]time.Duration{"all members on time": 0, "late members": 400 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			inRegion(t, func(t *testing.T, r *region) {
				p := r.pod(0, 0, slow)
				var quorums []rlock.Locker
				for i := range 40 {
					quorums = append(quorums, p.quorum(fmt.Sprint("q", i)))
				}
				multi := p.clients[0].MultiLock(quorums...)
				outer, err := multi.Lock(t.Context())
				require.NoError(t, err)
				_, err = multi.TryLock(outer.Context())
				require.NoError(t, err)
				require.NoError(t, multi.Unlock(outer.Context()))
				require.ErrorIs(t, p.quorum("other").Unlock(outer.Context()), holdfast.ErrNotHeld)
				require.NoError(t, multi.Unlock(outer.Context()))
				require.Zero(t, r.ttl(0, "q0"))
			})
		})
	}
}
