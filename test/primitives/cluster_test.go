package primitives

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// ranOn returns how often the nodes of a cluster ran a command.
func ranOn(t testing.TB, c *redistest.Cluster, command string) (n int) {
	t.Helper()
	for _, s := range c.Nodes() {
		info, err := s.Client(t).Info(t.Context(), "commandstats").Result()
		require.NoError(t, err)
		for line := range strings.Lines(info) {
			if after, ok := strings.CutPrefix(line, "cmdstat_"+command+":calls="); ok {
				calls, _, _ := strings.Cut(after, ",")
				i, err := strconv.Atoi(calls)
				require.NoError(t, err)
				n += i
			}
		}
	}
	return n
}

// sleepingWaiter starts a waiter, and returns once only a message can wake it: it has had a reply to the attempt that
// follows its subscription.
func sleepingWaiter(t *testing.T, p *party, name string) <-chan acquisition {
	t.Helper()
	before := p.replies.count()
	waiter := async(func() (*holdfast.Hold, error) { return p.Lock(name).Lock(t.Context()) })
	eventually(t, "the waiter has tried twice", func() bool { return p.replies.count() >= before+2 })
	return waiter
}

// handOver releases h, and then the hold of the waiter that gets the lock.
func handOver(t *testing.T, h *holdfast.Hold, waiter <-chan acquisition) {
	t.Helper()
	require.NoError(t, h.Unlock(t.Context()))
	r := redistest.Receive(t, waiter, "the waiter is woken")
	require.NoError(t, r.err)
	require.NoError(t, r.hold.Unlock(t.Context()))
}

// Releases are published only in the configured pub/sub mode, and waiters are woken by them rather than by polling.
func TestShardedPubSubOnACluster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3)
	for mode, sharded := range map[holdfast.ShardedPubSub]bool{holdfast.Auto: true, holdfast.On: true, holdfast.Off: false} {
		for _, node := range cluster.Nodes() {
			require.NoError(t, node.Client(t).ConfigResetStat(t.Context()).Err())
		}
		opt := holdfast.WithShardedPubSub(mode)
		p1, p2 := newClient(t, cluster.Client(t), opt), newParty(t, cluster.Client(t), opt)
		for _, name := range []string{"a", "b", "c", "x{y}z", "{order}:7"} {
			h, err := p1.Lock(name).Lock(t.Context())
			require.NoError(t, err)
			handOver(t, h, sleepingWaiter(t, p2, name))
		}
		require.NoError(t, errors.Join(p1.Close(), p2.Close()))
		require.Equal(t, sharded, ranOn(t, cluster, "spublish") > 0, mode)
		require.Equal(t, !sharded, ranOn(t, cluster, "publish") > 0, mode)
	}
}

// A single server has no shards, but sharded pub/sub can still be enabled.
func TestShardedPubSubOnASingleServer(t *testing.T) {
	t.Parallel()
	for mode, command := range map[holdfast.ShardedPubSub]string{holdfast.Auto: "publish", holdfast.On: "spublish"} {
		srv, opt := redistest.Start(t), holdfast.WithShardedPubSub(mode)
		h, err := newClient(t, srv.Client(t), opt).Lock("n").Lock(t.Context())
		require.NoError(t, err)
		handOver(t, h, sleepingWaiter(t, newParty(t, srv.Client(t), opt), "n"))
		calls, _ := served(t, srv.Client(t), command)
		require.GreaterOrEqual(t, calls, 2, "one for each release, and those of the queue")
	}
	_, err := holdfast.New(redistest.For(t).Client(t), holdfast.WithShardedPubSub(7))
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

// A slot migrates while its lock has a holder and a waiter.
func TestWaiterSurvivesSlotMigration(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for what, mode := range map[string]holdfast.ShardedPubSub{"sharded": holdfast.On, "plain": holdfast.Off} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			cluster := redistest.StartCluster(t, 3)
			opt := holdfast.WithShardedPubSub(mode)
			p1, p2 := newClient(t, cluster.Client(t), opt), newParty(t, cluster.Client(t), opt)
			const name = "n"
			slot := keys.Slot(name)
			for i := range 3 {
				a, err := p1.Lock(name).Lock(t.Context())
				require.NoError(t, err)
				b := sleepingWaiter(t, p2, name)
				to := cluster.Nodes()[(i+1)%3]
				if cluster.Owner(t, slot) == to {
					to = cluster.Nodes()[(i+2)%3]
				}
				cluster.MoveSlot(t, slot, to, nil)
				require.Empty(t, b, "it still waits")
				if mode == holdfast.On { // the waiter follows the slot
					rdb := to.Client(t)
					redistest.Eventually(t, func() bool {
						channels, err := rdb.PubSubShardChannels(t.Context(), "*:{n}").Result()
						require.NoError(t, err)
						return len(channels) == 1
					}, "the waiter listens at the new owner")
				}
				handOver(t, a, b)
			}
			for _, s := range cluster.Nodes() {
				rdb := s.Client(t)
				redistest.Eventually(t, func() bool {
					sharded, err := rdb.PubSubShardChannels(t.Context(), "*").Result()
					require.NoError(t, err)
					plain, err := rdb.PubSubChannels(t.Context(), "*").Result()
					require.NoError(t, err)
					return len(sharded)+len(plain) == 0
				}, "all subscriptions end")
			}
		})
	}
}

