package dial

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

func TestHandshakeOutlastsTheDialTimeoutButNotACancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lasts := func(ctx context.Context) time.Duration {
			start := time.Now()
			handshake, cancel := handshakeContext(ctx)
			defer cancel()
			<-handshake.Done()
			return time.Since(start)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		require.Equal(t, handshakeTimeout, lasts(ctx))

		ctx, cancel = context.WithTimeout(t.Context(), 3*time.Second)
		time.AfterFunc(time.Second, cancel)
		require.Equal(t, time.Second, lasts(ctx))
	})
}

func TestWhatHappensToASlowHandshake(t *testing.T) {
	for url, want := range map[string]slowHandshake{
		"rediss://h":                            prolongsDial,
		"rediss+sentinel://h?master=m":          prolongsDial,
		"rediss+cluster://h":                    outlastsDial,
		"rediss+cluster://h?dial_timeout=1s":    endsWithDial,
		"rediss+cluster://h?max_active_conns=2": endsWithDial,
	} {
		u, err := ParseURL(url)
		require.NoError(t, err)
		require.Equal(t, want, slowHandshakeOf(u), url)
	}
}

func TestShortCommandTimeoutLeavesTimeForTheHandshakeOfACluster(t *testing.T) {
	const short = 200 * time.Millisecond
	for url, want := range map[string]time.Duration{
		"rediss+cluster://h": leastDialTimeout, "redis+cluster://h": short, "rediss+cluster://h?dial_timeout=1s": time.Second,
	} {
		rdb, err := NewClient(url, Defaults{DialTimeout: short})
		require.NoError(t, err)
		require.Equal(t, want, rdb.(*redis.ClusterClient).Options().DialTimeout, url)
		require.NoError(t, rdb.Close())
	}
}
