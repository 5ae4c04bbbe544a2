package primitives

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlock"
)

// ensureMissing calls Ensure for a value that load never finds.
func ensureMissing(ctx context.Context, c *holdfast.Client, name string, create func(context.Context) error) error {
	_, err := holdfast.Ensure(ctx, c, name,
		func(context.Context) (int, bool, error) { return 0, false, nil },
		func(ctx context.Context) (int, error) { return 1, create(ctx) })
	return err
}

// The holder of x makes a call that needs y, gives up, and carries on. The holder of y then waits for x.
func TestAbandonedCallIsNoWaitOfItsHolder(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(ctx context.Context, c []*holdfast.Client, needY func(context.Context) error) error{
		"Ensure": func(ctx context.Context, c []*holdfast.Client, needY func(context.Context) error) error {
			return ensureMissing(ctx, c[0], "entry", needY)
		},
		"nested Ensure": func(ctx context.Context, c []*holdfast.Client, needY func(context.Context) error) error {
			return ensureMissing(ctx, c[0], "outer", func(ctx context.Context) error {
				return c[0].Lock("z").Do(ctx, needY)
			})
		},
		"Idempotent": func(ctx context.Context, c []*holdfast.Client, needY func(context.Context) error) error {
			_, err := c[0].Idempotent(ctx, "request", time.Minute, func(ctx context.Context) ([]byte, error) { return nil, needY(ctx) })
			return err
		},
		"election": func(ctx context.Context, c []*holdfast.Client, needY func(context.Context) error) error {
			return c[0].Election("leader").Run(ctx, func(ctx context.Context, _ relection.Term) error { return needY(ctx) })
		},
		"group": func(ctx context.Context, c []*holdfast.Client, needY func(context.Context) error) error {
			return c[0].Group("workers").Run(ctx, []string{"shard"}, func(ctx context.Context, _ rgroup.Shard) error { return needY(ctx) })
		},
		"multi lock": func(ctx context.Context, c []*holdfast.Client, _ func(context.Context) error) error {
			return c[0].MultiLock(c[0].Lock("w"), c[0].Lock("y")).Do(ctx, nothing)
		},
		"quorum": func(ctx context.Context, c []*holdfast.Client, _ func(context.Context) error) error {
			return rlock.Quorum(c[0].Lock("y"), c[1].Lock("y"), c[2].Lock("y")).Do(ctx, nothing)
		},
	} {
		for scope, inside := range map[string]func(thread context.Context, x *holdfast.Hold) context.Context{
			"context": func(_ context.Context, x *holdfast.Hold) context.Context { return x.Context() },
			"owner":   func(thread context.Context, _ *holdfast.Hold) context.Context { return thread },
		} {
			t.Run(name+"/"+scope, func(t *testing.T) {
				playSeriallyOn(t, 3, func(s scene) {
					a, b := s.clients("a", holdfast.WithDeadlockBreaking()), s.clients("b", holdfast.WithDeadlockBreaking())
					thread := holdfast.WithOwner(s.Ctx)
					x, y := s.must(a[0].Lock("x").Lock(thread)), s.must(b[0].Lock("y").Lock(s.Ctx))
					s.must(b[1].Lock("y").Lock(s.Ctx))
					ctx, cancel := context.WithTimeout(inside(thread, x), 4*time.Second)
					defer cancel()
					require.Error(s, call(ctx, a, func(ctx context.Context) error { return a[0].Lock("y").Do(ctx, nothing) }))

					innocent := make(chan error, 1)
					go func() { innocent <- errors.Join(b[0].Lock("x").Do(y.Context(), nothing), y.Unlock(s.Ctx)) }()
					time.Sleep(10 * time.Second)
					assert.Empty(s, s.waits(b[0]).Deadlocks)
					assert.NoError(s, x.Unlock(s.Ctx))
					assert.NoError(s, <-innocent)
					assert.Empty(s, s.found())
					time.Sleep(time.Second) // the creation ends
				})
			})
		}
	}
}

func TestCreationCountsForEveryCallerThatWaitsForIt(t *testing.T) {
	t.Parallel()
	for _, caller := range []string{"creator", "same process", "other process"} {
		t.Run(caller, func(t *testing.T) {
			playSerially(t, func(s scene) {
				a, b := s.client("a", holdfast.WithDeadlockBreaking()), s.client("b", holdfast.WithDeadlockBreaking())
				y, holder := s.must(b.Lock("y").Lock(s.Ctx)), a
				needY := func(ctx context.Context) error { return a.Lock("y").Do(ctx, nothing) }
				if caller != "creator" {
					go func() { assert.NoError(s, ensureMissing(s.Ctx, a, "entry", needY)) }()
					time.Sleep(bubble.Moment)
				}
				if caller == "other process" {
					holder = s.client("c")
				}
				done := make(chan error, 1)
				go func() {
					done <- holder.Lock("x").Do(s.Ctx, func(ctx context.Context) error { return ensureMissing(ctx, holder, "entry", needY) })
				}()
				time.Sleep(time.Second)

				ctx, cancel := context.WithTimeout(y.Context(), 5*time.Second+bubble.Moment)
				defer cancel()
				assert.ErrorIs(s, b.Lock("x").Do(ctx, nothing), holdfast.ErrDeadlock)
				assert.NoError(s, y.Unlock(s.Ctx))
				assert.NoError(s, <-done)
			})
		})
	}
}

func TestCreationsThatWaitForEachOtherAreBroken(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		oneProcess bool
		timeout    time.Duration
	}{
		"two processes":     {false, time.Minute},
		"one process":       {true, time.Minute},
		"callers have left": {false, 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			playSerially(t, func(s scene) {
				a := s.client("a", holdfast.WithDeadlockBreaking())
				b := a
				if !c.oneProcess {
					b = s.client("b", holdfast.WithDeadlockBreaking())
				}
				ctx, cancel := context.WithTimeout(s.Ctx, c.timeout)
				defer cancel()
				tangle := &tangle{results: make(chan error, 2)}
				cross := func(c *holdfast.Client, outer, inner string) {
					_ = ensureMissing(ctx, c, outer, func(ctx context.Context) error { // the result of the creation counts
						time.Sleep(bubble.Moment)
						err := ensureMissing(ctx, c, inner, nothing)
						tangle.results <- err
						return err
					})
				}
				go cross(a, "x", "y")
				go cross(b, "y", "x")
				time.Sleep(2500 * time.Millisecond)
				waits := s.waits(a).Waits
				require.NotEmpty(s, waits)
				require.Equal(s, "ensure", waits[0].Kind)

				time.Sleep(2500*time.Millisecond + 2*bubble.Moment)
				require.Len(s, tangle.results, 2)
				victims := tangle.victims()
				require.Len(s, victims, 1)
				require.ErrorIs(s, victims[0], holdfast.ErrDeadlock)
				require.NotErrorIs(s, victims[0], context.Canceled)
				require.False(s, s.Servers[0].DB().Exists("x") || s.Servers[0].DB().Exists("y"))
			})
		})
	}
}

func TestSlowCreationInsideItsOwnLockIsNoDeadlock(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c", holdfast.WithDeadlockBreaking())
		slow := func(context.Context) error { time.Sleep(10 * time.Second); return nil }
		inner := func(ctx context.Context) error { return ensureMissing(ctx, c, "entry", slow) }
		require.NoError(s, c.Lock("entry").Do(s.Ctx, inner))
		require.NoError(s, ensureMissing(s.Ctx, c, "entry", inner))
		require.Empty(s, s.found())
	})
}
