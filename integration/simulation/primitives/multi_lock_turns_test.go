package primitives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// keepBusy gives each name two callers of its own, which hold it for d, again and again. It returns a function that stops
// them, and returns their longest wait.
func (s scene) keepBusy(d time.Duration, names ...string) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(s.Ctx)
	var callers sync.WaitGroup
	longest := make([]time.Duration, 2*len(names))
	for i := range longest {
		l := s.Connect().Lock(names[i/2])
		callers.Go(func() {
			for ctx.Err() == nil {
				start := time.Now()
				assert.NoError(s, l.Do(s.Ctx, func(context.Context) error {
					longest[i] = max(longest[i], time.Since(start))
					time.Sleep(d)
					return nil
				}))
			}
		})
		time.Sleep(d / 3)
	}
	return func() (wait time.Duration) {
		cancel()
		callers.Wait()
		for _, d := range longest {
			wait = max(wait, d)
		}
		return wait
	}
}

func TestMultiGetsItsTurnAtMembersThatAreAlwaysBusy(t *testing.T) {
	playEach(t, 1, wrappers, func(s scene, wrap wrapper) {
		c := s.party()
		l := c.MultiLock(c.members(wrap, 2)...)
		defer s.keepBusy(200*time.Millisecond, "m-0", "m-1")()
		for range 10 {
			start := time.Now()
			require.NoError(s, l.Do(s.Ctx, nothing, holdfast.Wait(5*time.Second)))
			require.Less(s, time.Since(start), 2*time.Second)
			time.Sleep(130 * time.Millisecond)
		}
	})
}

// Even a round that isn't patient holds members for about ten round trips. On normal links those holds could add up to one
// patient wait, so the multi locks use fast links.
func TestMemberThatIsHeldForMinutesHardlyDelaysCallersOfTheOthers(t *testing.T) {
	play(t, func(s scene) {
		const hold = 200 * time.Millisecond
		s.lock(s.Connect().Lock("m-2"))
		stop := s.keepBusy(hold, "m-0", "m-1")
		var calls sync.WaitGroup
		for range 10 {
			c := s.Client(s.Dial(0, bubble.RoundTrip/4))
			calls.Go(func() {
				assert.ErrorIs(s, c.MultiLock(c.Lock("m-0"), c.Lock("m-1"), c.Lock("m-2")).Do(s.Ctx, nothing, holdfast.Wait(5*time.Second)), holdfast.ErrNotAcquired)
			})
		}
		calls.Wait()
		require.Less(s, stop(), hold*3/2)
	})
}

// entangle makes a multi lock of c hold m-0 in its third round, and wait for m-1, whose holder waits for m-0. It returns when
// that wait begins.
func (s scene) entangle(c, other *holdfast.Client, opts ...rlock.Option) (multi, nested <-chan bubble.Result) {
	last := s.lock(other.Lock("m-1"))
	multi = bubble.Async(func() (*holdfast.Hold, error) {
		return nil, c.MultiLock(c.Lock("m-0"), c.Lock("m-1")).Do(s.Ctx, nothing, opts...)
	})
	time.Sleep(brief) // its second round waits for m-1
	first := s.lock(other.Lock("m-0"))
	s.unlock(last)
	time.Sleep(settle) // its third round waits for m-0
	nested = bubble.Async(func() (*holdfast.Hold, error) { return nil, inside(nothing, c.Lock("m-1"), c.Lock("m-0"))(s.Ctx) })
	time.Sleep(3 * time.Second)
	s.unlock(first)
	return multi, nested
}

func TestMultiGivesWayToLocksNestedInAnotherOrder(t *testing.T) {
	type limit struct {
		opts []rlock.Option
		most time.Duration
	}
	playEach(t, 1, map[string]limit{
		"renewed": {nil, time.Second},
		"fixed":   {[]rlock.Option{holdfast.Lease(900 * time.Millisecond)}, 300 * time.Millisecond},
	}, func(s scene, l limit) {
		c, other := s.Connect(), s.Connect()
		for _, want := range []time.Duration{l.most, 0} { // the client remembers a futile wait
			multi, nested := s.entangle(c, other, l.opts...)
			start := time.Now()
			s.granted(nested)
			s.RequireElapsed(start, want, 15, "the nested call ended")
			s.granted(multi)
		}
	})
}

func TestMultiIsInNoDeadlockWithLocksNestedInAnotherOrder(t *testing.T) {
	play(t, func(s scene) {
		other := s.Connect()
		multi, nested := s.entangle(s.client("app", holdfast.WithDeadlockBreaking()), other)
		for start := time.Now(); time.Since(start) < 990*time.Millisecond; time.Sleep(10 * time.Millisecond) {
			for _, w := range must(other.Waits(s.Ctx)).Waits {
				require.NotEqual(s, "m-1", w.Name, "the wait of the multi lock is reported")
			}
		}
		s.granted(nested)
		s.granted(multi)
		require.Empty(s, s.logged("deadlock"))
	})
}

