package primitives

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/relection"
)

// goexit calls runtime.Goexit, as t.Fatal does.
func goexit(context.Context) error {
	runtime.Goexit()
	return nil
}

// onOwnGoroutine calls f on a new goroutine, and waits for that to end.
func onOwnGoroutine(f func()) {
	var wg sync.WaitGroup
	wg.Go(f)
	wg.Wait()
}

func loadNothing(context.Context) (int, bool, error) { return 0, false, nil }

func TestGoexitOfAFunctionReleasesItsLock(t *testing.T) {
	t.Parallel()
	create := func(ctx context.Context) (int, error) { return 0, goexit(ctx) }
	for name, call := range map[string]func(ctx context.Context, c *holdfast.Client){
		"Do": func(ctx context.Context, c *holdfast.Client) { _ = c.Lock("x").Do(ctx, goexit) },
		"multi": func(ctx context.Context, c *holdfast.Client) {
			_ = c.MultiLock(c.Lock("x"), c.Lock("y")).Do(ctx, goexit)
		},
		"Guard": func(ctx context.Context, c *holdfast.Client) {
			_, _ = holdfast.Guard(c, func(key string) string { return key },
				func(ctx context.Context, _ string) (int, error) { return create(ctx) })(ctx, "x")
		},
		"Election": func(ctx context.Context, c *holdfast.Client) {
			_ = c.Election("x").Run(ctx, func(ctx context.Context, _ relection.Term) error { return goexit(ctx) })
		},
		"create": func(ctx context.Context, c *holdfast.Client) {
			_, _ = holdfast.Ensure(ctx, c, "x", loadNothing, create)
		},
		"load": func(ctx context.Context, c *holdfast.Client) {
			_, _ = holdfast.Ensure(ctx, c, "x", func(ctx context.Context) (int, bool, error) {
				if len(c.Holds()) > 0 {
					runtime.Goexit()
				}
				return loadNothing(ctx)
			}, create)
		},
	} {
		t.Run(name, func(t *testing.T) {
			playSerially(t, func(s scene) {
				c := s.client("c")
				onOwnGoroutine(func() { call(s.Ctx, c) })
				require.Empty(s, c.Holds())
				s.must(s.client("other").Lock("x").TryLock(s.Ctx))
			})
		})
	}
}

// exitingAt returns a client whose observer calls runtime.Goexit at the nth event of type E.
func exitingAt[E holdfast.Event](s scene, n int64) *holdfast.Client {
	var seen atomic.Int64
	return s.Process(bubble.RoundTrip, holdfast.WithObserver(func(e holdfast.Event) {
		if _, ok := e.(E); ok && seen.Add(1) == n {
			runtime.Goexit()
		}
	}))[0]
}

func TestGoexitOfTheObserverIsNoValueOfEnsure(t *testing.T) {
	play(t, func(s scene) {
		_, err := holdfast.Ensure(s.Ctx, exitingAt[holdfast.Wanted](s, 1), "x", loadNothing, func(context.Context) (int, error) { return 1, nil })
		require.ErrorContains(s, err, "runtime.Goexit")
	})
}

func TestGoexitOfTheNameMapperDoesNotEndTheReporter(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c", holdfast.WithNameMapper(func(name string) string {
			if name != "x" {
				runtime.Goexit()
			}
			return name
		}))
		s.must(s.client("other").Lock("x").TryLock(s.Ctx))
		_, err := c.Lock("x").TryLock(s.Ctx, holdfast.Wait(time.Minute))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.NotEmpty(s, s.logged("the name mapper called runtime.Goexit"))
	})
}