// Locks in a migrating slot are acquired, extended and released as usual. A script with a second key would get
// TRYAGAIN for the whole migration.
func TestLocksWorkInAMigratingSlot(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3)
	c := newClient(t, cluster.Client(t))
	slot := keys.Slot("n")
	to := cluster.Nodes()[0]
	if cluster.Owner(t, slot) == to {
		to = cluster.Nodes()[1]
	}
	for kind, lock := range map[string]func(name string) rlock.Locker{
		"lock":  func(name string) rlock.Locker { return c.Lock(name) },
		"spin":  func(name string) rlock.Locker { return c.SpinLock(name, nil) },
		"multi": func(name string) rlock.Locker { return c.MultiLock(c.Lock(name), c.Lock(name+"2")) },
	} {
		before, err := lock("{n}" + kind).Lock(t.Context())
		require.NoError(t, err)
		cluster.MoveSlot(t, slot, to, func() {
			// One lock exists on the old node, and one is created on the new node.
			h, err := lock("{n}" + kind + " new").TryLock(t.Context())
			require.NoError(t, err, kind)
			for _, h := range []*rlock.Hold{before, h} {
				require.NoError(t, h.Extend(t.Context(), 2*redistest.Never), kind)
				require.NoError(t, h.Unlock(t.Context()), kind)
			}
		})
		to = cluster.Nodes()[(slices.Index(cluster.Nodes(), to)+1)%3]
	}
}

// A dead node sends no MOVED replies. A client that can't connect to it reloads the slot map; go-redis alone would
// keep using that node until its next periodic reload.
func TestDeadNodeReloadsTheSlotMap(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3, "--cluster-require-full-coverage", "no")
	noReload := func(o *redis.ClusterOptions) { o.ClusterStateReloadInterval, o.DialerRetries = redistest.Never, 1 }
	const name = "a" // on the last node
	dead := cluster.Owner(t, keys.Slot(name))
	held, err := newClient(t, cluster.Client(t, noReload), holdfast.WithLease(2*safeLease)).Lock(name).Lock(t.Context())
	require.NoError(t, err)
	other := newClient(t, cluster.Client(t, noReload)).Lock(name)
	require.ErrorIs(t, errOf(other.TryLock(t.Context())), holdfast.ErrNotAcquired) // it caches the slot map now
	cluster.MoveSlot(t, keys.Slot(name), cluster.Nodes()[0], nil)
	dead.Kill()
	deadline := held.ExpiresAt()

	require.ErrorIs(t, errOf(other.TryLock(t.Context())), holdfast.ErrNotAcquired)
	requireRenewal(t, held, deadline)
	require.NoError(t, held.Unlock(t.Context()))
}

// A hung node loses only the holds on that node.
func TestHungNodeLosesOnlyItsOwnHolds(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3)
	hangs := cluster.Nodes()[0]
	rdb := cluster.Client(t)
	c := newClient(t, rdb, holdfast.WithLease(safeLease), holdfast.WithRenewBatch(1)) // more batches than may be in flight
	var lost, kept []*holdfast.Hold
	for i := range 90 {
		h, err := c.Lock(strconv.Itoa(i)).Lock(t.Context())
		require.NoError(t, err)
		node, err := rdb.MasterForKey(t.Context(), h.Name())
		require.NoError(t, err)
		if node.Options().Addr == hangs.Addr() {
			lost = append(lost, h)
		} else {
			kept = append(kept, h)
		}
	}
	hangs.Pause()
	defer hangs.Resume()
	unrenewed := time.Now().Add(safeLease)
	for _, h := range lost {
		redistest.Receive(t, h.Context().Done(), "a hold on the hung node is lost")
	}
	for _, h := range kept {
		requireRenewal(t, h, unrenewed)
	}
}

// A script can't create a key in a migrating slot. An acquisition that removes the last expired permit empties the
// set, and must not be aborted there: it would count the new permit without storing it.
func TestNoPermitIsLostWhileItsSlotMoves(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 2)
	rdb := cluster.Client(t)
	ctx := t.Context()
	s := newClient(t, rdb).ExpirableSemaphore(t.Name())
	require.NoError(t, s.SetPermits(ctx, 2))
	_, err := s.Acquire(ctx, holdfast.Lease(redistest.Never))
	require.NoError(t, err)
	permits := keys.Suffixed(t.Name(), "timeout")
	id := rdb.ZRange(ctx, permits, 0, 0).Val()[0]
	require.NoError(t, rdb.ZAdd(ctx, permits, redis.Z{Score: 1, Member: id}).Err()) // it has expired

	var p *rsemaphore.Permit
	err = duringMigration(t, cluster, t.Name(), func() (err error) {
		p, err = s.Acquire(ctx)
		return err
	})
	total, lookErr := s.Permits(ctx)
	require.NoError(t, lookErr)
	require.EqualValues(t, 2, total)
	require.NoError(t, err)
	require.NoError(t, p.Release(ctx))
}
