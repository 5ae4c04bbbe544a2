package faults

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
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

// Releases are published only in the configured pub/sub mode, and waiters are woken by them rather than by polling.
func TestShardedPubSubOnACluster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for what, c := range map[string]struct {
		mode           holdfast.ShardedPubSub
		publish, other string
	}{
		"auto": {holdfast.Auto, "spublish", "publish"},
		"on":   {holdfast.On, "spublish", "publish"},
		"off":  {holdfast.Off, "publish", "spublish"},
	} {
		t.Run(what, func(t *testing.T) {
			cluster := redistest.StartCluster(t, 3)
			opts := []holdfast.Option{holdfast.WithShardedPubSub(c.mode), holdfast.WithPollFallback(noPolling), holdfast.WithLease(never)}
			p1, p2 := newClient(t, cluster.Client(t), opts...), newParty(t, cluster.Client(t), opts...)
			for _, name := range []string{"a", "b", "c", "x{y}z", "{order}:7"} {
				a, err := p1.Lock(name).Lock(t.Context())
				require.NoError(t, err)
				before := p2.replies.count()
				b := begin(func() (*rlock.Hold, error) { return p2.Lock(name).Lock(t.Context()) })
				redistest.Eventually(t, func() bool { return p2.replies.count() >= before+2 }, "no try after the confirmation")
				require.NoError(t, a.Unlock(t.Context()))
				v := granted(t, b, prompt)
				require.NoError(t, v.hold.Unlock(t.Context()))
			}
			require.NotZero(t, ranOn(t, cluster, c.publish))
			require.Zero(t, ranOn(t, cluster, c.other))
		})
	}
}

// A single server has no shards, but sharded pub/sub can still be enabled.
func TestShardedPubSubOnASingleServer(t *testing.T) {
	t.Parallel()
	for mode, command := range map[holdfast.ShardedPubSub]string{holdfast.Auto: "publish", holdfast.On: "spublish"} {
		srv := redistest.Start(t)
		p1 := newClient(t, srv.Client(t), holdfast.WithShardedPubSub(mode), holdfast.WithLease(never))
		p2 := newParty(t, srv.Client(t), holdfast.WithShardedPubSub(mode), holdfast.WithPollFallback(noPolling))
		a, err := p1.Lock("n").Lock(t.Context())
		require.NoError(t, err)
		b := begin(func() (*rlock.Hold, error) { return p2.Lock("n").Lock(t.Context()) })
		redistest.Eventually(t, func() bool { return p2.replies.count() >= 2 }, "no try after the confirmation")
		require.NoError(t, a.Unlock(t.Context()))
		v := granted(t, b, prompt)
		require.NoError(t, v.hold.Unlock(t.Context()))
		calls, _ := served(t, srv.Client(t), command)
		require.GreaterOrEqual(t, calls, 2, "one for each release, and those of the queue")
	}
	_, err := holdfast.New(redistest.For(t).Client(t), holdfast.WithShardedPubSub(7))
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}