// They share no first member, and their batches reach Redis together.
func TestOneOfSeveralSimultaneousTriesSucceeds(t *testing.T) {
	playOn(t, 2, func(s scene) {
		// Each caller is near one server, so each gets one of the shared members.
		multi := func(own string, near int) holdfast.Locker {
			var members []holdfast.Locker
			for i, name := range []string{"x", "y"} {
				trip := 4 * bubble.RoundTrip
				if i == near {
					trip = bubble.RoundTrip
				}
				members = append(members, s.Client(s.Dial(i, trip)).Lock(name))
			}
			c := s.Connect()
			for i := range 15 { // smaller multi locks have no batches
				members = append(members, c.Lock(fmt.Sprint(own, i)))
			}
			return c.MultiLock(members...)
		}
		locks := []holdfast.Locker{multi("a", 0), multi("b", 1)}
		for _, l := range locks {
			require.NoError(s, l.Do(s.Ctx, nothing)) // opens the connections
		}
		try := func(l holdfast.Locker) <-chan bubble.Result {
			return bubble.Async(func() (*holdfast.Hold, error) { return l.TryLock(s.Ctx) })
		}
		first, second := try(locks[0]), try(locks[1])
		h := s.granted(first)
		require.ErrorIs(s, (<-second).Err, holdfast.ErrNotAcquired)
		s.unlock(h)
	})
}

// The first member of one call is a later member of the other, and their distances differ.
func TestOneOfTwoOverlappingTriesSucceeds(t *testing.T) {
	playEach(t, 1, map[int]int{3: 3, 16: 16}, func(s scene, size int) {
		near, far := s.Connect(), s.Client(s.Dial(0, 5*bubble.RoundTrip))
		for _, c := range [][2]*holdfast.Client{{near, far}, {far, near}} {
			all, rest := c[0].MultiLock(seats(c[0], size)...), c[1].MultiLock(seats(c[1], size)[1:]...)
			require.NoError(s, errors.Join(all.Do(s.Ctx, nothing), rest.Do(s.Ctx, nothing))) // opens the connections
			for lead := -8 * bubble.RoundTrip; lead <= 8*bubble.RoundTrip; lead += bubble.RoundTrip / 2 {
				try := func(l holdfast.Locker, after time.Duration) <-chan bubble.Result {
					return bubble.Async(func() (*holdfast.Hold, error) { time.Sleep(after); return l.TryLock(s.Ctx) })
				}
				first, second := try(all, -lead), try(rest, lead)
				a, b := <-first, <-second
				require.NotEqual(s, a.Err == nil, b.Err == nil, "with a lead of %v: %v, %v", lead, a.Err, b.Err)
				s.unlock(cmp.Or(a.Hold, b.Hold))
			}
		}
	})
}

func TestSmallTryLeavesTheMembersAfterABusyOneAlone(t *testing.T) {
	playEach(t, 2, map[int]int{3: 3, 16: 16}, func(s scene, size int) {
		proxy, rdb := s.DialVia(1, bubble.RoundTrip)
		c := s.party()
		members := append(seats(c.Client, size-1), s.Client(rdb).Lock("the last, whose server hangs"))
		proxy.Blackhole(true)
		require.NoError(s, members[0].Do(s.Ctx, nothing)) // opens the connection
		s.lock(s.Connect().Lock(members[1].Name()))
		before, start := c.scripts(), time.Now()
		require.ErrorIs(s, bubble.ErrOf(c.MultiLock(members...).TryLock(s.Ctx)), holdfast.ErrNotAcquired)
		s.RequireElapsed(start, 0, 3, "the call failed")
		require.Equal(s, 3, c.scripts()-before, "two members, and the release of the first")
	})
}

// Neither adds a round trip, so neither is a reason for batches.
func TestDuplicatesAndServersOfAQuorumLeaveATrySmall(t *testing.T) {
	playEach(t, 3, map[string]func(s scene, c *holdfast.Client) []holdfast.Locker{
		"a duplicate": func(_ scene, c *holdfast.Client) []holdfast.Locker { return append(seats(c, 16), seats(c, 1)...) },
		"a quorum": func(s scene, c *holdfast.Client) []holdfast.Locker {
			return append(seats(c, 15), contractKinds["Quorum"].lock(s.Process(bubble.RoundTrip), "the last"))
		},
	}, func(s scene, membersOf func(scene, *holdfast.Client) []holdfast.Locker) {
		c := s.party()
		members := membersOf(s, c.Client)
		require.NoError(s, members[0].Do(s.Ctx, nothing)) // opens the connection
		s.lock(s.Connect().Lock(members[1].Name()))
		before := c.scripts()
		require.ErrorIs(s, bubble.ErrOf(c.MultiLock(members...).TryLock(s.Ctx)), holdfast.ErrNotAcquired)
		require.Equal(s, 3, c.scripts()-before, "two members, and the release of the first")
	})
}

