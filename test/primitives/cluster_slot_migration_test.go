package primitives

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// duringMigration calls f while the slot of a name migrates to the other of two nodes, and some of its keys may have
// moved. On the old node, Redis aborts a script at any missing key, even one that the script has just emptied. The
// migration completes when f returns or gets TRYAGAIN.
func duringMigration(t *testing.T, cluster *redistest.Cluster, name string, f func() error, moved ...string) error {
	t.Helper()
	ctx, slot, to := t.Context(), keys.Slot(name), cluster.Nodes()[0]
	from := cluster.Owner(t, slot)
	if to == from {
		to = cluster.Nodes()[1]
	}
	nodes, result := []*redis.Client{from.Client(t), to.Client(t)}, make(chan error, 1)
	for _, node := range nodes {
		require.NoError(t, node.ConfigResetStat(ctx).Err())
	}
	cluster.MoveSlot(t, slot, to, func() {
		host, port, _ := strings.Cut(to.Addr(), ":")
		for _, key := range moved {
			require.NoError(t, nodes[0].Migrate(ctx, host, port, key, 0, redistest.Hang).Err())
		}
		go func() { result <- f() }()
		redistest.Eventually(t, func() bool {
			return len(result) > 0 || slices.ContainsFunc(nodes, func(node *redis.Client) bool {
				return strings.Contains(node.Info(ctx, "errorstats").Val(), "errorstat_TRYAGAIN")
			})
		}, "the call reaches a node")
	})
	return redistest.Receive(t, result, "the call returns")
}

// addFakeWaiters writes a fake waiter to some helper keys of a lock, because Redis runs a script in a migrating slot only
// if all its keys are on one node.
func addFakeWaiters(t *testing.T, rdb redis.Cmdable, name string, helpers ...string) (made []string) {
	t.Helper()
	waiter := redis.Z{Score: float64(time.Now().Add(redistest.Never).UnixMilli()), Member: "other:go:1"}
	for _, helper := range helpers {
		key := keys.Prefixed(helper, name)
		if strings.HasPrefix(helper, "holdfast:") {
			key = keys.Suffixed(name, helper)
		}
		if helper == "redisson_lock_queue" {
			require.NoError(t, rdb.RPush(t.Context(), key, waiter.Member).Err())
		} else {
			require.NoError(t, rdb.ZAdd(t.Context(), key, waiter).Err())
		}
		made = append(made, key)
	}
	return made
}

var (
	fairHelpers = []string{"redisson_lock_queue", "redisson_lock_timeout", "redisson_lock_alive", "holdfast:alive"}
	rwHelpers   = []string{"holdfast:writers", "holdfast:readers"}
)

// A lock that changes its holder during a slot migration is never free, during or after it.
func TestNoLockOpensWhileItsSlotMoves(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 2)
	rdb := cluster.Client(t)
	for kind, k := range map[string]struct {
		lock    func(*holdfast.Client, string) holdfast.Locker
		helpers []string
	}{
		"plain":  {func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) }, nil},
		"fenced": {func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) }, nil},
		"fair":   {func(c *holdfast.Client, name string) holdfast.Locker { return c.FairLock(name) }, fairHelpers},
		"read":   {func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Read() }, rwHelpers},
		"write":  {func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Write() }, rwHelpers},
	} {
		// Each function returns the call to make during the migration.
		for what, prepare := range map[string]func(*testing.T, *holdfast.Client, *holdfast.Hold) func() error{
			"unlock with a minimum time": func(t *testing.T, _ *holdfast.Client, h *holdfast.Hold) func() error {
				require.NoError(t, h.AtLeast(redistest.Never))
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
				addFakeWaiters(t, rdb, t.Name(), k.helpers...)
				err = duringMigration(t, cluster, t.Name(), do)
				holders := slices.DeleteFunc(rdb.HKeys(t.Context(), t.Name()).Val(), func(field string) bool { return field == "mode" })
				require.Len(t, holders, 1, "the call returned %v", err)
				require.NoError(t, err)
			})
		}
	}

	nothing := func(context.Context) error { return nil }
	t.Run("a fencing token for a lock that is held", func(t *testing.T) {
		c := newClient(t, rdb)
		fenced := c.FencedLock(t.Name())
		require.NoError(t, fenced.Do(t.Context(), nothing)) // creates the token key
		h, err := c.Lock(t.Name()).Lock(t.Context())
		require.NoError(t, err)
		err = duringMigration(t, cluster, t.Name(), func() error { return fenced.Do(h.Context(), nothing) })
		_, otherErr := newClient(t, rdb).Lock(t.Name()).TryLock(t.Context())
		require.ErrorIs(t, otherErr, holdfast.ErrNotAcquired)
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	})

	t.Run("an acquire that finds an earlier one of its client", func(t *testing.T) {
		c := newClient(t, rdb)
		require.NoError(t, rdb.HSet(t.Context(), t.Name(), c.ID()+":go:0", 1).Err())
		require.NoError(t, duringMigration(t, cluster, t.Name(), func() error { return c.Lock(t.Name()).Do(t.Context(), nothing) }))
	})
}

