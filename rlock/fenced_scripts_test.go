package rlock

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

func raiseToken(n int64) func(lock.Args) script.Call {
	return func(s lock.Args) script.Call {
		return script.NewCall(raiseTokenScript, []string{s.Key, tokenKey(s.Key)}, s.Deadline, n)
	}
}

func deleteToken(s lock.Args) script.Call {
	return script.NewCall(deleteTokenScript, []string{s.Key, tokenKey(s.Key)}, s.Deadline)
}

// newFencedBench makes a bench that looks at the last token, too.
func newFencedBench(t *testing.T) *scripttest.Scripts {
	b := newBench(t)
	look := b.Look
	b.Look = func() string {
		require.LessOrEqual(t, b.Redis.PTTL(t.Context(), tokenKey(b.Key)).Val(), s30*0, "a token doesn't expire")
		return look() + " | " + b.Redis.Get(t.Context(), tokenKey(b.Key)).Val()
	}
	return b
}

// Late copies of takes may leave gaps between tokens, but give none twice.
func TestFencedScriptsLeaveHoldersAloneWhenTheyComeLate(t *testing.T) {
	const gone, done, taken = scripttest.Gone, scripttest.Done, scripttest.Taken
	k := fencedKind
	b := newFencedBench(t)
	b.Takes("a takes it", k.Acquire, as("a:x:1", 1, s30), done, done, "a:x:1#1=30s | 1")
	b.Does("a enters again", k.Update, as("a:x:1", 2, s60), done, done, "a:x:1#2=1m0s | 1")
	b.Takes("b is refused", k.Acquire, as("b:y:1", 1, s120), taken, taken, "a:x:1#2=1m0s | 1")
	b.Takes("a takes it anew", k.Acquire, as("a:x:2", 1, s90), done, done, "a:x:2#1=1m30s | 2")
	b.Does("a frees it", k.Release, as("a:x:2", 0, 0), done, gone, "free | 2")
	b.Does("the token is raised", raiseToken(100), lock.Args{}, done, done, "free | 100")
	b.Does("it doesn't fall", raiseToken(50), lock.Args{}, done, done, "free | 100")
	b.Takes("b takes it", k.Acquire, as("b:y:2", 1, s30), done, done, "b:y:2#1=30s | 101")
	b.Does("b is forced out", k.ForceRelease, force("b:y:2"), done, gone, "free | 101")
}

// Only the token of a name that nobody holds goes.
func TestDeleteToken(t *testing.T) {
	b := newFencedBench(t)
	require.EqualValues(t, scripttest.Gone, b.Run(deleteToken, lock.Args{}, s60)[0])
	b.Run(fencedKind.Acquire, as("a:x:1", 1, s30), s60)
	require.EqualValues(t, scripttest.Taken, b.Run(deleteToken, lock.Args{}, s60)[0])
	require.Equal(t, "a:x:1#1=30s | 1", b.Look())
	b.Run(fencedKind.Release, as("a:x:1", 0, 0), s60)
	require.EqualValues(t, scripttest.Done, b.Run(deleteToken, lock.Args{}, s60)[0])
	require.Equal(t, "free | ", b.Look())
}

// The answer tells the token, which is larger than every one before, whoever had it.
func TestFencedTokensGrow(t *testing.T) {
	b := newFencedBench(t)
	last := int64(0)
	for i, holder := range []string{"a:x:1", "a:x:1", "a:x:2", "b:y:1", "a:x:3"} {
		answer := b.Run(fencedKind.Acquire, as(holder, 1, s30), s60)
		require.EqualValues(t, scripttest.Done, answer[0])
		require.Greater(t, answer[3], last, i)
		last = answer[3]
		if i >= 2 {
			b.Run(fencedKind.Release, as(holder, 0, 0), s60)
		}
	}
}

