package rgroup_test

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rgroup"
)

// The timing of joins, kills and pauses is tested in fake time, in integration/simulation/primitives.

// start runs a member whose function reports each shard, and returns when its context is canceled.
func start(ctx context.Context, g *rgroup.Group, shards ...string) (started <-chan string, result <-chan error) {
	names, done := make(chan string, 100), make(chan error, 1)
	go func() {
		done <- g.Run(ctx, shards, func(ctx context.Context, s rgroup.Shard) error {
			names <- s.Name
			<-ctx.Done()
			return errors.New("any error counts as a normal return now")
		})
	}()
	return names, done
}

func TestShutdownPassesTheShardsOn(t *testing.T) {
	t.Parallel()
	name, a, b := rand.Text(), clienttest.Connect(t, holdfast.WithLabel("a")), clienttest.Connect(t, holdfast.WithLabel("b"))
	startedA, resultA := start(t.Context(), a.Group(name), "x", "y", "x")
	require.ElementsMatch(t, []string{"x", "y"}, []string{redistest.Receive(t, startedA, "a shard starts"), redistest.Receive(t, startedA, "a shard starts")})
	ctx, stop := context.WithCancel(t.Context())
	startedB, resultB := start(ctx, b.Group(name), "y", "x")
	require.Equal(t, "y", redistest.Receive(t, startedB, "a shard starts"))
	members, err := b.Group(name).Members(ctx)
	require.NoError(t, err)
	require.Equal(t, []rgroup.Member{{"a", a.ID(), []string{"x"}}, {"b", b.ID(), []string{"y"}}}, members)

	require.NoError(t, a.Shutdown(ctx))
	require.ErrorIs(t, redistest.Receive(t, resultA, "Run returns"), holdfast.ErrClosed)
	require.Equal(t, "x", redistest.Receive(t, startedB, "a shard starts"))
	stop()
	require.ErrorIs(t, redistest.Receive(t, resultB, "Run returns"), context.Canceled)
	require.Empty(t, b.Holds())
}

func TestErrorOfOneShardEndsRun(t *testing.T) {
	t.Parallel()
	c, broken, calls := clienttest.Connect(t), errors.New("broken"), 0
	g := c.Group(rand.Text())
	err := g.Run(t.Context(), []string{"good", "bad"}, func(ctx context.Context, s rgroup.Shard) error {
		if s.Name == "good" {
			<-ctx.Done()
		} else if calls++; calls == 2 { // after nil it is called again
			return broken
		}
		return nil
	})
	require.ErrorIs(t, err, broken)
	require.ErrorContains(t, err, `shard "bad"`)
	require.Empty(t, c.Holds())
	members, err := g.Members(t.Context())
	require.NoError(t, err)
	require.Empty(t, members)
}

func TestBadInput(t *testing.T) {
	t.Parallel()
	c, ctx, idle := clienttest.Connect(t), t.Context(), func(context.Context, rgroup.Shard) error { return nil }
	g := c.Group(rand.Text())
	tooMany := make([]string, 10_001)
	for i := range tooMany {
		tooMany[i] = rand.Text()
	}
	for _, shards := range [][]string{{""}, {"a}"}, {"\xff"}, {strings.Repeat("a", 40_000)}, tooMany} {
		require.ErrorIs(t, g.Run(ctx, shards, idle), holdfast.ErrInvalid)
	}
	require.ErrorIs(t, g.Run(ctx, nil, nil), holdfast.ErrInvalid)
	require.ErrorIs(t, c.Group("").Run(ctx, nil, idle), holdfast.ErrInvalid)
	require.ErrorContains(t, g.SetShards([]string{"a"}), "call Serve or Run first")

	running, stop := context.WithCancel(ctx)
	started, result := start(running, g, "a")
	redistest.Receive(t, started, "a shard starts")
	require.ErrorContains(t, c.Group(g.Name()).Run(ctx, nil, idle), "already a member")
	stop()
	require.ErrorIs(t, redistest.Receive(t, result, "Run returns"), context.Canceled)

	require.NoError(t, redistest.For(t).Client(t).Set(ctx, "taken:holdfast:{taken}:group", "other data", 0).Err())
	require.ErrorIs(t, c.Group("taken").Run(ctx, nil, idle), holdfast.ErrInvalid)
	_, err := c.Group("taken").Members(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}