// To remove a dead waiter, a script empties the queue and restores the others. It must not be aborted in between;
// see keys.WithMigrationGuard.
func TestNoWaiterLosesItsTicketWhileItsSlotMoves(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster, ctx := redistest.StartCluster(t, 2), t.Context()
	rdb := cluster.Client(t)
	_, err := newClient(t, rdb).FairLock(t.Name()).Lock(ctx)
	require.NoError(t, err)
	queue := addFakeWaiters(t, rdb, t.Name(), fairHelpers...)[0]
	living := rdb.LRange(ctx, queue, 0, -1).Val()
	require.NoError(t, rdb.LPush(ctx, queue, "dead:go:1").Err())
	other := newClient(t, rdb).FairLock(t.Name())
	err = duringMigration(t, cluster, t.Name(), func() error { _, err := other.TryLock(ctx); return err })
	require.Equal(t, living, rdb.LRange(ctx, queue, 0, -1).Val(), "the call returned %v", err)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

// Redisson's heartbeats aren't among a script's declared keys. A script must not take them for missing if only they have moved.
func TestNoHeartbeatIsMissedWhileItsSlotMoves(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster, ctx := redistest.StartCluster(t, 2), t.Context()
	rdb := cluster.Client(t)
	_, err := newClient(t, rdb).FairLock(t.Name()).Lock(ctx)
	require.NoError(t, err)
	made := addFakeWaiters(t, rdb, t.Name(), fairHelpers...)
	queue, timeout, shared := made[0], made[1], made[2]
	const java = "java:1" // its ticket has expired, but not its heartbeat
	require.NoError(t, rdb.LPush(ctx, queue, java).Err())
	require.NoError(t, rdb.ZAdd(ctx, timeout, redis.Z{Member: java, Score: 1}).Err())
	require.NoError(t, rdb.ZAdd(ctx, shared, redis.Z{Member: java, Score: float64(time.Now().Add(redistest.Never).UnixMilli())}).Err())
	other := newClient(t, rdb).FairLock(t.Name())
	err = duringMigration(t, cluster, t.Name(), func() error { _, err := other.TryLock(ctx); return err }, shared)
	require.Equal(t, java, rdb.LIndex(ctx, queue, 0).Val(), "the call returned %v", err)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

// The lock has moved and its queue has not. A second queue on the target would make MIGRATE fail with BUSYKEY.
func TestWaiterDoesNotAbortTheMigrationOfItsSlot(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster, ctx := redistest.StartCluster(t, 2), t.Context()
	rdb, nodes := cluster.Client(t), []*redis.Client{cluster.Nodes()[0].Client(t), cluster.Nodes()[1].Client(t)}
	for kind, lock := range map[string]func(*holdfast.Client, string) holdfast.Locker{
		"plain":  func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) },
		"fenced": func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) },
	} {
		t.Run(kind, func(t *testing.T) {
			name, done := t.Name(), make(chan error, 2)
			h, err := lock(newClient(t, rdb), name).Lock(ctx)
			require.NoError(t, err)
			wait := func(c *holdfast.Client) {
				go func() { done <- lock(c, name).Do(ctx, func(context.Context) error { return nil }) }()
			}
			wait(newClient(t, rdb))
			redistest.Eventually(t, func() bool { return rdb.ZCard(ctx, sched.QueueKey(name)).Val() == 1 }, "the first is queued")

			moved := []string{name}
			if kind == "fenced" {
				moved = append(moved, keys.Prefixed("redisson_lock_token", name))
			}
			require.NoError(t, duringMigration(t, cluster, name, func() error {
				wait(newClient(t, rdb))
				redistest.Eventually(t, func() bool { return listeners(t, nodes, name) == 2 }, "the second is refused")
				return nil
			}, moved...))
			require.NoError(t, h.Unlock(ctx))
			for range 2 {
				require.NoError(t, redistest.Receive(t, done, "a waiter is served"))
			}
		})
	}
}

