package wait

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// stock is a fake server with permits. A waiter's name, "who/n", gives the number that it requests.
type stock struct {
	mu   sync.Mutex
	free int64
	slow time.Duration // delay of each reply
}

func (s *stock) try(_ context.Context, who string, _ time.Time) (Outcome, error) {
	if s.slow > 0 {
		time.Sleep(s.slow)
	}
	var n int64
	if _, err := fmt.Sscanf(who[len(who)-1:], "%d", &n); err != nil {
		return Outcome{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.free < n {
		return Outcome{TTL: -1, Free: s.free}, nil
	}
	s.free -= n
	return Outcome{Granted: true, TTL: -1}, nil
}

// add adds permits, publishes a message, and waits until all waiters have reacted.
func (b *fixture) add(s *stock, n int64) {
	s.mu.Lock()
	s.free += n
	s.mu.Unlock()
	b.publish()
	synctest.Wait()
}

func (b *fixture) wants(who string, n int64) Spec {
	spec := b.blocking(fmt.Sprintf("%s/%d", who, n))
	spec.Wanted = n
	return spec
}

// While nobody waits, callers don't wait for each other's replies.
func TestUncontendedAttemptsRunConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stock{free: 50, slow: time.Second}
		b := newFixture(s.try)
		var calls []*call
		for i := range 50 {
			calls = append(calls, b.start(t.Context(), b.wants(fmt.Sprint(i), 1)))
		}
		time.Sleep(time.Second)
		synctest.Wait()
		for _, c := range calls {
			require.True(t, c.done())
			require.NoError(t, c.err)
		}
		_, made := b.subscriptions()
		require.Zero(t, made)
		b.requireIdle(t)
	})
}

// Waiters for the same number of permits share a queue, so a release costs one attempt more than it grants.
// Waiters for another number don't block them.
func TestLargeRequestDoesNotBlockSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stock{}
		b := newFixture(s.try)
		big := b.start(t.Context(), b.wants("big", 5))
		var ones []*call
		for i := range 10 {
			ones = append(ones, b.start(t.Context(), b.wants(fmt.Sprint("one", i), 1)))
		}
		b.attempts()

		b.add(s, 3)
		require.Len(t, b.attempts(), 3+1+1, "three grants, and one busy attempt per queue")
		for i, c := range ones {
			require.Equal(t, i < 3, c.done(), i)
		}
		require.False(t, big.done())
		b.add(s, 12)
		require.True(t, big.done())
		for _, c := range ones {
			require.True(t, c.done())
			require.NoError(t, c.err)
		}
		require.NoError(t, big.err)
		b.requireIdle(t)
	})
}

// A waiter whose first attempt was busy retries only when its subscription is confirmed.
func TestBusyWaiterSubscribesBeforeItRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stock{}
		b := newFixture(s.try)
		b.unconfirmed = true
		c := b.start(t.Context(), b.wants("a", 1))
		require.Len(t, b.attempts(), 1)
		s.mu.Lock()
		s.free = 1 // a release without a message
		s.mu.Unlock()
		b.confirm()
		synctest.Wait()
		require.True(t, c.done(), "the release was missed")
		require.Len(t, b.attempts(), 1)
		b.requireIdle(t)
	})
}

// WakeAll wakes every queue of the name, and no queue of another name.
func TestWakeAllWakesEveryQueueOfTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stock{}
		b := newFixture(s.try)
		one, two := b.start(t.Context(), b.wants("a", 1)), b.start(t.Context(), b.wants("b", 2))
		s.mu.Lock()
		s.free = 3
		s.mu.Unlock()
		b.WakeAll("another")
		synctest.Wait()
		require.False(t, one.done())
		b.WakeAll(name)
		synctest.Wait()
		require.True(t, one.done())
		require.True(t, two.done())
		b.requireIdle(t)
	})
}

// NotAcquiredError has the numbers of requested and available permits.
func TestBusyErrorHasThePermitCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stock{free: 2}
		b := newFixture(s.try)
		for _, wait := range []time.Duration{0, time.Second} {
			spec := b.wants("a", 3)
			spec.Blocking, spec.Wait = false, wait
			c := b.start(t.Context(), spec)
			time.Sleep(wait)
			synctest.Wait()
			require.Equal(t, &errs.NotAcquiredError{Name: name, Remaining: -1, Wanted: 3, Free: 2}, c.err)
			require.Contains(t, c.err.Error(), "wanted 3, free 2")
		}
		b.requireIdle(t)
	})
}

// A WakeAll during the first attempt, before the waiter has joined a queue, still wakes it.
func TestWakeAllBeforeJoiningIsNotMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b *fixture
		n := 0
		b = newFixture(func(context.Context, string, time.Time) (Outcome, error) {
			n++
			if n == 1 {
				b.WakeAll(name) // the busy reply is already in flight
			}
			return Outcome{TTL: time.Hour, Granted: n == 2}, nil
		})
		spec := b.wants("a", 1)
		spec.Channel = ""
		c := b.start(t.Context(), spec)
		synctest.Wait()
		require.True(t, c.done(), "the waiter missed WakeAll")
		require.NoError(t, c.err)
		b.requireIdle(t)
	})
}
