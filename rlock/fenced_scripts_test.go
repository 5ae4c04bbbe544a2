package rlock

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

func raiseToken(n int64) func(lock.Args) script.Call {
	return func(s lock.Args) script.Call {
		return script.NewCall(raiseTokenScript, []string{s.Key, tokenKey(s.Key)}, s.Deadline, n, 0)
	}
}

func deleteToken(s lock.Args) script.Call {
	return script.NewCall(deleteTokenScript, []string{s.Key, tokenKey(s.Key)}, s.Deadline)
}

// future is a token that is ahead of the server's clock, so the tokens after it count up.
const future int64 = 4e15

// newFencedBench returns a test bench whose state includes the last token, as its distance from future.
func newFencedBench(t *testing.T) *scripttest.Scripts {
	b := newBench(t)
	require.NoError(t, b.Redis.Set(t.Context(), tokenKey(b.Key), future, 0).Err())
	look := b.Look
	b.Look = func() string {
		require.LessOrEqual(t, b.Redis.PTTL(t.Context(), tokenKey(b.Key)).Val(), time.Duration(0), "a token doesn't expire")
		token, err := b.Redis.Get(t.Context(), tokenKey(b.Key)).Int64()
		if errors.Is(err, redis.Nil) {
			return look() + " | "
		}
		require.NoError(t, err)
		return fmt.Sprint(look(), " | ", token-future)
	}
	return b
}

// Delayed duplicates of an acquire may leave gaps between tokens, but never issue a token twice.
func TestDelayedFencedScriptsKeepTheHolder(t *testing.T) {
	t.Parallel()
	const gone, done, taken = scripttest.Gone, scripttest.Done, scripttest.Taken
	k := fencedKind
	b := newFencedBench(t)
	b.Takes("a acquires", k.Acquire, as("a:x:1", 1, m30), done, done, "a:x:1#1=30m0s | 1")
	b.Does("a re-enters", k.Update, as("a:x:1", 2, m60), done, done, "a:x:1#2=1h0m0s | 1")
	b.Takes("b finds it busy", k.Acquire, as("b:y:1", 1, m120), taken, taken, "a:x:1#2=1h0m0s | 1")
	b.Takes("a acquires with a new ID", k.Acquire, as("a:x:2", 1, m90), done, done, "a:x:2#1=1h30m0s | 2")
	b.Does("a releases", k.Release, as("a:x:2", 0, 0), done, gone, "free | 2")
	b.Does("the token is raised", raiseToken(future+100), lock.Args{}, done, done, "free | 100")
	b.Does("it never decreases", raiseToken(future+50), lock.Args{}, done, done, "free | 100")
	b.Takes("b acquires", k.Acquire, as("b:y:2", 1, m30), done, done, "b:y:2#1=30m0s | 101")
	b.Does("b is forced out", k.ForceRelease, force("b:y:2"), done, gone, "free | 101")
}

func TestDeleteTokenRequiresAFreeLock(t *testing.T) {
	t.Parallel()
	b := newFencedBench(t)
	b.Run(fencedKind.Acquire, as("a:x:1", 1, m30), m60)
	require.EqualValues(t, scripttest.Taken, b.Run(deleteToken, lock.Args{}, m60)[0])
	require.Equal(t, "a:x:1#1=30m0s | 1", b.Look())
	b.Run(fencedKind.Release, as("a:x:1", 0, 0), m60)
	require.EqualValues(t, scripttest.Done, b.Run(deleteToken, lock.Args{}, m60)[0])
	require.Equal(t, "free | ", b.Look())
	require.EqualValues(t, scripttest.Gone, b.Run(deleteToken, lock.Args{}, m60)[0])
}

// The reply contains the token, which is larger than all earlier tokens of any holder.
func TestFencedTokensGrow(t *testing.T) {
	t.Parallel()
	b := newFencedBench(t)
	last := int64(0)
	for i, holder := range []string{"a:x:1", "a:x:1", "a:x:2", "b:y:1", "a:x:3"} {
		reply := b.Run(fencedKind.Acquire, as(holder, 1, m30), m60)
		require.EqualValues(t, scripttest.Done, reply[0])
		require.Greater(t, reply[3], last, i)
		last = reply[3]
		if i >= 2 {
			b.Run(fencedKind.Release, as(holder, 0, 0), m60)
		}
	}
}

