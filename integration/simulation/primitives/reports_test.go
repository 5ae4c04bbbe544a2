package primitives

import (
	"bytes"
	"context"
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
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/relection"
)

// countReports counts the commands that write a report.
func (s scene) countReports() *atomic.Int64 {
	var n atomic.Int64
	s.Fate = func(command []byte) link.Fate {
		if bytes.Contains(command, []byte(inspect.ReportsName)) && bytes.Contains(command, []byte("evalsha")) {
			n.Add(1)
		}
		return link.Fate{}
	}
	return &n
}

func TestHungHolderWithRequestsBehindIt(t *testing.T) {
	t.Parallel()
	for kind, of := range lockKinds {
		t.Run(kind, func(t *testing.T) {
			playSerially(t, func(s scene) {
				prefix, name := holdfast.WithPrefix("app:"), "order\xff\"<b>"
				hung, api, reader := s.client("hung", prefix), s.client("api", prefix), s.client("reader", prefix)
				heldAt := lineBelow()
				h := s.must(of(hung, name).Lock(s.Ctx))
				time.Sleep(time.Minute)
				outer := s.must(api.Lock("cart").Lock(s.Ctx))
				var requests sync.WaitGroup
				waitsAt := lineBelow()
				request := func() error { return of(api, name).Do(outer.Context(), func(context.Context) error { return nil }) }
				for range 50 {
					requests.Go(func() { assert.NoError(s, request()) })
				}
				time.Sleep(30 * time.Second)

				waits := s.waits(reader).Waits
				require.Len(s, waits, 1)
				w := waits[0]
				require.Equal(s, []string{"api", name, "app:" + name, waitsAt, "cart"}, []string{w.Label(), w.Name, w.Key, w.Where, w.Inside[0].Name})
				require.Equal(s, 50, w.Count)
				require.InDelta(s, 30*time.Second, w.Age, float64(bubble.Moment))
				require.Equal(s, "hung for 1m30s at "+heldAt, w.Holder())

				info, err := reader.Inspect(s.Ctx, name)
				require.NoError(s, err)
				require.Contains(s, info.String(), "age 1m30s, taken at "+heldAt)
				require.Contains(s, info.String(), "50 waiting, expires in")
				require.True(s, info.IsStalled(2*time.Second))
				require.Empty(s, s.waits(s.client("unprefixed")).Waits)

				lines := s.logged("slow wait")
				require.Len(s, lines, 1)
				require.Contains(s, lines[0], "waiters=50 blocker="+hung.ID()+" taken="+heldAt)

				require.NoError(s, h.Unlock(s.Ctx))
				requests.Wait()
				require.NoError(s, outer.Unlock(s.Ctx))
				time.Sleep(time.Second + bubble.Moment)
				require.False(s, s.Servers[0].DB().Exists("app:"+inspect.ReportsName))
			})
		})
	}
}

func TestFastCallsSendNoReport(t *testing.T) {
	play(t, func(s scene) {
		reports := s.countReports()
		c, silent := s.client("c"), s.client("silent", holdfast.WithoutReports())
		s.must(silent.Lock("long").Lock(s.Ctx))
		for range 20 {
			require.NoError(s, c.Lock("a").Do(s.Ctx, func(context.Context) error { time.Sleep(900 * time.Millisecond); return nil }))
		}
		require.Zero(s, reports.Load())
	})
}

