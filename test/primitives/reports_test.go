package primitives

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The simulation covers reports in depth. These tests need a real server.

func TestDeadlockAcrossAClusterIsBroken(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3)
	locks := []func(*holdfast.Client) holdfast.Locker{ // on three nodes
		func(c *holdfast.Client) holdfast.Locker { return c.Lock("{b}") },
		func(c *holdfast.Client) holdfast.Locker { return c.FairLock("{c}") },
		func(c *holdfast.Client) holdfast.Locker { return c.RWLock("{a}").Write() },
	}
	results, start := make(chan error), make(chan struct{})
	for i, lock := range locks {
		c := newClient(t, cluster.Client(t), holdfast.WithDeadlockBreaking(), holdfast.WithPrefix("app:"))
		h, err := lock(c).Lock(t.Context())
		require.NoError(t, err)
		go func() {
			<-start
			inner, err := locks[(i+1)%len(locks)](c).TryLock(h.Context(), holdfast.Wait(redistest.Hang))
			if err == nil {
				err = inner.Unlock(t.Context())
			}
			results <- errors.Join(err, h.Unlock(t.Context()))
		}()
	}
	close(start)
	err := errors.Join(<-results, <-results, <-results)
	require.ErrorIs(t, err, holdfast.ErrDeadlock)
	require.NotContains(t, err.Error(), "\n", "only one call fails")
	require.Equal(t, 6, strings.Count(err.Error(), "primitives/reports_test.go:"))
}

func TestLocksWorkIfReportsAreRefused(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, c := range []struct{ rule, warning string }{
		{"~a", "could not publish"},
		{"~* -hmget -hgetall", "grant HMGET"},
	} {
		t.Run(c.rule, func(t *testing.T) {
			t.Parallel()
			srv := redistest.Start(t)
			acl := []any{"acl", "setuser", "app", "on", ">secret", "&*", "+@all"}
			for word := range strings.FieldsSeq(c.rule) {
				acl = append(acl, word)
			}
			require.NoError(t, srv.Client(t).Do(t.Context(), acl...).Err())
			var log redistest.Diary
			limited := newClient(t, srv.Client(t, func(o *redis.Options) { o.Username, o.Password = "app", "secret" }),
				holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
			h, err := newClient(t, srv.Client(t)).Lock("a").Lock(t.Context())
			require.NoError(t, err)
			admin := srv.Client(t) // the waiter reads the reports only once a minute, so the holder's must be there by then
			redistest.Eventually(t, func() bool { return exists(t, admin, inspect.ReportsName) }, "the hold is not reported")
			waiting := async(func() (*holdfast.Hold, error) { return limited.Lock("a").Lock(t.Context()) })
			redistest.Eventually(t, func() bool {
				return strings.Contains(log.String(), "slow wait") && strings.Contains(log.String(), c.warning)
			}, "the log has no slow wait, or no warning")
			_, err = limited.Waits(t.Context())
			require.ErrorIs(t, err, holdfast.ErrDenied)

			require.NoError(t, h.Unlock(t.Context()))
			require.NoError(t, redistest.Receive(t, waiting, "the lock").err)
		})
	}
}