// The keys of a read-write lock migrate one by one. A node that has only some of them makes no decision.
func TestReadWriteLockWhileItsSlotMoves(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 2)
	rdb := cluster.Client(t)

	t.Run("a writer doesn't take a reader for dead", func(t *testing.T) {
		_, err := newClient(t, rdb).RWLock(t.Name()).Read().Lock(t.Context())
		require.NoError(t, err)
		writer := newClient(t, rdb).RWLock(t.Name()).Write()
		allButTheReaders := append(addFakeWaiters(t, rdb, t.Name(), rwHelpers...), t.Name())
		err = duringMigration(t, cluster, t.Name(), func() error { _, err := writer.TryLock(t.Context()); return err }, allButTheReaders...)
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	})

	t.Run("nor does its renewal", func(t *testing.T) {
		events := make(chan holdfast.Event, 1)
		c := newClient(t, rdb, holdfast.WithLease(renewedLease), holdfast.WithObserver(func(e holdfast.Event) {
			switch e.(type) {
			case holdfast.RenewalFailed, holdfast.HoldLost:
				select {
				case events <- e:
				default:
				}
			}
		}))
		h, err := c.RWLock(t.Name()).Read().Lock(t.Context())
		require.NoError(t, err)
		require.NoError(t, duringMigration(t, cluster, t.Name(), func() error { <-events; return nil }, t.Name()))
		require.NoError(t, h.Unlock(t.Context()))
	})

	t.Run("a writer that is forced out learns of it", func(t *testing.T) {
		writer := newClient(t, rdb).RWLock(t.Name()).Write()
		h, err := writer.Lock(t.Context())
		require.NoError(t, err)
		addFakeWaiters(t, rdb, t.Name(), rwHelpers...)
		require.NoError(t, duringMigration(t, cluster, t.Name(), func() error { _, err := writer.ForceUnlock(t.Context()); return err }))
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
	})

	t.Run("and so does one that was lost before", func(t *testing.T) {
		h, err := newClient(t, rdb).RWLock(t.Name()).Write().Lock(t.Context())
		require.NoError(t, err)
		require.NoError(t, rdb.Del(t.Context(), t.Name()).Err())
		_, err = newClient(t, rdb).RWLock(t.Name()).Write().Lock(t.Context())
		require.NoError(t, err)
		addFakeWaiters(t, rdb, t.Name(), rwHelpers...)
		require.ErrorIs(t, duringMigration(t, cluster, t.Name(), func() error { return h.Unlock(t.Context()) }), holdfast.ErrLost)
	})
}

// A release removes a grant from the window and writes back the remainder. It must not be aborted in between.
func TestLimiterGrantsNoMoreWhileItsSlotMoves(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster, ctx := redistest.StartCluster(t, 2), t.Context()
	l := newClient(t, cluster.Client(t)).RateLimiter(t.Name())
	for _, kind := range []rlimiter.Kind{rlimiter.PerClient, rlimiter.Overall} { // so that all its keys exist
		require.NoError(t, l.SetRate(ctx, kind, 10, redistest.Never))
		require.NoError(t, l.Acquire(ctx, 10))
	}
	err := duringMigration(t, cluster, t.Name(), func() error { return l.Release(ctx, 1) })
	free, lookErr := l.Available(ctx)
	require.NoError(t, lookErr)
	require.EqualValues(t, 1, free)
	require.NoError(t, err)
}

// listeners counts the subscribers of a lock's shared channel. Before Redis 7 it isn't sharded.
func listeners(t *testing.T, nodes []*redis.Client, name string) (n int64) {
	t.Helper()
	channel := keys.Prefixed("redisson_lock__channel", name)
	for _, node := range nodes {
		n += node.PubSubNumSub(t.Context(), channel).Val()[channel] + node.PubSubShardNumSub(t.Context(), channel).Val()[channel]
	}
	return n
}
