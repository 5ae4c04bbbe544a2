package primitives

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
)

// arrivingWriters is five new writers of the lock x each second.
type arrivingWriters struct {
	victims atomic.Int64
	stop    func()
}

func (s scene) arrivingWriters(processes int, deadlines ...time.Duration) *arrivingWriters {
	var clients []*holdfast.Client
	for i := range processes {
		clients = append(clients, s.client(fmt.Sprint("writer", i), holdfast.WithDeadlockBreaking()))
	}
	var calls sync.WaitGroup
	ctx, cancel := context.WithCancel(s.Ctx)
	writers := &arrivingWriters{stop: func() { cancel(); calls.Wait() }}
	calls.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, deadlines[i%len(deadlines)])
				defer cancel()
				if errors.Is(clients[i%processes].RWLock("x").Write().Do(ctx, nothing), holdfast.ErrDeadlock) {
					writers.victims.Add(1)
				}
			})
			time.Sleep(200 * time.Millisecond)
		}
	})
	return writers
}

// readerBehindWriters forms a cycle: a reads x and wants y, and b holds y and wants to read x. Its results have a limit.
func (s scene) readerBehindWriters(a, b *holdfast.Client, startWriters func()) *tangle {
	x, y := s.must(a.RWLock("x").Read().Lock(s.Ctx)), s.must(b.Lock("y").Lock(s.Ctx))
	startWriters()
	t := &tangle{results: make(chan error, 2), closedAt: time.Now()}
	for outer, inner := range map[*holdfast.Hold]holdfast.Locker{x: a.Lock("y"), y: b.RWLock("x").Read()} {
		go func() {
			ctx, cancel := context.WithTimeout(outer.Context(), 20*time.Second)
			defer cancel()
			t.results <- errors.Join(inner.Do(ctx, nothing), outer.Unlock(s.Ctx))
		}()
	}
	return t
}

func TestReaderBehindArrivingWriters(t *testing.T) {
	t.Parallel()
	for name, deadlines := range map[string][]time.Duration{
		"equal": {5 * time.Second},
		"short": {2 * time.Second},
		"mixed": {time.Second, 3 * time.Second, 8 * time.Second, 15 * time.Second},
	} {
		for _, processes := range sized([]int{1, 3, 30}, []int{3}) {
			// Without a head start, the writers begin after the other waits.
			for _, headStart := range []time.Duration{bubble.Moment, 6300 * time.Millisecond} {
				t.Run(fmt.Sprintf("%s deadlines/%d processes/%v", name, processes, headStart), func(t *testing.T) {
					playSerially(t, func(s scene) {
						var writers *arrivingWriters
						a, b := s.client("a", holdfast.WithDeadlockBreaking()), s.client("b", holdfast.WithDeadlockBreaking())
						tangle := s.readerBehindWriters(a, b, func() {
							writers = s.arrivingWriters(processes, deadlines...)
							time.Sleep(headStart)
						})
						defer writers.stop()
						first := <-tangle.results
						require.Less(s, time.Since(tangle.closedAt), 5*time.Second+bubble.Moment)
						second := <-tangle.results
						require.ErrorIs(s, errors.Join(first, second), holdfast.ErrDeadlock)
						require.True(s, first == nil || second == nil, "one victim ends the cycle")
						require.Zero(s, writers.victims.Load())
					})
				})
			}
		}
	}
}

func TestArrivingWritersAreNoVictims(t *testing.T) {
	t.Parallel()
	for _, processes := range []int{1, 30} {
		playSerially(t, func(s scene) {
			var writers *arrivingWriters
			a := s.client("a")
			tangle := s.readerBehindWriters(a, s.client("b"), func() {
				writers = s.arrivingWriters(processes, 3*time.Second, 8*time.Second)
				time.Sleep(time.Second)
			})
			defer tangle.victims()
			defer writers.stop()
			time.Sleep(5*time.Second + bubble.Moment)
			require.NotEmpty(s, s.found())
			for range 20 {
				time.Sleep(430 * time.Millisecond)
				deadlocks := s.waits(a).Deadlocks
				require.Len(s, deadlocks, 1)
				require.False(s, deadlocks[0].Possible)
			}
			require.Len(s, s.logged(`msg="holdfast: deadlock" name=y`), 1)
			require.Zero(s, writers.victims.Load())
		})
	}
}