func TestReportIsBounded(t *testing.T) {
	t.Parallel()
	n := sized(5000, 500)
	playSerially(t, func(s scene) {
		reports := s.countReports()
		c, other := s.client("c"), s.client("other", holdfast.WithoutReports())
		var calls sync.WaitGroup
		for i := range n {
			calls.Go(func() {
				h := s.must(c.Lock(fmt.Sprint(strings.Repeat("long", 100), i)).Lock(s.Ctx))
				if i == 0 {
					s.must(other.Lock("busy").Lock(s.Ctx))
				}
				go func() {
					time.Sleep(time.Second)
					_, _ = c.Lock("busy").Lock(h.Context()) // until the client is closed
				}()
			})
		}
		calls.Wait()
		time.Sleep(100 * time.Millisecond)
		youngest := s.must(c.Lock("youngest").Lock(s.Ctx))
		time.Sleep(4 * time.Second)
		require.LessOrEqual(s, reports.Load(), int64(4))
		size, db := 0, s.Servers[0].DB()
		fields, err := db.HKeys(inspect.ReportsName)
		require.NoError(s, err)
		for _, field := range fields {
			size += len(field) + len(db.HGet(inspect.ReportsName, field))
		}
		require.Less(s, size, 64_000)
		all := s.waits(other)
		require.Equal(s, 2*n+1, len(all.Holds)+len(all.Waits)+all.Omitted)

		waiter := s.client("waiter")
		go func() { _, _ = waiter.Lock(youngest.Name()).Lock(s.Ctx) }() // until the client is closed
		time.Sleep(3100 * time.Millisecond)
		info, err := other.Inspect(s.Ctx, youngest.Name())
		require.NoError(s, err)
		require.Len(s, info.LongHolds, 1, "a hold that somebody waits for gets a place")
	})
}

func TestReportEndsWithItsClient(t *testing.T) {
	play(t, func(s scene) {
		killed, closed, alive := s.client("killed"), s.client("closed"), s.client("alive")
		for i, c := range []*holdfast.Client{killed, closed, alive} {
			s.must(c.Lock(fmt.Sprint(i)).Lock(s.Ctx))
		}
		time.Sleep(3 * time.Second)
		require.Len(s, s.waits(alive).Holds, 3)
		s.Kill(killed)
		require.NoError(s, closed.Close())
		require.Len(s, s.waits(alive).Holds, 2)
		time.Sleep(25 * time.Second)
		require.Len(s, s.waits(alive).Holds, 1)
		fields, err := s.Servers[0].DB().HKeys(inspect.ReportsName)
		require.NoError(s, err)
		require.Len(s, fields, 1)
	})
}

func TestOtherPrimitivesAreShown(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.client("a"), s.client("b")
		require.NoError(s, a.ExpirableSemaphore("pool").SetPermits(s.Ctx, 1))
		heldAt := lineBelow()
		permit, err := a.ExpirableSemaphore("pool").Acquire(s.Ctx)
		require.NoError(s, err)
		_, err = a.Latch("latch").TrySetCount(s.Ctx, 1)
		require.NoError(s, err)
		for _, c := range []*holdfast.Client{a, b} { // these calls end when their client is closed
			go func() {
				_ = c.Election("leader").Run(s.Ctx, func(ctx context.Context, _ relection.Term) error { <-ctx.Done(); return nil })
			}()
		}
		go func() { _, _ = b.ExpirableSemaphore("pool").Acquire(s.Ctx) }()
		go func() { _ = b.Semaphore("plain").Acquire(s.Ctx, 1) }()
		go func() { _ = b.Latch("latch").Await(s.Ctx) }()
		time.Sleep(10 * time.Second)

		expected := make(map[string]bool)
		for _, w := range s.waits(a).Waits {
			require.Contains(s, w.Where, "reports_test.go", w.Name)
			expected[w.Name] = w.Expected
		}
		require.Equal(s, map[string]bool{"pool": false, "plain": false, "latch": true, "leader": true}, expected)
		require.Len(s, s.logged("slow wait"), 2)

		pool, err := a.Inspect(s.Ctx, "pool")
		require.NoError(s, err)
		h, _ := pool.HoldOf(permit.ID())
		require.Equal(s, []string{"a", heldAt}, []string{h.Label(), h.Where})
		leader, err := a.Inspect(s.Ctx, "leader")
		require.NoError(s, err)
		require.False(s, leader.IsStalled(2*time.Second))
	})
}