// A slot migrates while its lock has a holder and a waiter.
func TestWaiterSurvivesSlotMigration(t *testing.T) {
	t.Parallel()
	for what, mode := range map[string]holdfast.ShardedPubSub{"sharded": holdfast.On, "plain": holdfast.Off} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			cluster := redistest.StartCluster(t, 3)
			opts := []holdfast.Option{holdfast.WithShardedPubSub(mode), holdfast.WithLease(6 * time.Second)}
			p1 := newClient(t, cluster.Client(t), opts...)
			p2 := newParty(t, cluster.Client(t), append(opts, holdfast.WithPollFallback(noPolling))...)
			const name = "n"
			slot := keys.Slot(name)
			for i := range 3 {
				a, err := p1.Lock(name).Lock(t.Context())
				require.NoError(t, err)
				before := p2.replies.count()
				b := begin(func() (*rlock.Hold, error) { return p2.Lock(name).Lock(t.Context()) })
				redistest.Eventually(t, func() bool { return p2.replies.count() >= before+2 }, "no try after the confirmation")
				to := cluster.Nodes()[(i+1)%3]
				if cluster.Owner(t, slot) == to {
					to = cluster.Nodes()[(i+2)%3]
				}
				cluster.MoveSlot(t, slot, to, nil)
				waits(t, b)
				if mode == holdfast.On { // the waiter follows the slot
					rdb := to.Client(t)
					redistest.Eventually(t, func() bool {
						channels, err := rdb.PubSubShardChannels(t.Context(), "*:{n}").Result()
						require.NoError(t, err)
						return len(channels) == 1
					}, "the waiter doesn't listen at the new owner")
				}
				require.NoError(t, a.Context().Err(), "the hold was lost in the move")
				require.NoError(t, a.Unlock(t.Context()))
				v := granted(t, b, prompt)
				require.NoError(t, v.hold.Unlock(t.Context()))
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

// A plain lock only ever uses one key, so no second key has to be in its slot or in a user's ACL permissions.
func TestPlainLockIsOneKey(t *testing.T) {
	t.Parallel()
	p, c := connectVia(t, redistest.For(t), nil, holdfast.WithLease(3*time.Second))
	var mu sync.Mutex
	touched := map[string]bool{}
	p.Add(faultproxy.Rule{Match: func(cmd []string) bool {
		if !anyScript(cmd) {
			return false
		}
		n, err := strconv.Atoi(cmd[2])
		if err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		touched[strings.Join(cmd[3:3+n], ", ")] = true
		return true
	}})
	l, ctx := c.Lock(t.Name()), t.Context()
	h, err := l.Lock(ctx)
	require.NoError(t, err)
	ends := h.ExpiresAt()
	eventually(t, "it is renewed", func() bool { return h.ExpiresAt().After(ends) })
	inner, err := l.Lock(h.Context(), holdfast.Lease(time.Minute))
	require.NoError(t, err)
	require.NoError(t, errors.Join(inner.Unlock(ctx), h.Extend(ctx, time.Minute)))
	handle, err := h.Detach()
	require.NoError(t, err)
	h, err = c.Resume(ctx, handle)
	require.NoError(t, err)
	require.NoError(t, h.Unlock(ctx))
	_, err = l.Lock(ctx)
	require.NoError(t, err)
	_, err = l.ForceUnlock(ctx)
	require.NoError(t, err)
	mu.Lock()
	defer mu.Unlock()
	require.Equal(t, map[string]bool{t.Name(): true}, touched)
}

// Locks in a migrating slot are acquired, extended and released as usual. A script with a second key would get
// TRYAGAIN for the whole migration.
func TestLocksWorkInAMigratingSlot(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3)
	c := newClient(t, cluster.Client(t), holdfast.WithLease(never))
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
				require.NoError(t, h.Extend(t.Context(), 2*never), kind)
				require.NoError(t, h.Unlock(t.Context()), kind)
			}
		})
		to = cluster.Nodes()[(slices.Index(cluster.Nodes(), to)+1)%3]
	}
}

// A dead node sends no MOVED replies. A client that can't connect to it reloads the slot map; go-redis alone would
// keep using that node for up to a minute.
func TestDeadNodeReloadsTheSlotMap(t *testing.T) {
	redistest.Long(t)
	cluster := redistest.StartCluster(t, 3, "--cluster-require-full-coverage", "no")
	nodes := cluster.Nodes()
	c := newClient(t, cluster.Client(t), holdfast.WithLease(2*prompt))
	name := ""
	for i := 0; name == ""; i++ {
		if n := t.Name() + strconv.Itoa(i); cluster.Owner(t, keys.Slot(n)) == nodes[0] {
			name = n
		}
	}
	held, err := c.Lock(name).Lock(t.Context())
	require.NoError(t, err)
	other := newClient(t, cluster.Client(t)) // it caches the slot map now
	_, err = other.Lock(name).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	cluster.MoveSlot(t, keys.Slot(name), nodes[1], nil)
	nodes[0].Kill()

	_, err = other.Lock(name).TryLock(t.Context(), holdfast.Wait(prompt))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	ends := held.ExpiresAt()
	redistest.Eventually(t, func() bool { return held.ExpiresAt().After(ends) }, "no renewal")
	require.NoError(t, held.Unlock(t.Context()))

	nodes[0].Restart() // or go-redis keeps dialing it for a second after Close
	eventually(t, "go-redis dials no more", func() bool {
		_, stacks := running()
		return !strings.Contains(stacks, "tryDial")
	})
}

// A hung node loses only the holds on that node.
func TestHungNodeLosesOnlyItsOwnHolds(t *testing.T) {
	t.Parallel()
	const holds, lease = 300, 3 * time.Second
	cluster := redistest.StartCluster(t, 3, "--cluster-node-timeout", "60000") // no failover
	hangs := cluster.Nodes()[0]
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
	t.Cleanup(func() { _ = rdb.Close() }) // fails for stuck connections
	c, err := holdfast.New(rdb, holdfast.WithLease(lease))
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	var lost, kept []*holdfast.Hold
	for i := range holds {
		h, err := c.Lock(t.Name() + strconv.Itoa(i)).Lock(t.Context())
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
	for _, h := range lost {
		select {
		case <-h.Context().Done():
		case <-time.After(lease + prompt):
			t.Fatal("a hold outlives its lease")
		}
	}
	<-time.After(2 * lease)
	for _, h := range kept {
		require.NoError(t, h.Context().Err(), "a hold on a node that works")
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
	_, err := s.Acquire(ctx, holdfast.Lease(time.Minute))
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
