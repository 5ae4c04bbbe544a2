package primitives

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// ackTime is the timeout of WAIT on a server without replicas, where it is meant to expire.
	ackTime = 10 * time.Millisecond
	// longAckTime is the timeout of WAIT on a server with a replica. Only timeOutWaits ends it.
	longAckTime = redistest.Hang / 2
)

// requireNotReplicated requires an error that reports acks of want acknowledgments.
func requireNotReplicated(t *testing.T, err error, acks, want int) {
	t.Helper()
	require.ErrorIs(t, err, holdfast.ErrNotReplicated)
	require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
	var e *holdfast.NotReplicatedError
	require.ErrorAs(t, err, &e)
	require.Equal(t, [2]int{acks, want}, [2]int{e.Acks, e.Want})
	require.Contains(t, err.Error(), fmt.Sprintf("%d of %d", acks, want))
}

// replicated returns a client on srv that waits for one replica.
func replicated(t *testing.T, srv *redistest.Server) *holdfast.Client {
	t.Helper()
	return newClient(t, srv.Client(t, withoutRetries), holdfast.WithReplicas(1, longAckTime))
}

var blockedInWait = regexp.MustCompile(`(?m)^id=(\d+) .* flags=b .* cmd=wait `)

// timeOutWaits makes each WAIT that blocks on srv time out at once, until stop is called.
func timeOutWaits(t *testing.T, srv *redistest.Server) (stop func()) {
	admin, done := srv.Client(t, withoutRetries), make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(5 * time.Millisecond); ; {
			select {
			case <-done:
				return
			case <-tick:
			}
			list, err := admin.ClientList(context.Background()).Result()
			assert.NoError(t, err)
			for _, m := range blockedInWait.FindAllStringSubmatch(list, -1) {
				assert.NoError(t, admin.Do(context.Background(), "client", "unblock", m[1]).Err())
			}
		}
	})
	stop = sync.OnceFunc(func() {
		close(done)
		wg.Wait()
	})
	t.Cleanup(stop)
	return stop
}

// pauseReplica keeps the replica of srv from acknowledging anything until resume is called.
func pauseReplica(t *testing.T, srv, replica *redistest.Server) (resume func()) {
	replica.Pause()
	stop := timeOutWaits(t, srv)
	return func() {
		stop()
		replica.Resume()
	}
}

// An acquisition waits for replicas on the script's connection, in the same round trip.
func TestReplicasConfirm(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	srv.StartReplica(t)
	for n, option := range map[int64]holdfast.Option{0: holdfast.WithoutReplicas(), 1: holdfast.WithReplicas(1, longAckTime)} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			var sent redistest.CommandCounter
			rdb := srv.Client(t, withoutRetries)
			rdb.AddHook(&sent)
			l := newClient(t, rdb, option).Lock(t.Name())
			nothing := func(context.Context) error { return nil }
			require.NoError(t, l.Do(t.Context(), nothing)) // loads the scripts
			sent.Reset()
			require.NoError(t, l.Do(t.Context(), nothing))
			scripts := sent.Count("evalsha", "eval") // more than two if the lease is topped up after a slow acquire
			require.GreaterOrEqual(t, scripts, int64(2))
			require.Equal(t, n*(scripts-1), sent.Count("wait"), "all but the release wait for the replica")
			require.Equal(t, scripts+sent.Count("wait"), sent.Total())
		})
	}
}

// An unreplicated acquisition fails, and is undone before the call returns.
func TestUnreplicatedAcquisitionIsUndone(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	replica := srv.StartReplica(t)
	rdb := srv.Client(t)
	other := newClient(t, srv.Client(t))
	for _, what := range []string{"stopped", "disconnected"} {
		t.Run(what, func(t *testing.T) {
			l := replicated(t, srv).Lock(t.Name())
			ctx := holdfast.WithOwner(t.Context())
			outer, err := l.Lock(ctx)
			require.NoError(t, err)
			if what == "stopped" {
				defer pauseReplica(t, srv, replica)()
			} else {
				replica.Kill()
				timeOutWaits(t, srv)
			}
			bounded, cancel := context.WithTimeout(ctx, redistest.Hang)
			defer cancel()

			// Only a re-entry that asks for something new needs the replica. Its failure doesn't affect the enclosing hold.
			require.NoError(t, l.Do(bounded, func(context.Context) error { return nil }))
			_, err = l.Lock(bounded, holdfast.Lease(time.Minute))
			requireNotReplicated(t, err, 0, 1)
			require.Equal(t, map[string]string{outer.Owner(): "1"}, rdb.HGetAll(t.Context(), t.Name()).Val())
			require.NoError(t, outer.Context().Err())
			require.NoError(t, outer.Unlock(ctx))
			require.False(t, exists(t, rdb, t.Name()))

			for how, call := range map[string]func() (*holdfast.Hold, error){
				"Lock":             func() (*holdfast.Hold, error) { return l.Lock(context.Background()) },
				"Lock, deadline":   func() (*holdfast.Hold, error) { return l.Lock(bounded) },
				"TryLock":          func() (*holdfast.Hold, error) { return l.TryLock(ctx) },
				"TryLock, waiting": func() (*holdfast.Hold, error) { return l.TryLock(ctx, holdfast.Wait(redistest.Never)) },
			} {
				_, err := call()
				requireNotReplicated(t, err, 0, 1)
				require.False(t, exists(t, rdb, t.Name()), how)
			}

			// A lock held by another owner is busy, not unreplicated.
			theirs, err := other.Lock(t.Name()).Lock(t.Context())
			require.NoError(t, err)
			_, err = l.TryLock(ctx)
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
			require.NoError(t, theirs.Unlock(t.Context()))
		})
	}
}