func TestOtherDataAtTheNameIsLeftAlone(t *testing.T) {
	play(t, func(s scene) {
		reports := s.countReports()
		db := s.Servers[0].DB()
		db.HSet(inspect.ReportsName, "mine", "1")
		c := s.client("c")
		h := s.must(c.Lock("a").Lock(s.Ctx))
		time.Sleep(time.Minute)
		require.Equal(s, int64(3), reports.Load(), "after 1, 11 and 31 s")
		require.Len(s, s.logged("could not publish"), 1)
		require.Equal(s, "1", db.HGet(inspect.ReportsName, "mine"))
		require.Zero(s, db.TTL(inspect.ReportsName))
		require.Equal(s, 1, s.waits(c).Unreadable)
		require.NoError(s, h.Unlock(s.Ctx))
	})
}

func TestKilledProcessVanishesAfterTheClockWasSetBack(t *testing.T) {
	play(t, func(s scene) {
		killed, alive := s.client("killed"), s.client("alive")
		s.must(killed.Lock("x").Lock(s.Ctx))
		s.must(alive.Lock("y").Lock(s.Ctx))
		time.Sleep(3 * time.Second)
		s.Kill(killed)
		time.Sleep(10 * time.Second)
		require.Contains(s, fmt.Sprint(s.waits(alive).Holds), "(last reported 1")
		s.Servers[0].MoveClock(-time.Hour)
		time.Sleep(20 * time.Second)
		require.Len(s, s.waits(alive).Holds, 1)
	})
}

func TestCloseDuringTheFirstWriteRemovesTheReport(t *testing.T) {
	t.Parallel()
	for at := 2000 * time.Millisecond; at < 2200*time.Millisecond; at += 20 * time.Millisecond {
		playSerially(t, func(s scene) {
			c := s.Process(50 * time.Millisecond)[0]
			closeAt := time.Now().Add(at)
			s.must(c.Lock("x").Lock(s.Ctx))
			time.Sleep(time.Until(closeAt))
			require.NoError(s, c.Close())
			time.Sleep(time.Second)
			require.Empty(s, s.waits(s.client("reader")).Holds, at)
		})
	}
}

func TestSlowRemovalOfTheReportDoesNotDelayClose(t *testing.T) {
	play(t, func(s scene) {
		c := s.Process(time.Millisecond)[0]
		s.must(c.Lock("x").Lock(s.Ctx))
		time.Sleep(5 * time.Second)
		s.Link(c).SetRoundTrip(350 * time.Millisecond)
		for range 10 { // until the client expects that round trip
			require.NoError(s, s.must(c.Lock("y").Lock(s.Ctx)).Unlock(s.Ctx))
		}
		s.Servers[0].Stall(10 * time.Second)
		ctx, cancel := context.WithTimeout(s.Ctx, 10*time.Millisecond)
		defer cancel()
		_, err := c.Lock("y").Lock(ctx) // Close first waits for this command
		require.ErrorIs(s, err, context.DeadlineExceeded)
		start := time.Now()
		require.NoError(s, c.Close())
		require.LessOrEqual(s, time.Since(start), 2100*time.Millisecond)
	})
}

func TestMapperThatPanicsOnTheNameOfReports(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c", holdfast.WithNameMapper(func(name string) string { return strings.Split(name, "/")[1] }))
		h := s.must(c.Lock("tenant/a").Lock(s.Ctx))
		time.Sleep(3 * time.Second)
		require.Len(s, s.logged("could not publish"), 1)
		_, err := c.Inspect(s.Ctx, "tenant/a")
		require.NoError(s, err)
		require.NoError(s, h.Unlock(s.Ctx))
	})
}

// Each write reads the list of all reports, so their number must have a limit.
func TestNumberOfReportsIsBounded(t *testing.T) {
	play(t, func(s scene) {
		s.must(s.client("holder").Lock("a").Lock(s.Ctx))
		for i := range 104 {
			c := s.client(fmt.Sprint("c", i))
			go func() { _, _ = c.Lock("a").Lock(s.Ctx) }() // until the client is closed
		}
		time.Sleep(2500 * time.Millisecond)
		all := s.waits(s.client("reader"))
		require.Len(s, all.Waits, 100)
		require.Len(s, all.Holds, 1)
		require.Empty(s, s.logged("too many clients"), "these waits can be in no cycle")
	})
}
