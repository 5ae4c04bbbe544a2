package primitives

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
)

// requireKeyTTL checks that a key was given the TTL want within the last minutes.
func requireKeyTTL(t *testing.T, key string, want time.Duration) {
	t.Helper()
	ttl, err := redistest.For(t).Client(t).PTTL(t.Context(), key).Result()
	require.NoError(t, err)
	require.LessOrEqual(t, ttl, want+time.Second, key)
	require.Greater(t, ttl, want-5*time.Minute, key)
}

func TestTokenOutlivesItsLockByTheTTL(t *testing.T) {
	t.Parallel()
	ctx, c, key := t.Context(), clienttest.Connect(t, holdfast.WithTokenTTL(time.Hour)), tokenKeyOf(t.Name())
	l := c.FencedLock(t.Name())
	h, err := l.Lock(ctx, holdfast.Lease(2*time.Hour))
	require.NoError(t, err)
	requireKeyTTL(t, key, 3*time.Hour)
	require.NoError(t, h.Extend(ctx, 4*time.Hour))
	requireKeyTTL(t, key, 5*time.Hour)
	handle, err := h.Detach()
	require.NoError(t, err)
	requireKeyTTL(t, key, 5*time.Hour)
	h, err = c.Resume(ctx, handle, holdfast.Lease(8*time.Hour))
	require.NoError(t, err)
	requireKeyTTL(t, key, 9*time.Hour)
	require.NoError(t, h.Unlock(ctx))
	requireKeyTTL(t, key, time.Hour)

	h, err = l.Lock(ctx, holdfast.Lease(4*time.Hour), holdfast.AtLeast(2*time.Hour))
	require.NoError(t, err)
	require.NoError(t, h.Unlock(ctx))
	requireKeyTTL(t, key, 3*time.Hour)
	_, err = l.ForceUnlock(ctx)
	require.NoError(t, err)
	requireKeyTTL(t, key, time.Hour)

	require.NoError(t, redistest.For(t).Client(t).Del(ctx, key).Err()) // as if it had expired
	require.Greater(t, nextToken(t, c), h.Token())
}

func TestTokenAheadOfTheClockLastsUntilTheClockHasPassedIt(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t, holdfast.WithTokenTTL(time.Hour))
	for _, ahead := range []time.Duration{24 * time.Hour, 50 * 365 * 24 * time.Hour} {
		n := time.Now().Add(ahead).UnixMicro()
		require.NoError(t, c.FencedLock(t.Name()).RaiseToken(t.Context(), n))
		requireKeyTTL(t, tokenKeyOf(t.Name()), ahead+time.Hour)
		require.Equal(t, n+1, nextToken(t, c))
		requireKeyTTL(t, tokenKeyOf(t.Name()), ahead+time.Hour)
	}
}

func TestTokenExpiresOnlyIfItsLastHolderHasTheTTL(t *testing.T) {
	t.Parallel()
	c, key, last := clienttest.Connect(t, holdfast.WithTokenTTL(time.Hour)), tokenKeyOf(t.Name()), int64(0)
	for _, other := range []*holdfast.Client{clienttest.Connect(t), clienttest.Connect(t)} {
		theirs := nextToken(t, other)
		require.Greater(t, theirs, last)
		require.NoError(t, c.FencedLock(t.Name()).RaiseToken(t.Context(), theirs+1))
		require.EqualValues(t, -1, redistest.For(t).Client(t).PTTL(t.Context(), key).Val())
		last = nextToken(t, c)
		require.Greater(t, last, theirs+1)
		requireKeyTTL(t, key, time.Hour)
	}
}

func TestKeysOfAnElectionOutliveItsTermByTheTTL(t *testing.T) {
	t.Parallel()
	rdb, done := redistest.For(t).Client(t), errors.New("done")
	both := []string{tokenKeyOf(t.Name()), t.Name() + ":holdfast:{" + t.Name() + "}:leader"}
	e := clienttest.Connect(t, holdfast.WithTokenTTL(time.Hour)).Election(t.Name())
	require.Equal(t, done, e.Run(t.Context(), func(ctx context.Context, term relection.Term) error {
		require.NoError(t, term.Proclaim(ctx, "here"))
		for _, key := range both {
			requireKeyTTL(t, key, time.Hour+redistest.Never)
		}
		return done
	}))
	for _, key := range both {
		requireKeyTTL(t, key, time.Hour)
	}

	require.Equal(t, done, clienttest.Connect(t).Election(t.Name()).Run(t.Context(), func(ctx context.Context, term relection.Term) error {
		require.NoError(t, term.Proclaim(ctx, "there"))
		require.Greater(t, rdb.PTTL(ctx, both[1]).Val(), 99*365*24*time.Hour, "this leader doesn't extend the expiry")
		return done
	}))
}

func TestGroupWithTokenTTLLeavesOnlyKeysThatExpire(t *testing.T) {
	t.Parallel()
	rdb, done := redistest.For(t).Client(t), errors.New("done")
	g := clienttest.Connect(t, holdfast.WithTokenTTL(time.Hour)).Group(t.Name())
	require.ErrorIs(t, g.Run(t.Context(), []string{"a"}, func(context.Context, rgroup.Shard) error { return done }), done)
	left, err := rdb.Keys(t.Context(), "*"+t.Name()+":shard:*").Result()
	require.NoError(t, err)
	require.Contains(t, left, tokenKeyOf(t.Name()+":shard:a"))
	for _, key := range left {
		require.Positive(t, rdb.PTTL(t.Context(), key).Val(), key)
	}
}

func TestShortTokenTTLIsInvalid(t *testing.T) {
	t.Parallel()
	for _, d := range []time.Duration{-time.Hour, 0, time.Second - 1} {
		_, err := holdfast.New(redistest.For(t).Client(t), holdfast.WithTokenTTL(d))
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
}
