package primitives

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

const creationTime = 100 * time.Millisecond

// cache is one entry in a store that is a round trip away.
type cache struct {
	value            atomic.Pointer[string]
	loads, creations atomic.Int64
	// during, if not nil, runs at the start of each creation.
	during func(ctx context.Context, c *holdfast.Client, n int64) error
}

func (e *cache) ensure(ctx context.Context, c *holdfast.Client, opts ...rlock.Option) (string, error) {
	load := func(context.Context) (string, bool, error) {
		e.loads.Add(1)
		time.Sleep(bubble.RoundTrip / 2)
		defer time.Sleep(bubble.RoundTrip / 2)
		if v := e.value.Load(); v != nil {
			return *v, true, nil
		}
		return "", false, nil
	}
	create := func(ctx context.Context) (string, error) {
		n := e.creations.Add(1)
		if e.during != nil {
			if err := e.during(ctx, c, n); err != nil {
				return "", err
			}
		}
		time.Sleep(creationTime)
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		v := fmt.Sprint("value ", n)
		e.value.Store(&v)
		return v, nil
	}
	return holdfast.Ensure(ctx, c, "entry", load, create, opts...)
}

// crowd calls ensure 250 times in each of four processes, and counts the results.
func (s scene) crowd(e *cache) (results map[string]int, took time.Duration) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	results, began := make(map[string]int), time.Now()
	for i := range 4 {
		c := s.client(fmt.Sprint("p", i))
		for range 250 {
			wg.Go(func() {
				v, err := e.ensure(s.Ctx, c)
				mu.Lock()
				defer mu.Unlock()
				if errors.Is(err, holdfast.ErrClosed) {
					v = "closed"
				} else if err != nil {
					v = err.Error()
				}
				results[v]++
			})
		}
	}
	wg.Wait()
	return results, time.Since(began)
}

func TestCrowdCreatesOnce(t *testing.T) {
	play(t, func(s scene) {
		var e cache
		results, took := s.crowd(&e)
		s.Log("all have the value after", took, "with", e.loads.Load(), "loads")
		require.Equal(s, map[string]int{"value 1": 1000}, results)
		require.Less(s, took, 200*time.Millisecond)
		require.Less(s, e.loads.Load(), int64(1050), "waiters share their loads")
	})
}

func TestOneWaiterTakesOverFromAKilledCreator(t *testing.T) {
	play(t, func(s scene) {
		e := cache{during: func(_ context.Context, c *holdfast.Client, n int64) error {
			if n == 1 {
				time.AfterFunc(creationTime/2, func() { s.Kill(c) })
			}
			return nil
		}}
		results, took := s.crowd(&e)
		require.Equal(s, map[string]int{"value 2": 750, "closed": 250}, results)
		require.EqualValues(s, 2, e.creations.Load())
		require.Less(s, took, 31*time.Second)
	})
}

func TestOnlyTheCreatorGetsItsError(t *testing.T) {
	play(t, func(s scene) {
		e := cache{during: func(_ context.Context, _ *holdfast.Client, n int64) error {
			if n <= 2 {
				return errors.New("broken")
			}
			return nil
		}}
		results, took := s.crowd(&e)
		require.Equal(s, map[string]int{"value 3": 998, "broken": 2}, results)
		require.Less(s, took, 200*time.Millisecond)
	})
}

func TestCallerThatGivesUpLeavesTheCreationRunning(t *testing.T) {
	play(t, func(s scene) {
		var e cache
		ctx, cancel := context.WithTimeout(s.Ctx, creationTime/2)
		defer cancel()
		first := s.client("first")
		_, err := e.ensure(ctx, first)
		require.ErrorIs(s, err, context.DeadlineExceeded)

		other := s.client("other")
		for _, c := range []*holdfast.Client{first, other} {
			_, err = e.ensure(s.Ctx, c, holdfast.Wait(time.Millisecond))
			require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		}
		v, err := e.ensure(s.Ctx, other)
		require.NoError(s, err)
		require.Equal(s, "value 1", v)
	})
}