// Undoing an acquisition wakes the waiters.
func TestUndoingAnUnreplicatedAcquisitionWakesWaiters(t *testing.T) {
	t.Parallel()
	srv := redistest.For(t) // which has no replica
	rdb, c, other := srv.Client(t), replicated(t, srv), connect(t)
	loadScripts(t, rdb) // WAIT also blocks after NOSCRIPT
	undone := async(func() (*holdfast.Hold, error) { return c.Lock(t.Name()).Lock(t.Context()) })
	eventually(t, "it waits for the replica", func() bool { return exists(t, rdb, t.Name()) })
	waiter := async(func() (*holdfast.Hold, error) { return other.Lock(t.Name()).Lock(t.Context()) })
	awaitWaiter(t, rdb, t.Name())
	timeOutWaits(t, srv)
	requireNotReplicated(t, redistest.Receive(t, undone, "it fails").err, 0, 1)
	require.NoError(t, redistest.Receive(t, waiter, "the waiter is woken").err)
}

// onlyLibraryRetries leaves the retry after a broken connection to the library.
func onlyLibraryRetries(o *redis.Options) {
	withoutRetries(o)
	o.MaxRetries = -1
}

// A retry after a lost reply must also wait for the replicas, although the first attempt has already written
// everything. On a connection without writes, WAIT would succeed immediately.
func TestRetriesWaitForReplicas(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	replica := srv.StartReplica(t)
	for lost := range 3 {
		for _, up := range []bool{true, false} {
			t.Run(fmt.Sprintf("lost=%d/replica=%v", lost, up), func(t *testing.T) {
				p, c := connectVia(t, srv, onlyLibraryRetries, holdfast.WithReplicas(1, longAckTime))
				if lost > 0 {
					p.Add(faultproxy.Rule{Match: sending(t, "acquire.lua"), Times: lost, Do: faultproxy.CloseAfterForward})
				}
				if !up {
					defer pauseReplica(t, srv, replica)()
				}
				h, err := c.Lock(t.Name()).Lock(t.Context())
				if !up {
					requireNotReplicated(t, err, 0, 1)
					require.False(t, exists(t, srv.Client(t), t.Name()))
					return
				}
				require.NoError(t, err)
				require.Equal(t, map[string]string{h.Owner(): "1"}, srv.Client(t).HGetAll(t.Context(), t.Name()).Val())
				require.NoError(t, h.Unlock(t.Context()))
			})
		}
	}
}

// If the script gets a reply and WAIT doesn't, the request is retried.
func TestLostReplyToWaitIsRetried(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	srv.StartReplica(t)
	p, c := connectVia(t, srv, onlyLibraryRetries, holdfast.WithReplicas(1, longAckTime))
	drop := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("wait"), Times: 1, Do: faultproxy.CloseAfterForward})
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	require.Equal(t, 1, drop.Hits())
	require.Equal(t, map[string]string{h.Owner(): "1"}, srv.Client(t).HGetAll(t.Context(), t.Name()).Val())
	require.NoError(t, h.Unlock(t.Context()))
}

// Without the ACL permission for WAIT nothing is acquired, and the error says why.
func TestReplicasWithoutPermissionForWait(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	admin := srv.Client(t)
	require.NoError(t, admin.Do(t.Context(), "acl", "setuser", "app", "on", ">pw", "~*", "&*", "+@all", "-wait").Err())
	rdb := srv.Client(t, func(o *redis.Options) { o.Username, o.Password = "app", "pw" })
	_, err := newClient(t, rdb, holdfast.WithReplicas(1, ackTime)).Lock(t.Name()).Lock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrDenied)
	require.Contains(t, err.Error(), "wait")
	eventually(t, "it is undone", func() bool { return !exists(t, admin, t.Name()) })
}

