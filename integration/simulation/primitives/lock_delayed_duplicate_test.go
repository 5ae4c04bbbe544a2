package primitives

import (
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// stage is the setting for a delayed duplicate: one owner's lock and a second client.
type stage struct {
	t      scene
	ctx    context.Context // the owner's
	l      *rlock.Lock     // through the proxy
	other  *rlock.Lock     // another client's
	holds  []*holdfast.Hold
	theirs *holdfast.Hold
	handle string
	c      *holdfast.Client
}

func (s *stage) lock() {
	s.t.Helper()
	var opts []rlock.Option
	if len(s.holds) > 0 {
		opts = append(opts, holdfast.Lease(time.Hour)) // or a re-entry stays local
	}
	h, err := s.l.TryLock(s.ctx, opts...)
	require.NoError(s.t, err)
	s.holds = append(s.holds, h)
}

func (s *stage) unlock() {
	s.t.Helper()
	last := len(s.holds) - 1
	require.NoError(s.t, s.holds[last].Unlock(s.ctx))
	s.holds = s.holds[:last]
}

func (s *stage) force() {
	s.t.Helper()
	opened, err := s.l.ForceUnlock(s.ctx)
	require.NoError(s.t, err)
	require.True(s.t, opened)
	s.holds, s.theirs = nil, nil
}

func (s *stage) extend() {
	s.t.Helper()
	require.NoError(s.t, s.holds[0].Extend(s.ctx, time.Hour))
}

func (s *stage) detach() {
	s.t.Helper()
	var err error
	s.handle, err = s.holds[0].Detach()
	require.NoError(s.t, err)
	s.holds = nil
}

func (s *stage) resume() {
	s.t.Helper()
	h, err := s.c.Resume(s.ctx, s.handle)
	require.NoError(s.t, err)
	s.holds = append(s.holds, h)
}

func (s *stage) othersLock() {
	s.t.Helper()
	var err error
	s.theirs, err = s.other.TryLock(s.ctx, holdfast.Lease(time.Hour)) // forces a round trip, because it may have been force-unlocked
	require.NoError(s.t, err)
}

func (s *stage) othersUnlock() {
	s.t.Helper()
	require.NoError(s.t, s.theirs.Unlock(s.ctx))
	s.theirs = nil
}

func newStage(s scene) (*faultproxy.Proxy, *stage) {
	p, c := s.via(longLease)
	return p, &stage{t: s, ctx: holdfast.WithOwner(s.Ctx), c: c, l: c.Lock("n"), other: s.Connect(longLease).Lock("n")}
}

// A command is delayed, retried, and its first copy arrives after any later step. It changes no existing hold. A
// delayed acquire may take a free lock until its deadline; its client can take that over immediately.
func TestDelayedDuplicatesChangeNoHold(t *testing.T) {
	t.Parallel()
	type steps = []func(*stage)
	lock, unlock, force := (*stage).lock, (*stage).unlock, (*stage).force
	taken, freed := (*stage).othersLock, (*stage).othersUnlock
	later := map[string]steps{ // after a step that leaves the lock free
		"nothing": nil, "lock": {lock}, "lock twice": {lock, lock},
		"somebody else": {taken}, "somebody else, then lock": {taken, freed, lock},
		"lock, detach": {lock, (*stage).detach}, "lock, unlock": {lock, unlock},
	}
	for what, c := range map[string]struct {
		file   string
		before steps
		late   func(*stage)
		after  map[string]steps
	}{
		"acquire": {"acquire.lua", nil, lock, map[string]steps{
			"nothing": nil, "enter": {lock}, "unlock": {unlock}, "unlock, lock": {unlock, lock},
			"enter, leave": {lock, unlock}, "unlock, somebody else": {unlock, taken}, "force": {force},
			"force, somebody else": {force, taken}, "detach": {(*stage).detach}, "extend": {(*stage).extend},
			"detach, resume": {(*stage).detach, (*stage).resume},
		}},
		"extend": {"update.lua", steps{lock}, (*stage).extend, map[string]steps{
			"nothing": nil, "unlock": {unlock}, "unlock, lock": {unlock, lock}, "enter": {lock},
			"unlock, somebody else": {unlock, taken}, "force, lock": {force, lock}, "detach": {(*stage).detach},
		}},
		"enter": {"update.lua", steps{lock}, lock, map[string]steps{
			"nothing": nil, "leave": {unlock}, "unlock": {unlock, unlock}, "unlock, lock": {unlock, unlock, lock},
			"enter": {lock}, "force, somebody else": {force, taken}, "force, lock": {force, lock},
			"unlock, somebody else": {unlock, unlock, taken}, "leave, detach": {unlock, (*stage).detach},
		}},
		"release": {"release.lua", steps{lock}, unlock, later},
		"leave": {"update.lua", steps{lock, lock}, unlock, map[string]steps{
			"nothing": nil, "enter": {lock}, "unlock": {unlock}, "unlock, lock": {unlock, lock},
			"unlock, lock twice": {unlock, lock, lock}, "enter twice": {lock, lock}, "force, lock": {force, lock},
			"force, lock twice": {force, lock, lock}, "unlock, somebody else": {unlock, taken},
		}},
		"force":           {"force.lua", steps{lock}, force, later},
		"force of theirs": {"force.lua", steps{taken}, force, later},
		"detach":          {"transfer.lua", steps{lock}, (*stage).detach, map[string]steps{"nothing": nil, "resume": {(*stage).resume}, "resume, unlock": {(*stage).resume, unlock}, "resume, unlock, lock": {(*stage).resume, unlock, lock}, "resume, detach": {(*stage).resume, (*stage).detach}}},
		"resume":          {"transfer.lua", steps{lock, (*stage).detach}, (*stage).resume, map[string]steps{"nothing": nil, "unlock": {unlock}, "unlock, lock": {unlock, lock}, "enter": {lock}, "detach": {(*stage).detach}, "force, lock": {force, lock}, "unlock, somebody else": {unlock, taken}}},
	} {
		for after, steps := range c.after {
			t.Run(what+"/"+after, func(t *testing.T) {
				play(t, func(s scene) {
					p, stage := newStage(s)
					for _, step := range c.before {
						step(stage)
					}
					arrives := make(chan struct{})
					p.Add(faultproxy.Rule{Match: s.sending(c.file), Times: 1, Do: faultproxy.HoldRequest(arrives)})
					c.late(stage)
					time.Sleep(retryReadTimeout + bubble.Moment) // a command in the background is retried too
					for _, step := range steps {
						step(stage)
					}
					time.Sleep(bubble.Moment)
					state, ends := s.holders("n"), bubble.Val(s, s.Admin.PExpireTime(s.Ctx, "n"))
					s.deliver(arrives)
					if len(state) == 0 && c.file == "acquire.lua" {
						stage.lock()
						stage.unlock()
					}
					if c.file == "update.lua" { // it may write an older count for the same holder
						require.ElementsMatch(s, slices.Collect(maps.Keys(state)), slices.Collect(maps.Keys(s.holders("n"))))
						require.GreaterOrEqual(s, bubble.Val(s, s.Admin.PExpireTime(s.Ctx, "n")), ends-time.Millisecond) // this server rounds
					} else {
						require.Equal(s, state, s.holders("n"))
						require.Equal(s, ends, bubble.Val(s, s.Admin.PExpireTime(s.Ctx, "n")))
					}
					for range stage.holds {
						require.NoError(s, stage.holds[len(stage.holds)-1].Context().Err())
						stage.unlock()
					}
					if stage.theirs != nil {
						stage.othersUnlock()
					}
				})
			})
		}
	}
}

// If the first copy of a command has let another client acquire the lock, the retry doesn't affect that client.
func TestRetryLeavesTheNextHolderAlone(t *testing.T) {
	type release struct {
		file string
		call func(*stage)
	}
	playEach(t, 1, map[string]release{"release": {"release.lua", (*stage).unlock}, "force": {"force.lua", (*stage).force}}, func(s scene, c release) {
		p, stage := newStage(s)
		stage.lock()
		next := s.blocked(func() (*holdfast.Hold, error) { return stage.other.Lock(s.Ctx) })
		p.Add(faultproxy.Rule{Match: s.sending(c.file), Times: 1, Do: faultproxy.DropReply})
		again := p.Add(faultproxy.Rule{Match: s.sending(c.file)})
		c.call(stage)
		require.Equal(s, 1, again.Hits())
		require.Len(s, next, 1, "the other client has acquired the lock")
		h := s.must(s.soon(next))
		require.Equal(s, map[string]string{h.Owner(): "1"}, s.holders("n"))
		s.unlock(h)
	})
}

// The delayed command of a call that timed out is harmless: it neither leaves an orphaned hold nor ends a later
// one.
func TestDelayedCommandOfATimedOutCallIsHarmless(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		file string
		call func(s *stage) error
	}{
		"acquire": {"acquire.lua", func(s *stage) error {
			_, err := s.l.TryLock(s.ctx)
			return err
		}},
		"release": {"release.lua", func(s *stage) error {
			s.lock()
			return s.holds[0].Unlock(s.ctx)
		}},
		"detach": {"transfer.lua", func(s *stage) error {
			s.lock()
			_, err := s.holds[0].Detach()
			return err
		}},
		"resume": {"transfer.lua", func(s *stage) error {
			h, err := s.other.TryLock(s.ctx)
			require.NoError(s.t, err)
			s.handle, err = h.Detach()
			require.NoError(s.t, err)
			_, err = s.c.Resume(s.ctx, s.handle)
			return err
		}},
	} {
		t.Run(what, func(t *testing.T) {
			play(t, func(s scene) {
				p, stage := newStage(s)
				arrives := make(chan struct{})
				p.Add(faultproxy.Rule{Match: s.sending(c.file), Times: 1, Do: faultproxy.HoldRequest(arrives)})
				lost := anyScript
				if what == "release" || what == "detach" { // its own acquire is not delayed
					lost = s.sending(c.file)
				}
				rest := p.Add(faultproxy.Rule{Match: lost, Do: faultproxy.DropRequest})
				require.ErrorIs(s, c.call(stage), holdfast.ErrUnavailable)
				rest.Remove()

				if what == "resume" { // the handle stays valid
					s.unlock(s.must(stage.c.Resume(stage.ctx, stage.handle, holdfast.Lease(time.Hour))))
				}
				h := s.must(stage.l.TryLock(stage.ctx, holdfast.Wait(commandTimeout)))
				require.Equal(s, map[string]string{h.Owner(): "1"}, s.holders("n"))
				s.deliver(arrives)
				require.Equal(s, map[string]string{h.Owner(): "1"}, s.holders("n"))
				s.unlock(h)
				require.Empty(s, s.keys(""))
			})
		})
	}
}

