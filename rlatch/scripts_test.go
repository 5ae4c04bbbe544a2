package rlatch

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/copies"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// bench runs operations on a latch, each with its duplicates.
type bench struct {
	*Latch
	*copies.Bench
	t   *testing.T
	rdb *redis.Client
}

func newBench(t *testing.T, name string) *bench {
	b := &bench{t: t, rdb: redistest.For(t).Client(t)}
	scripts := runner.New(b.rdb)
	b.Latch = NewLatch(&core.Services{
		Notify:   &notify.Notifier{},
		Runner:   scripts,
		Numbered: numbered.New(numbered.Config{Runner: scripts}),
		Waits:    &wait.Loop{},
		MapName:  func(n string) string { return n },
	}, name)
	require.NoError(t, b.rdb.Del(t.Context(), name, name+":record", b.openedKey).Err())
	b.Bench = copies.New(t, b.rdb, b.state, latchScript, name, b.openedKey)
	return b
}

func (b *bench) set(n int64) numbered.Operation {
	return numbered.Operation{Verb: "set", Args: script.ArgsOf(n, b.channel)}
}

func (b *bench) countDown() numbered.Operation {
	return numbered.Operation{Verb: "countdown", Args: script.ArgsOf(b.channel)}
}

func (b *bench) remove() numbered.Operation {
	return numbered.Operation{Verb: "delete", Args: script.ArgsOf(b.channel)}
}

func (b *bench) run(s numbered.Operation) string {
	b.t.Helper()
	return b.Run(s.Verb, s.Args)
}

func (b *bench) check(seen ...any) int64 {
	b.t.Helper()
	reply := b.obj.Svc.Runner.Once(b.t.Context(), b.awaitCall(seen...))
	require.NoError(b.t, reply.Err)
	return reply.Int()
}

// state is the count, and whether the latch was opened before.
func (b *bench) state() string {
	b.t.Helper()
	ctx := context.Background()
	opened := b.rdb.Get(ctx, b.openedKey).Val()
	return fmt.Sprint(b.rdb.Get(ctx, b.obj.RedisKey()).Val(), " ", opened != "" && opened != "0")
}

// Duplicates of a request do not change the count, whenever they arrive.
func TestDuplicateRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	b := newBench(t, t.Name())
	for _, s := range []struct {
		name      string
		step      numbered.Operation
		wantReply string
		state     string
	}{
		{"an open latch is counted down", b.countDown(), "0", " false"},
		{"there is nothing to delete", b.remove(), "0", " false"},
		{"set to 0", b.set(0), "1", " false"},
		{"set to 3", b.set(3), "1", "3 false"},
		{"set to 5, too late", b.set(5), "0", "3 false"},
		{"3 to 2", b.countDown(), "1", "2 false"},
		{"2 to 1", b.countDown(), "1", "1 false"},
		{"1 to 0", b.countDown(), "2", " true"},
		{"0 stays 0", b.countDown(), "0", " true"},
		{"a round of 2", b.set(2), "1", "2 true"},
		{"set to 0, too late", b.set(0), "0", "2 true"},
		{"deleted", b.remove(), "1", " true"},
		{"a round of 4", b.set(4), "1", "4 true"},
		{"4 to 3", b.countDown(), "1", "3 true"},
	} {
		if s.name == "1 to 0" {
			b.check() // adds a waiter
		}
		require.Equal(t, s.wantReply, b.run(s.step), s.name)
		require.Equal(t, s.state, b.state(), s.name)
	}
	ttl, err := b.rdb.PTTL(t.Context(), b.openedKey).Result()
	require.NoError(t, err)
	require.Positive(t, ttl, "private keys don't stay")
}

func TestOpenLatchLeavesOneKeyThatExpires(t *testing.T) {
	t.Parallel()
	b := newBench(t, t.Name())
	b.run(b.set(1))
	require.Equal(t, "2", b.run(b.countDown()))
	require.Zero(t, b.rdb.Exists(t.Context(), b.obj.RedisKey()).Val())
	ttl := b.rdb.PTTL(t.Context(), b.openedKey).Val()
	require.Positive(t, ttl)
	require.LessOrEqual(t, ttl, leastOpenedTTL)
}

// A waiter that began before the latch opened returns, whichever round is running at its next check,
// and whether or not the opening is still recorded.
func TestAwaitScriptDetectsTheEndOfItsRound(t *testing.T) {
	t.Parallel()
	b := newBench(t, t.Name())
	b.run(b.set(1))
	first := b.check()
	require.EqualValues(t, codeClosedBase, first, "never opened before")
	require.EqualValues(t, first, b.check(first-codeClosedBase), "still the same round")

	require.Equal(t, "2", b.run(b.countDown()))
	require.EqualValues(t, 0, b.check(first-codeClosedBase))
	b.run(b.set(1))
	require.EqualValues(t, 0, b.check(first-codeClosedBase), "its round is over")

	second := b.check()
	require.Greater(t, second, first)
	require.EqualValues(t, second, b.check(second-codeClosedBase), "the round before is none of its business")
	require.NoError(t, b.rdb.Del(t.Context(), b.openedKey).Err())
	require.Greater(t, b.check(second-codeClosedBase), int64(codeBadValue), "an expired note says nothing")
	require.Greater(t, b.check(second-codeClosedBase), int64(codeBadValue), "nor does its replacement")
	require.Equal(t, "1", b.run(b.remove()))
	b.run(b.set(1))
	require.EqualValues(t, 0, b.check(second-codeClosedBase))
}

// The messages and keys after each call match those recorded from Redisson 4.7.0 (chapters
// CountDownLatch and CountDownLatch name with braces).
func TestWireLayout(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"latch-wire-n", "latch-wire{y}z"} {
		b := newBench(t, name)
		ctx := t.Context()
		sub := b.rdb.Subscribe(ctx, "redisson_countdownlatch__channel__{"+name+"}")
		t.Cleanup(func() { require.NoError(t, sub.Close()) })
		_, err := sub.Receive(ctx)
		require.NoError(t, err)
		heard := func(want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(ctx, redistest.Hang)
			defer cancel()
			m, err := sub.ReceiveMessage(ctx)
			require.NoError(t, err)
			require.Equal(t, want, m.Payload)
		}
		b.run(b.set(2))
		heard("1")
		require.Equal(t, "2", b.rdb.Get(ctx, name).Val())
		require.Equal(t, time.Duration(-1), b.rdb.PTTL(ctx, name).Val())
		b.run(b.set(5)) // publishes nothing
		b.run(b.countDown())
		require.Equal(t, "1", b.rdb.Get(ctx, name).Val())
		b.run(b.countDown())
		heard("0")
		require.Zero(t, b.rdb.Exists(ctx, name).Val())
		b.run(b.countDown()) // publishes nothing
		b.run(b.set(1))
		heard("1")
		b.run(b.remove())
		heard("1")
	}
}

// Command names are literals, and scripts touch only what KEYS and ARGV name.
func TestScriptSources(t *testing.T) {
	for _, s := range []*script.Script{awaitScript, latchScript} {
		require.NotRegexp(t, `redis\.p?call\(\s*[^'\s]`, s.Source(), s.Name())
	}
}