// Resume also waits for replicas. If they don't acknowledge, the handle stays valid.
func TestUnreplicatedResume(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	replica := srv.StartReplica(t)
	c := replicated(t, srv)
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	detached, err := c.Lock("detached").Lock(t.Context())
	require.NoError(t, err)
	handle, err := detached.Detach()
	require.NoError(t, err)
	resume := pauseReplica(t, srv, replica)
	err = h.Extend(t.Context(), 2*redistest.Never)
	require.ErrorIs(t, err, holdfast.ErrUncertain)
	requireNotReplicated(t, err, 0, 1)

	_, err = c.Resume(t.Context(), handle)
	requireNotReplicated(t, err, 0, 1)
	resume()
	resumed, err := c.Resume(t.Context(), handle)
	require.NoError(t, err)
	require.NoError(t, resumed.Unlock(t.Context()))
}

// The slot map names a node without replicas, which says nothing about the node that has the key.
func TestRedirectedUpdateTrustsNoUnacknowledgedTTL(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 2)
	listed, actual := cluster.Nodes()[0], cluster.Nodes()[1]
	cluster.StartReplica(t, actual)
	c, err := holdfast.New(cluster.Client(t, func(o *redis.ClusterOptions) {
		o.Addrs, o.ClusterSlots = nil, func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: listed.Addr()}}}}, nil
		}
	}), holdfast.WithLease(redistest.Never))
	require.NoError(t, err)
	defer func() { assert.NoError(t, c.Close()) }()
	const name = "foo" // slot 12182, of the second node
	admin := actual.Client(t)
	awaitCount := func(count string) {
		redistest.Eventually(t, func() bool { return slices.Contains(admin.HVals(t.Context(), name).Val(), count) }, "the hold count is stored")
	}
	h, err := c.Lock(name).Lock(t.Context())
	require.NoError(t, err)
	middle, err := c.Lock(name).Lock(h.Context())
	require.NoError(t, err)
	inner, err := c.Lock(name).Lock(middle.Context())
	require.NoError(t, err)
	awaitCount("3")
	acknowledged := h.ExpiresAt()
	require.NoError(t, admin.PExpire(t.Context(), name, 3*redistest.Never).Err()) // as by an extension that no replica has

	require.NoError(t, inner.Unlock(t.Context()))
	awaitCount("2")
	require.NoError(t, middle.Unlock(t.Context()))
	awaitCount("1") // so the client has handled the first reply
	require.Less(t, h.ExpiresAt().Sub(acknowledged), redistest.Never)
}

// On a cluster, WAIT follows the script to the key's master, also after the slot migrates.
func TestReplicasOnACluster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 2)
	nodes := cluster.Nodes()
	replicas := []*redistest.Server{cluster.StartReplica(t, nodes[0]), cluster.StartReplica(t, nodes[1])}
	const lease = 2 * renewedLease // which allows WAIT a third of it
	rdb := cluster.Client(t)
	c := newClient(t, rdb, holdfast.WithReplicas(1, lease/3), holdfast.WithLease(lease))
	names := [2]string{}
	for i := 0; names[0] == "" || names[1] == ""; i++ {
		name := fmt.Sprintf("%s-%d", t.Name(), i)
		names[keys.Slot(name)*2/16384] = name
	}
	var holds []*holdfast.Hold
	for _, name := range names {
		h, err := c.Lock(name).Lock(t.Context())
		require.NoError(t, err)
		holds = append(holds, h)
	}
	reenter := func(i int) error { // with a lease of its own, which the replica must acknowledge
		return c.Lock(names[i]).Do(holds[i].Context(), func(context.Context) error { return nil }, holdfast.Lease(lease))
	}
	resume := pauseReplica(t, nodes[1], replicas[1])
	requireNotReplicated(t, reenter(1), 0, 1)
	require.NoError(t, reenter(0), "the other master has a replica")
	resume()

	// The slot migrates while the lock is held: first the key, then the slot assignment.
	from, to := nodes[0].Client(t), nodes[1].Client(t)
	ids := make([]string, 2)
	for i, node := range []*redis.Client{from, to} {
		ids[i] = node.ClusterMyID(t.Context()).Val()
	}
	slot := keys.Slot(names[0])
	require.NoError(t, to.Do(t.Context(), "cluster", "setslot", slot, "importing", ids[0]).Err())
	require.NoError(t, from.Do(t.Context(), "cluster", "setslot", slot, "migrating", ids[1]).Err())
	host, port, _ := strings.Cut(nodes[1].Addr(), ":")
	inSlot := from.ClusterGetKeysInSlot(t.Context(), slot, 100).Val()
	require.Contains(t, inSlot, names[0])
	for _, key := range inSlot {
		require.NoError(t, from.Migrate(t.Context(), host, port, key, 0, redistest.Hang).Err())
	}
	ends := []time.Time{holds[0].ExpiresAt(), holds[1].ExpiresAt()}
	for i, h := range holds {
		eventually(t, "it is renewed while the slot moves", func() bool { return h.ExpiresAt().After(ends[i]) })
	}
	for _, node := range []*redis.Client{to, from} {
		require.NoError(t, node.Do(t.Context(), "cluster", "setslot", slot, "node", ids[1]).Err())
	}
	require.NoError(t, reenter(0))
	for _, h := range holds {
		require.NoError(t, h.Context().Err())
		require.NoError(t, h.Unlock(t.Context()))
	}
}

