package faults

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// whileItMoves calls f while the slot of a name is on its way to the other one of two nodes. Redis then
// stops a script at any key that isn't there: also at one that the script itself has just emptied. The
// move goes on when f is done, or has been turned away.
func whileItMoves(t *testing.T, cluster *redistest.Cluster, name string, f func() error) error {
	t.Helper()
	slot, to := keys.Slot(name), cluster.Nodes()[0]
	from := cluster.Owner(t, slot)
	if to == from {
		to = cluster.Nodes()[1]
	}
	rdb, result := from.Client(t), make(chan error, 1)
	require.NoError(t, rdb.ConfigResetStat(t.Context()).Err())
	cluster.MoveSlot(t, slot, to, func() {
		go func() { result <- f() }()
		redistest.Eventually(t, 10*time.Second, func() bool {
			stats := rdb.Info(t.Context(), "errorstats").Val()
			return len(result) > 0 || strings.Contains(stats, "errorstat_ERR") || strings.Contains(stats, "errorstat_TRYAGAIN")
		}, "the call reaches the node")
	})
	return <-result
}

// A lock that changes its holder while its slot moves isn't free in between, nor afterwards.
func TestNoLockOpensWhileItsSlotMoves(t *testing.T) {
	t.Parallel() // a cluster of its own
	cluster := redistest.StartCluster(t, 2)
	rdb := cluster.Client(t)
	// Scripts run on the old node only if all their keys are there. Those of waiters are made up here.
	waiters := func(names ...string) func(*testing.T, string) {
		return func(t *testing.T, name string) {
			for _, helper := range names {
				soon := redis.Z{Score: float64(time.Now().Add(time.Minute).UnixMilli()), Member: "other:go:1"}
				switch helper {
				case "redisson_lock_queue":
					require.NoError(t, rdb.RPush(t.Context(), keys.Prefixed(helper, name), soon.Member).Err())
				case "redisson_lock_timeout":
					require.NoError(t, rdb.ZAdd(t.Context(), keys.Prefixed(helper, name), soon).Err())
				default:
					require.NoError(t, rdb.ZAdd(t.Context(), keys.Suffixed(name, helper), soon).Err())
				}
			}
		}
	}
	both := waiters("holdfast:writers", "holdfast:readers")
	for kind, k := range map[string]struct {
		lock    func(*holdfast.Client, string) holdfast.Locker
		waiters func(*testing.T, string)
	}{
		"plain":  {func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) }, waiters()},
		"fenced": {func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) }, waiters()},
		"fair":   {func(c *holdfast.Client, name string) holdfast.Locker { return c.FairLock(name) }, waiters("redisson_lock_queue", "redisson_lock_timeout", "holdfast:alive")},
		"read":   {func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Read() }, both},
		"write":  {func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Write() }, both},
	} {
		// Each returns what is done while the slot moves.
		for what, prepare := range map[string]func(*testing.T, *holdfast.Client, *holdfast.Hold) func() error{
			"unlock with a minimum time": func(t *testing.T, _ *holdfast.Client, h *holdfast.Hold) func() error {
				require.NoError(t, h.AtLeast(20*time.Second))
				return func() error { return h.Unlock(t.Context()) }
			},
			"detach": func(_ *testing.T, _ *holdfast.Client, h *holdfast.Hold) func() error {
				return func() error { _, err := h.Detach(); return err }
			},
			"resume": func(t *testing.T, c *holdfast.Client, h *holdfast.Hold) func() error {
				handle, err := h.Detach()
				require.NoError(t, err)
				return func() error { _, err := c.Resume(t.Context(), handle); return err }
			},
		} {
			t.Run(kind+"/"+what, func(t *testing.T) {
				c := newClient(t, rdb)
				h, err := k.lock(c, t.Name()).Lock(t.Context())
				require.NoError(t, err)
				do := prepare(t, c, h)
				k.waiters(t, t.Name())
				err = whileItMoves(t, cluster, t.Name(), do)
				holders := slices.DeleteFunc(rdb.HKeys(t.Context(), t.Name()).Val(), func(field string) bool { return field == "mode" })
				require.Len(t, holders, 1, "the call said: %v", err)
				require.NoError(t, err)
			})
		}
	}

	nothing := func(context.Context) error { return nil }
	t.Run("a fencing token for a lock that is held", func(t *testing.T) {
		c := newClient(t, rdb)
		fenced := c.FencedLock(t.Name())
		require.NoError(t, fenced.Do(t.Context(), nothing)) // makes the token's key
		h, err := c.Lock(t.Name()).Lock(t.Context())
		require.NoError(t, err)
		err = whileItMoves(t, cluster, t.Name(), func() error { return fenced.Do(h.Context(), nothing) })
		_, otherErr := newClient(t, rdb).Lock(t.Name()).TryLock(t.Context())
		require.ErrorIs(t, otherErr, holdfast.ErrNotAcquired)
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	})

	t.Run("a take that finds an earlier one of its client", func(t *testing.T) {
		c := newClient(t, rdb)
		require.NoError(t, rdb.HSet(t.Context(), t.Name(), c.ID()+":go:0", 1).Err())
		require.NoError(t, whileItMoves(t, cluster, t.Name(), func() error { return c.Lock(t.Name()).Do(t.Context(), nothing) }))
	})
}
