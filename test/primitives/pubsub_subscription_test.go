package primitives

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// These tests cover the cost of subscriptions and their cleanup.

// subscribers returns the number of connections with subscriptions.
func subscribers(t *testing.T, rdb *redis.Client) int {
	t.Helper()
	list, err := rdb.Do(context.Background(), "client", "list", "type", "pubsub").Text()
	require.NoError(t, err)
	return strings.Count(list, "\n")
}

func channels(t *testing.T, rdb *redis.Client) int {
	t.Helper()
	names, err := rdb.PubSubChannels(context.Background(), "*").Result()
	require.NoError(t, err)
	return len(names)
}

// served returns how often a server ran a command, and how often it rejected it.
func served(t *testing.T, rdb *redis.Client, command string) (calls, rejected int) {
	t.Helper()
	info, err := rdb.Info(context.Background(), "commandstats").Result()
	require.NoError(t, err)
	m := regexp.MustCompile(`cmdstat_` + command + `:calls=(\d+),.*rejected_calls=(\d+)`).FindStringSubmatch(info)
	if m == nil {
		return 0, 0
	}
	calls, err = strconv.Atoi(m[1])
	require.NoError(t, err)
	rejected, err = strconv.Atoi(m[2])
	require.NoError(t, err)
	return calls, rejected
}

func TestOneConnectionForAllWaiters(t *testing.T) {
	t.Parallel()
	const names, each = 50, 4
	holder, c, admin := connect(t), connect(t), redistest.For(t).Client(t)
	var holds []*rlock.Hold
	for i := range names {
		h, err := holder.Lock(fmt.Sprint("n", i)).Lock(t.Context())
		require.NoError(t, err)
		holds = append(holds, h)
	}
	var g errgroup.Group
	for i := range names * each {
		g.Go(func() error {
			return c.Lock(fmt.Sprint("n", i%names)).Do(t.Context(), func(context.Context) error { return nil })
		})
	}
	eventually(t, "one connection has all names", func() bool { return channels(t, admin) == names && subscribers(t, admin) == 1 })
	for _, h := range holds {
		require.NoError(t, h.Unlock(t.Context()))
	}
	served := async(func() (*rlock.Hold, error) { return nil, g.Wait() })
	require.NoError(t, redistest.Receive(t, served, "all waiters are served").err)
}

func TestPubSubNotAllowed(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		rules []any
		mute  bool // PUBLISH is denied too
	}{
		"no channels":      {[]any{"+@all", "resetchannels"}, true},
		"no SUBSCRIBE":     {[]any{"+@all", "-subscribe", "allchannels"}, false},
		"no pub/sub group": {[]any{"+@all", "-@pubsub", "resetchannels"}, true},
	} {
		t.Run(what, func(t *testing.T) {
			srv := redistest.Start(t)
			admin := srv.Client(t)
			rules := append([]any{"acl", "setuser", "app", "reset", "on", ">secret", "allkeys"}, c.rules...)
			require.NoError(t, admin.Do(t.Context(), rules...).Err())
			as := func(o *redis.Options) { o.Username, o.Password = "app", "secret" }
			p1 := newParty(t, srv.Client(t, as))
			p2 := newParty(t, srv.Client(t, as), holdfast.WithPollFallback(20*time.Millisecond))

			a, err := p1.Lock("n").Lock(t.Context())
			require.NoError(t, err)
			require.NoError(t, a.Unlock(t.Context()))
			require.False(t, exists(t, admin, "n"), "the notification's failure kept the lock")

			// A waiter in another process falls back to polling.
			a, err = p1.Lock("n").Lock(t.Context())
			require.NoError(t, err)
			b := async(func() (*rlock.Hold, error) { return p2.Lock("n").Lock(t.Context()) })
			eventually(t, "the denied SUBSCRIBE is logged", func() bool { return p2.log.count("SUBSCRIBE was refused") > 0 })
			require.Contains(t, p2.log.String(), "NOPERM")
			require.NoError(t, a.Unlock(t.Context()))
			v := redistest.Receive(t, b, "the waiter polls")
			require.NoError(t, v.err)
			publishDenied := func() bool { return p1.log.count("PUBLISH is denied") > 0 }
			if c.mute {
				eventually(t, "the denied PUBLISH is logged", publishDenied)
			}
			require.Equal(t, c.mute, publishDenied(), p1.log)

			// A waiter in the same process is woken directly, without polling.
			d := async(func() (*rlock.Hold, error) { return p1.Lock("n").Lock(t.Context()) })
			eventually(t, "the denied SUBSCRIBE is logged", func() bool { return p1.log.count("SUBSCRIBE was refused") > 0 })
			require.Empty(t, d)
			opened, err := p1.Lock("n").ForceUnlock(t.Context())
			require.NoError(t, err)
			require.True(t, opened)
			w := redistest.Receive(t, d, "the waiter is woken")
			require.NoError(t, w.err)
			require.ErrorIs(t, v.hold.Unlock(t.Context()), holdfast.ErrLost)
			require.NoError(t, w.hold.Unlock(t.Context()))
			require.False(t, exists(t, admin, "n"))
		})
	}
}