func TestInvalidReplicaOptions(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	hasty := redistest.For(t).Client(t, func(o *redis.Options) { o.ReadTimeout = 200 * time.Millisecond })
	for what, c := range map[string]struct {
		rdb  redis.UniversalClient
		opts []holdfast.Option
	}{
		"none":              {rdb, []holdfast.Option{holdfast.WithReplicas(0, time.Second)}},
		"fewer":             {rdb, []holdfast.Option{holdfast.WithReplicas(-1, time.Second)}},
		"no time":           {rdb, []holdfast.Option{holdfast.WithReplicas(1, 0)}},
		"less":              {rdb, []holdfast.Option{holdfast.WithReplicas(1, -time.Second)}},
		"longer than leave": {rdb, []holdfast.Option{holdfast.WithReplicas(1, time.Second), holdfast.WithLease(2 * time.Second)}},
		"longer than reads": {hasty, []holdfast.Option{holdfast.WithReplicas(1, 200*time.Millisecond)}},
	} {
		_, err := holdfast.New(c.rdb, c.opts...)
		require.ErrorIs(t, err, holdfast.ErrInvalid, what)
		require.Contains(t, err.Error(), "WithReplicas", what)
	}
	_, err := holdfast.Open(redistest.For(t).URL()+"?read_timeout=1s", holdfast.WithReplicas(1, time.Second))
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	c, err := holdfast.Open(redistest.For(t).URL()+"?read_timeout=1s", holdfast.WithReplicas(1, time.Nanosecond))
	require.NoError(t, err)
	require.NoError(t, c.Close())
}

// The option also applies to permits and multi locks.
func TestUnreplicatedPermitsAndMultiLocks(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t) // which has no replica
	rdb := srv.Client(t)
	c := newClient(t, srv.Client(t), holdfast.WithReplicas(1, ackTime))
	_, err := c.MultiLock(c.Lock(t.Name()+"-1"), c.Lock(t.Name()+"-2")).TryLock(t.Context())
	requireNotReplicated(t, err, 0, 1)
	require.False(t, exists(t, rdb, t.Name()+"-1") || exists(t, rdb, t.Name()+"-2"), "the call returned before it was undone")

	rw := c.RWLock(t.Name() + "-rw")
	for what, l := range map[string]holdfast.Locker{
		"read": rw.Read(), "write": rw.Write(), "fair": c.FairLock(t.Name() + "-fair"), "fenced": c.FencedLock(t.Name() + "-fenced"),
	} {
		_, err := l.TryLock(t.Context())
		requireNotReplicated(t, err, 0, 1)
		locked, err := l.IsLocked(t.Context())
		require.NoError(t, err)
		require.False(t, locked, what)
	}

	plain, expirable := c.Semaphore(t.Name()+"-plain"), c.ExpirableSemaphore(t.Name()+"-expirable")
	_, err = plain.TrySetPermits(t.Context(), 3)
	require.NoError(t, err)
	requireNotReplicated(t, plain.TryAcquire(t.Context(), 2), 0, 1)
	free, err := plain.Available(t.Context())
	require.NoError(t, err)
	require.Equal(t, int64(3), free)
	_, err = expirable.TrySetPermits(t.Context(), 3)
	require.NoError(t, err)
	_, err = expirable.TryAcquire(t.Context())
	requireNotReplicated(t, err, 0, 1)
	free, err = expirable.Available(t.Context())
	require.NoError(t, err)
	require.Equal(t, int64(3), free)
}

// An unreplicated Extend doesn't lengthen a permit's lease.
func TestUnreplicatedExtensionOfAPermit(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	replica := srv.StartReplica(t)
	s := replicated(t, srv).ExpirableSemaphore(t.Name())
	_, err := s.TrySetPermits(t.Context(), 1)
	require.NoError(t, err)
	p, err := s.TryAcquire(t.Context())
	require.NoError(t, err)
	ends, resume := p.ExpiresAt(), pauseReplica(t, srv, replica)
	err = s.Extend(t.Context(), p.ID(), 2*redistest.Never)
	require.ErrorIs(t, err, holdfast.ErrUncertain)
	requireNotReplicated(t, err, 0, 1)
	require.Equal(t, ends, p.ExpiresAt(), "the old lease counts")
	resume()
	require.NoError(t, p.Release(t.Context()))
}