// If the token key holds no token that can be incremented, the script fails before it writes anything.
func TestFencedScriptsRejectAnInvalidToken(t *testing.T) {
	t.Parallel()
	redistest.For(t) // one server for all subtests
	for name, bad := range map[string]any{
		"text": "abc", "empty": "", "fraction": "1.5", "negative": "-3", "space": " 1", "zeros": "007", "exponent": "1e3",
		"the last": "4503599627370495", "beyond": "9223372036854775807", "huge": "123456789012345678901234567890",
		"list": nil,
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			key := tokenKey(b.Key)
			if bad == nil {
				require.NoError(t, b.Redis.RPush(t.Context(), key, "x").Err())
			} else {
				require.NoError(t, b.Redis.Set(t.Context(), key, bad, 0).Err())
			}
			before := b.Redis.Dump(t.Context(), key).Val()
			require.EqualValues(t, scripttest.BadToken, b.Run(fencedKind.Acquire, as("a:x:1", 1, m30), m60)[0])
			require.Equal(t, free, b.Look())

			// The same applies if the client already holds the lock.
			b.Run(plainKind.Acquire, as("a:x:1", 1, m30), m60)
			require.EqualValues(t, scripttest.BadToken, b.Run(fencedKind.Acquire, as("a:x:2", 2, m90), m120)[0])
			require.Equal(t, "a:x:1#1=30m0s", b.Look())
			b.Run(plainKind.Release, as("a:x:1", 0, 0), m60)

			if name != "the last" && name != "beyond" && name != "huge" { // valid tokens, but too large to increment
				for _, change := range []func(lock.Args) script.Call{raiseToken(7), deleteToken} {
					require.EqualValues(t, scripttest.BadToken, b.Run(change, lock.Args{}, m60)[0])
				}
			}
			require.Equal(t, before, b.Redis.Dump(t.Context(), key).Val())
		})
	}
}

func TestLargestTokensAreExact(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	require.NoError(t, b.Redis.Set(t.Context(), tokenKey(b.Key), lock.MaxToken-2, 0).Err())
	for i, token := range []int64{lock.MaxToken - 1, lock.MaxToken} {
		require.Equal(t, token, b.Run(fencedKind.Acquire, as(fmt.Sprint("a:x:", i), 1, m30), m60)[3])
	}
	require.EqualValues(t, scripttest.BadToken, b.Run(fencedKind.Acquire, as("a:x:3", 1, m30), m60)[0])
}

// A spin lock's scripts publish nothing, and report no subscribers.
func TestSpinScriptsPublishNothing(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	sub := b.Redis.PSubscribe(t.Context(), "*")
	t.Cleanup(func() { _ = sub.Close() })
	_, err := sub.Receive(t.Context()) // confirmed
	require.NoError(t, err)
	require.Empty(t, spinKind(ExponentialBackoff{}).Channel("key"))
	quiet := func(make func(lock.Args) script.Call) func(lock.Args) script.Call {
		return func(s lock.Args) script.Call {
			s.Channel = ""
			return make(s)
		}
	}
	for _, end := range []func(lock.Args) script.Call{plainKind.Release, plainKind.ForceRelease} {
		b.Run(plainKind.Acquire, as("a:x:1", 1, m30), m60)
		state := as("a:x:1", 0, 0)
		state.Holders = []string{"a:x:1"}
		reply := b.Run(quiet(end), state, m60)
		require.Equal(t, []int64{scripttest.Done, 0}, []int64{reply[0], reply[len(reply)-1]}, "no subscribers")
		require.Equal(t, free, b.Look())
	}
	require.NoError(t, b.Redis.Publish(t.Context(), "the end of "+t.Name(), "").Err())
	for {
		m, err := sub.ReceiveMessage(t.Context())
		require.NoError(t, err)
		if m.Channel == "the end of "+t.Name() {
			return
		}
		require.Failf(t, "a script published", "on the channel %q", m.Channel)
	}
}