// Eight callers load in the transactions of their own requests. They share an attempt, whose load under the lock fails.
func TestErrorOfALoadIsSharedOnlyIfItsCallerIsLive(t *testing.T) {
	type outcome struct {
		hangsUp bool
		errors  map[error]int
	}
	playEach(t, 1, map[string]outcome{
		"left": {true, map[error]int{context.Canceled: 1, nil: 7}},
		"live": {false, map[error]int{sql.ErrTxDone: 8}},
	}, func(s scene, want outcome) {
		c := s.client("p")
		failing := cache{during: func(context.Context, *holdfast.Client, int64) error { time.Sleep(time.Second); return errFailed }}
		s.blocked(func() (*holdfast.Hold, error) { return nil, bubble.ErrOf(failing.ensure(s.Ctx, c)) }) // it gathers the callers
		var hasFailed atomic.Bool
		var callers []<-chan bubble.Result
		for range 8 {
			request, hangUp := context.WithCancel(s.Ctx)
			defer hangUp()
			load := func(ctx context.Context) (string, bool, error) {
				time.Sleep(bubble.RoundTrip)
				if isLocked := ctx != request; !isLocked || hasFailed.Swap(true) {
					return "", false, nil
				}
				if want.hangsUp {
					hangUp()
				}
				return "", false, sql.ErrTxDone
			}
			callers = append(callers, asyncErr(func() error {
				return bubble.ErrOf(holdfast.Ensure(request, c, "entry", load, func(context.Context) (string, error) { return "value", nil }))
			}))
		}
		got := make(map[error]int)
		for _, caller := range callers {
			err := (<-caller).Err
			if errors.Is(err, context.Canceled) {
				err = context.Canceled
			}
			got[err]++
		}
		require.Equal(s, want.errors, got)
	})
}

func TestPanicOfACreatorReachesOnlyItsCaller(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		e := cache{during: func(_ context.Context, _ *holdfast.Client, n int64) error {
			if time.Sleep(bubble.Moment); n == 1 {
				panic("broken")
			}
			return nil
		}}
		var wg sync.WaitGroup
		wg.Go(func() { assert.Panics(s, func() { _, _ = e.ensure(s.Ctx, c) }) })
		time.Sleep(bubble.Moment)
		v, err := e.ensure(s.Ctx, c)
		wg.Wait()
		require.NoError(s, err)
		require.Equal(s, "value 2", v)
	})
}

func TestHungCreatorIsReplacedAtItsLimit(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		e := cache{during: func(_ context.Context, _ *holdfast.Client, n int64) error {
			if n == 1 {
				time.Sleep(10 * time.Second) // it ignores its context
			}
			return nil
		}}
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			_, err := e.ensure(s.Ctx, c, holdfast.AtMost(time.Second))
			assert.ErrorIs(s, err, holdfast.ErrHeldTooLong)
		})
		time.Sleep(bubble.Moment)
		began := time.Now()
		v, err := e.ensure(s.Ctx, c)
		require.NoError(s, err)
		require.Equal(s, "value 2", v)
		require.Less(s, time.Since(began), 2*time.Second)
	})
}

func TestEnsureWithoutRedis(t *testing.T) {
	play(t, func(s scene) {
		var e cache
		c := s.client("c")
		s.Link(c).Refuse(true)
		time.AfterFunc(time.Second, func() { // joins the attempt of the caller below, which waits
			began := time.Now()
			_, err := e.ensure(s.Ctx, c, holdfast.Wait(100*time.Millisecond))
			assert.ErrorIs(s, err, holdfast.ErrUnavailable)
			assert.Less(s, time.Since(began), time.Second)
			e.value.Store(new("from elsewhere"))
		})
		_, err := e.ensure(s.Ctx, c, holdfast.Wait(100*time.Millisecond))
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		v, err := e.ensure(s.Ctx, c)
		require.NoError(s, err)
		require.Equal(s, "from elsewhere", v)
	})
}

func TestEnsureInsideItsOwnLock(t *testing.T) {
	play(t, func(s scene) {
		var inner cache
		outer := cache{during: func(ctx context.Context, c *holdfast.Client, _ int64) error {
			_, err := inner.ensure(ctx, c)
			return err
		}}
		_, err := outer.ensure(s.Ctx, s.client("c"))
		require.NoError(s, err)
	})
}

func TestCallersWithOneOwnerCreateOnce(t *testing.T) {
	play(t, func(s scene) {
		var e cache
		var wg sync.WaitGroup
		c, ctx := s.client("c"), holdfast.WithOwner(s.Ctx)
		for range 3 {
			wg.Go(func() {
				_, err := e.ensure(ctx, c)
				assert.NoError(s, err)
			})
			time.Sleep(bubble.Moment)
		}
		wg.Wait()
		require.EqualValues(s, 1, e.creations.Load())
	})
}
