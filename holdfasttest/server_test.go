package holdfasttest

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestServersShareNothing(t *testing.T) {
	for range 2 {
		_, err := New(t, clienttest.Options()...).Lock("order").TryLock(t.Context())
		require.NoError(t, err)
	}
}

func TestFastForwardExpiresLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		a, b := s.Client(), s.Client()
		_, err := a.Lock("order").Lock(t.Context()) // for 30 s
		require.NoError(t, err)

		got := make(chan error, 1)
		go func() {
			_, err := b.Lock("order").Lock(t.Context())
			got <- err
		}()
		synctest.Wait()

		s.FastForward(-time.Hour)
		s.FastForward(30*time.Second - time.Millisecond)
		ttl, err := a.Lock("order").TTL(t.Context())
		require.NoError(t, err)
		require.Equal(t, time.Millisecond, ttl)
		synctest.Wait()
		require.Empty(t, got, "the lease has not expired")

		s.FastForward(time.Millisecond)
		synctest.Wait()
		require.Len(t, got, 1, "the waiter wasn't woken")
		require.NoError(t, <-got)
	})
}

func TestFastForwardMovesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		s.FastForward(time.Hour)
		want := time.Now().Add(time.Hour)

		now, err := s.Redis().Time(t.Context()).Result()
		require.NoError(t, err)
		require.Zero(t, now.Sub(want))

		script := redis.NewScript(`return redis.call('TIME')[1]`)
		sec, err := script.Run(t.Context(), s.Redis(), nil).Int64()
		require.NoError(t, err)
		require.Equal(t, want.Unix(), sec)
	})
}

func TestAddresses(t *testing.T) {
	s := NewServer(t)
	require.Equal(t, "redis://"+s.Addr()+"/0", s.URL())
	require.NoError(t, s.Redis().Ping(t.Context()).Err())
	c, err := holdfast.Open(s.URL(), clienttest.Options()...)
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Lock("order").TryLock(t.Context())
	require.NoError(t, err)
}

func TestCloseIsIdempotent(t *testing.T) {
	s := NewServer(t)
	closed := s.Client()
	require.NoError(t, closed.Close())
	c := s.Client()
	s.Close()
	s.Close()
	_, err := c.Lock("order").TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrClosed)
}

func TestMisuseFailsTheTest(t *testing.T) {
	bad := holdfast.WithLease(time.Millisecond)
	for name, f := range map[string]func(testing.TB){
		"option of New":    func(tb testing.TB) { New(tb, bad) },
		"option of Client": func(tb testing.TB) { NewServer(tb).Client(bad) },
		"closed server": func(tb testing.TB) {
			s := NewServer(tb)
			s.Close()
			s.Client()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := record(t, f)
			require.Contains(t, r.fatal, "holdfasttest: ")
		})
	}
}

func TestMisusePanicsWithoutATest(t *testing.T) {
	s, err := Start()
	require.NoError(t, err)
	defer s.Close()
	require.PanicsWithError(t,
		"holdfasttest: holdfast: invalid argument: WithLease(1ms): the lease must be at least 30ms to be renewed in time",
		func() { s.Client(holdfast.WithLease(time.Millisecond)) })
}

// recorder is a testing.TB that records failures instead of failing the test.
type recorder struct {
	testing.TB
	fatal    string
	cleanups []func()
}

func (r *recorder) Helper()          {}
func (r *recorder) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *recorder) Fatal(args ...any) {
	r.fatal = fmt.Sprint(args...)
	runtime.Goexit()
}

// record runs f with a recorder.
func record(t *testing.T, f func(testing.TB)) *recorder {
	r := &recorder{TB: t}
	var wg sync.WaitGroup
	wg.Go(func() { f(r) })
	wg.Wait()
	for _, v := range slices.Backward(r.cleanups) {
		v()
	}
	return r
}

// The error is the same as with a real server.
func TestWrongTypeKeyIsReported(t *testing.T) {
	s := NewServer(t)
	c := s.Client(clienttest.Options()...)
	_, err := c.Semaphore("n").TrySetPermits(t.Context(), 3)
	require.NoError(t, err)
	_, err = c.Lock("n").TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.ErrorContains(t, err, "holds a string")
}

// Code under test may need the address after the server was closed.
func TestAddressOutlivesTheServer(t *testing.T) {
	s := NewServer(t)
	before := s.URL()
	s.Close()
	require.Equal(t, before, s.URL())
}

// Holds survive an outage between Down and Up.
func TestDownAndUp(t *testing.T) {
	s := NewServer(t)
	c := s.Client(clienttest.Options()...)
	h, err := c.Lock("a").Lock(t.Context())
	require.NoError(t, err)
	s.Down()
	_, err = s.Client(holdfast.WithCommandTimeout(50 * time.Millisecond)).Lock("c").TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrUnavailable)
	require.NoError(t, s.Up())
	other, err := c.Lock("b").Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, other.Unlock(t.Context()))
	require.NoError(t, h.Unlock(t.Context()))
}

// Lose notifies holders immediately, for every client and kind of lock.
func TestLose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		first, second := s.Client(), s.Client()
		for _, l := range []rlock.Locker{first.Lock("a"), second.FairLock("b"), second.FencedLock("c"), first.RWLock("d").Read(), second.RWLock("e").Write()} {
			h, err := l.Lock(t.Context())
			require.NoError(t, err)
			lost, err := s.Lose(t.Context(), l.Name())
			require.NoError(t, err)
			require.True(t, lost)
			require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
		}
		foreign, err := holdfast.New(s.Redis())
		require.NoError(t, err)
		defer foreign.Close()
		h, err := foreign.Lock("f").Lock(t.Context())
		require.NoError(t, err)
		lost, err := s.Lose(t.Context(), "f")
		require.NoError(t, err)
		require.True(t, lost)
		<-h.Context().Done() // at its next renewal
		require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost)

		lost, err = s.Lose(t.Context(), "nobody's")
		require.NoError(t, err)
		require.False(t, lost)
	})
}