func TestDeadlockIsFoundInALargeFleet(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	fleet := sized(500, 110)
	waits := map[string]func(ctx context.Context, c *holdfast.Client) error{
		"candidates": func(ctx context.Context, c *holdfast.Client) error {
			return c.Election("busy").Run(ctx, func(ctx context.Context, _ relection.Term) error { <-ctx.Done(); return nil })
		},
		"waiters": func(ctx context.Context, c *holdfast.Client) error {
			return c.Lock("busy").Do(ctx, func(ctx context.Context) error { <-ctx.Done(); return nil })
		},
		"writers": func(ctx context.Context, c *holdfast.Client) error {
			return c.RWLock("busy").Write().Do(ctx, func(ctx context.Context) error { <-ctx.Done(); return nil })
		},
	}
	for _, name := range sized([]string{"candidates", "waiters", "writers"}, []string{"waiters"}) {
		t.Run(name, func(t *testing.T) {
			playSerially(t, func(s scene) {
				reports := s.countReports()
				var clients []*holdfast.Client
				for i := range fleet {
					c := s.client(fmt.Sprint("p", i), holdfast.WithDeadlockBreaking())
					clients = append(clients, c)
					go func() { _ = waits[name](s.Ctx, c) }() // until the client is closed
					time.Sleep(time.Millisecond)
				}
				time.Sleep(3 * time.Second)
				before, start := reports.Load(), time.Now()

				// These clients have just been refused a place.
				tangle := s.tangle((*holdfast.Hold).Context, ring(2, func(i int) *holdfast.Client { return clients[fleet-1-i] }, plain)...)
				time.Sleep(5*time.Second + bubble.Moment)
				require.Len(s, tangle.results, 2)
				require.Len(s, tangle.victims(), 1)

				perSecond := float64(reports.Load()-before) / time.Since(start).Seconds()
				s.Log("reports per second:", perSecond)
				require.Less(s, perSecond, 30.0)
				require.Empty(s, s.logged("could not publish"))
				fields, err := s.Servers[0].DB().HKeys(inspect.ReportsName)
				require.NoError(s, err)
				require.LessOrEqual(s, len(fields), 103, "100 with waits, and the holds of three clients")
				all, err := clients[0].Waits(s.Ctx)
				require.NoError(s, err)
				require.True(s, all.Full)
			})
		})
	}
}

// A client detects cycles in the part "waits", and writes its own only while there are fewer than 100 of those.
func TestIdleCandidatesLeaveRoomForOthers(t *testing.T) {
	play(t, func(s scene) {
		for i := range 110 {
			c := s.client(fmt.Sprint("p", i))
			go func() { // until the client is closed
				_ = c.Election("leader").Run(s.Ctx, func(ctx context.Context, _ relection.Term) error { <-ctx.Done(); return nil })
			}()
		}
		time.Sleep(3 * time.Second)
		hung, api := s.client("hung"), s.client("api")
		s.must(hung.Lock("order").Lock(s.Ctx))
		go func() { _, _ = api.Lock("order").Lock(s.Ctx) }() // until the client is closed
		time.Sleep(3 * time.Second)

		info, err := hung.Inspect(s.Ctx, "order")
		require.NoError(s, err)
		require.Len(s, info.SlowWaits, 1)
		fields, err := s.Servers[0].DB().HKeys(inspect.ReportsName)
		require.NoError(s, err)
		parts := make(map[string]int)
		for _, field := range fields {
			parts[strings.Fields(field)[1]]++
		}
		require.Equal(s, map[string]int{"waits": 1, "queued": 99, "holds": 2}, parts)
	})
}

func TestDeadlockIsFoundWhenHoldsHaveNoRoom(t *testing.T) {
	play(t, func(s scene) {
		for i := range 300 {
			s.Servers[0].DB().HSet(inspect.ReportsName, fmt.Sprintf("report holds %d 1 2 p%d", time.Now().UnixMilli(), i), "{}")
		}
		clients := []*holdfast.Client{s.client("a", holdfast.WithDeadlockBreaking()), s.client("b")}
		for i, c := range clients {
			s.must(c.Lock(fmt.Sprint("unrelated", i)).Lock(s.Ctx))
		}
		time.Sleep(2 * time.Second)
		tangle := s.tangle((*holdfast.Hold).Context, ring(2, func(i int) *holdfast.Client { return clients[i] }, plain)...)
		time.Sleep(5*time.Second + bubble.Moment)
		assert.Len(s, tangle.results, 2)
		assert.Empty(s, s.logged("could not publish"))
	})
}

func TestWaitInsideAHoldWithoutRoomIsLogged(t *testing.T) {
	play(t, func(s scene) {
		for i := range 100 {
			s.Servers[0].DB().HSet(inspect.ReportsName, fmt.Sprintf("report waits %d 1 2 p%d", time.Now().UnixMilli(), i), "{}")
		}
		holder, c := s.client("holder"), s.client("c")
		s.must(holder.Lock("inner").Lock(s.Ctx))
		outer := s.must(c.Lock("outer").Lock(s.Ctx))
		go func() { _, _ = c.Lock("inner").Lock(outer.Context()) }() // until the client is closed
		time.Sleep(15 * time.Second)
		require.Len(s, s.logged("too many clients"), 1)
		require.Len(s, s.waits(holder).Holds, 2)
		time.Sleep(20 * time.Second)
		require.Len(s, s.waits(holder).Waits, 1, "the other reports have expired")
	})
}