// A ForceUnlock that timed out releases nothing later, not even the holder that it saw.
func TestDelayedForceUnlockReleasesNothing(t *testing.T) {
	playEach(t, 1, lockers, func(s scene, kind func(*holdfast.Client) holdfast.Locker) {
		h := s.must(kind(s.Connect()).Lock(s.Ctx))
		p, c := s.via()
		arrives := make(chan struct{})
		for _, file := range []string{"force.lua", "force_fair.lua"} {
			p.Add(faultproxy.Rule{Match: s.sending(file), Do: faultproxy.HoldRequest(arrives)})
		}
		require.ErrorIs(s, bubble.ErrOf(kind(c).ForceUnlock(s.Ctx)), holdfast.ErrUncertain)
		time.Sleep(bubble.Moment)
		s.deliver(arrives)
		s.unlock(h)
	})
}

// Lock and unlock pairs stay correct when one reply in ten is lost.
func TestPairsOverALossyLink(t *testing.T) {
	play(t, func(s scene) {
		const clients, workers, pairs, names = 2, 4, 10, 3
		var inside [names]atomic.Int32
		var wg sync.WaitGroup
		for seed := range clients {
			p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = 100 * time.Millisecond })
			c := s.Client(rdb, longLease)
			p.Add(faultproxy.Rule{Match: faultproxy.All(anyScript, faultproxy.Prob(0.1, uint64(seed))), Times: math.MaxInt, Do: faultproxy.DropReply})
			for w := range workers {
				wg.Go(func() {
					for i := range pairs {
						n := (w + i) % names
						h, err := c.Lock(strconv.Itoa(n)).Lock(s.Ctx)
						if !assert.NoError(s, err) {
							return
						}
						assert.EqualValues(s, 1, inside[n].Add(1), "holders of %d", n)
						assert.Equal(s, map[string]string{h.Owner(): "1"}, s.Admin.HGetAll(s.Ctx, h.Name()).Val())
						inside[n].Add(-1)
						assert.NoError(s, h.Unlock(s.Ctx))
					}
				})
			}
		}
		wg.Wait()
		time.Sleep(commandTimeout)
		require.Empty(s, s.keys(""))
	})
}