// What isn't a token that can grow is refused before anything is written.
func TestFencedTokenKeyHoldsSomethingElse(t *testing.T) {
	for what, bad := range map[string]any{
		"text": "abc", "empty": "", "fraction": "1.5", "negative": "-3", "space": " 1", "zeros": "007", "exponent": "1e3",
		"the last": "4503599627370495", "beyond": "9223372036854775807", "huge": "123456789012345678901234567890",
		"list": nil,
	} {
		t.Run(what, func(t *testing.T) {
			b := newBench(t)
			key := tokenKey(b.Key)
			if bad == nil {
				require.NoError(t, b.Redis.RPush(t.Context(), key, "x").Err())
			} else {
				require.NoError(t, b.Redis.Set(t.Context(), key, bad, 0).Err())
			}
			before := b.Redis.Dump(t.Context(), key).Val()
			require.EqualValues(t, scripttest.BadToken, b.Run(fencedKind.Acquire, as("a:x:1", 1, s30), s60)[0])
			require.Equal(t, free, b.Look())

			// The same for a client that has the lock already.
			b.Run(plainKind.Acquire, as("a:x:1", 1, s30), s60)
			require.EqualValues(t, scripttest.BadToken, b.Run(fencedKind.Acquire, as("a:x:2", 2, s90), s120)[0])
			require.Equal(t, "a:x:1#1=30s", b.Look())
			b.Run(plainKind.Release, as("a:x:1", 0, 0), s60)

			if what != "the last" && what != "beyond" && what != "huge" { // those are tokens, but can't grow
				for _, change := range []func(lock.Args) script.Call{raiseToken(7), deleteToken} {
					require.EqualValues(t, scripttest.BadToken, b.Run(change, lock.Args{}, s60)[0])
				}
			}
			require.Equal(t, before, b.Redis.Dump(t.Context(), key).Val())
		})
	}
}

// The largest tokens come through exactly.
func TestFencedTokensNearTheLimit(t *testing.T) {
	b := newBench(t)
	require.NoError(t, b.Redis.Set(t.Context(), tokenKey(b.Key), lock.MaxToken-2, 0).Err())
	for i, token := range []int64{lock.MaxToken - 1, lock.MaxToken} {
		require.Equal(t, token, b.Run(fencedKind.Acquire, as(fmt.Sprint("a:x:", i), 1, s30), s60)[3])
	}
	require.EqualValues(t, scripttest.BadToken, b.Run(fencedKind.Acquire, as("a:x:3", 1, s30), s60)[0])
}

// The spin lock publishes nothing, and says so to its client.
func TestSpinScriptsPublishNothing(t *testing.T) {
	b := newBench(t)
	heard := b.Redis.PSubscribe(t.Context(), "*")
	t.Cleanup(func() { _ = heard.Close() })
	_, err := heard.Receive(t.Context()) // confirmed
	require.NoError(t, err)
	require.Empty(t, spinKind(ExponentialBackoff{}).Channel("key"))
	quiet := func(make func(lock.Args) script.Call) func(lock.Args) script.Call {
		return func(s lock.Args) script.Call {
			s.Channel = ""
			return make(s)
		}
	}
	for _, end := range []func(lock.Args) script.Call{plainKind.Release, plainKind.ForceRelease} {
		b.Run(plainKind.Acquire, as("a:x:1", 1, s30), s60)
		state := as("a:x:1", 0, 0)
		state.Holders = []string{"a:x:1"}
		answer := b.Run(quiet(end), state, s60)
		require.Equal(t, []int64{scripttest.Done, 0}, []int64{answer[0], answer[len(answer)-1]}, "nobody listens")
		require.Equal(t, free, b.Look())
	}
	require.NoError(t, b.Redis.Publish(t.Context(), "the end of "+t.Name(), "").Err())
	for {
		m, err := heard.ReceiveMessage(t.Context())
		require.NoError(t, err)
		if m.Channel == "the end of "+t.Name() {
			return
		}
		require.NotContains(t, m.Channel, "channel", "of the bench")
	}
}