func TestErrorNamesTheBusyMember(t *testing.T) {
	playEach(t, 1, wrappers, func(s scene, wrap wrapper) {
		c := s.party()
		members, theirs := c.members(wrap, 4), s.lock(s.Connect().Lock("m-2"))
		for _, l := range []holdfast.Locker{c.MultiLock(members...), c.MultiLock(members[2]), c.MultiLock(members[0], c.MultiLock(members[1:]...))} {
			for _, wait := range []time.Duration{0, brief} {
				_, err := l.TryLock(s.Ctx, holdfast.Wait(wait))
				busy, ok := errors.AsType[*holdfast.NotAcquiredError](err)
				require.True(s, ok, err)
				require.Equal(s, [3]string{l.Name(), "m-2", theirs.Owner()}, [3]string{busy.Name, busy.Member, busy.Holder})
			}
		}
		_, err := members[2].TryLock(s.Ctx)
		busy, _ := errors.AsType[*holdfast.NotAcquiredError](err)
		require.Empty(s, busy.Member)
	})
}

// Members that were tried at once are nested as if they had been acquired one by one.
func TestMultiNestsItsMembersInOrder(t *testing.T) {
	type entered struct{}
	play(t, func(s scene) {
		c := s.Connect(holdfast.WithInstrumentation(holdfast.Instrumentation{Hold: func(about holdfast.Subject) (context.Context, func(holdfast.Event)) {
			before, _ := about.Context.Value(entered{}).(string)
			return context.WithValue(about.Context, entered{}, before+about.Name[len(about.Name)-1:]), nil
		}}))
		members := seats(c, 5)
		h := s.lock(c.MultiLock(members...))
		require.Equal(s, "01234", h.Context().Value(entered{}))
		var holds []*holdfast.Hold
		for _, m := range members {
			member, ok := holdfast.HoldOf(h.Context(), m.Name())
			require.True(s, ok)
			holds = append(holds, member)
		}
		require.True(s, must(members[2].IsHeld(holds[3].Context())))
		require.NoError(s, members[3].Unlock(holds[1].Context()))
		require.NoError(s, holds[2].Context().Err())
		require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrReleased)
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrNotHeld)
		require.Empty(s, s.keys("seat"))
	})
}

func TestMultiTriesNoMemberAfterOneThatItsClientHolds(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		members := seats(c.Client, 50)
		s.lock(members[1])
		before := c.scripts()
		_, err := c.MultiLock(members...).TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.Equal(s, 2, c.scripts()-before, "the first member, and its release")
	})
}

func TestMultiKeepsItsTimeLimitIfRedisHangsAfterABatch(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		s.lock(seats(s.Connect(), 17)[1])
		var hangs atomic.Bool
		isRelease := s.sending("release.lua")
		c.proxy.Add(faultproxy.Rule{Do: faultproxy.DropRequest, Match: func(cmd []string) bool {
			hangs.CompareAndSwap(false, isRelease(cmd))
			return hangs.Load()
		}})
		start := time.Now()
		_, err := c.MultiLock(seats(c.Client, 17)...).TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.Less(s, time.Since(start), 2*commandTimeout+settle)
	})
}

// The quorum or multi lock around it tries it once, but the user's call may wait, and a quorum gives a member little time.
func TestSmallMultiKeepsItsBatchesInsideAQuorumOrACallThatWaits(t *testing.T) {
	playOn(t, 3, func(s scene) {
		const trip = 20 * time.Millisecond
		p := s.Process(trip)
		var multis []holdfast.Locker
		for _, c := range p {
			multis = append(multis, c.MultiLock(seats(c, 16)...))
			require.NoError(s, multis[len(multis)-1].Do(s.Ctx, nothing)) // opens the connections
		}
		s.unlock(take(s, s.Ctx, rlock.Quorum(multis...), holdfast.Lease(time.Second)))
		time.Sleep(settle)
		start := time.Now()
		h := s.lock(p[0].MultiLock(p[0].Lock("a"), multis[0]))
		require.Less(s, time.Since(start), 5*trip)
		s.unlock(h)
	})
}

// The limit of 16 members counts the locks of all levels. One at a time, the lease would expire during the call.
func TestNestedMultiLocksKeepTheirBatchesIfTheyAreLargeTogether(t *testing.T) {
	play(t, func(s scene) {
		c := s.Process(20 * time.Millisecond)[0]
		var rows []holdfast.Locker
		for row := range slices.Chunk(seats(c, 8*16), 16) {
			rows = append(rows, c.MultiLock(row...))
		}
		hall := c.MultiLock(rows...)
		require.NoError(s, hall.Do(s.Ctx, nothing)) // opens the connections
		s.unlock(s.must(hall.TryLock(s.Ctx, holdfast.Lease(time.Second))))
	})
}
