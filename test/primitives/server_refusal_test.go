package primitives

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
)

const wrongPass = "WRONGPASS invalid username-password pair or user is disabled."

// movingAddress is a name whose new connections go to the server that it currently points to.
type movingAddress struct{ addr atomic.Pointer[string] }

func (m *movingAddress) pointTo(addr string) { m.addr.Store(&addr) }

func (m *movingAddress) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, *m.addr.Load())
}

// client returns a client with n idle connections, and one in its pipeline pool.
func (m *movingAddress) client(t *testing.T, n int) *redis.Client {
	t.Helper()
	rdb := redistest.For(t).Client(t, func(o *redis.Options) { o.Dialer, o.PoolSize = m.dial, 100 })
	conns := make([]*redis.Conn, n)
	for i := range conns {
		conns[i] = rdb.Conn()
		require.NoError(t, conns[i].Ping(t.Context()).Err())
	}
	for _, conn := range conns {
		require.NoError(t, conn.Close())
	}
	_, err := rdb.Pipelined(t.Context(), func(pipe redis.Pipeliner) error { return pipe.Ping(t.Context()).Err() })
	require.NoError(t, err)
	return rdb
}

// leadAstray leaves a client of the proxy with one connection, which goes to the old primary.
func (m *movingAddress) leadAstray(t *testing.T, rdb *redis.Client, p *faultproxy.Proxy, old *redistest.Server) {
	t.Helper()
	m.pointTo(old.Addr())
	p.Cut()
	eventually(t, "no connection to the old primary", func() bool {
		role, err := rdb.Do(t.Context(), "role").Slice()
		return err == nil && role[0] == "slave"
	})
	m.pointTo(p.Addr())
}

// setReplica makes a server a replica that keeps its data, or a primary again.
func setReplica(t *testing.T, admin *redis.Client, on bool) {
	t.Helper()
	host, port := "no", "one"
	if on {
		host, port = "127.0.0.1", "1"
	}
	require.NoError(t, admin.ReplicaOf(t.Context(), host, port).Err())
}

// The old primary has stale data, and a script that only reads gets no READONLY from it.
func TestDemotedPrimaryIsNotBelieved(t *testing.T) {
	t.Parallel()
	old := redistest.Start(t)
	admin := old.Client(t)
	for kind, lockOf := range map[string]func(c *holdfast.Client, name string) holdfast.Locker{
		"plain":  func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) },
		"fenced": func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) },
		"fair":   func(c *holdfast.Client, name string) holdfast.Locker { return c.FairLock(name) },
		"write":  func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Write() },
	} {
		t.Run(kind+" is busy there", func(t *testing.T) {
			setReplica(t, admin, false)
			_, err := lockOf(newClient(t, admin), t.Name()).TryLock(t.Context(), holdfast.Lease(redistest.Never))
			require.NoError(t, err)
			var address movingAddress
			address.pointTo(old.Addr())
			c := newClient(t, address.client(t, 3))
			setReplica(t, admin, true)
			address.pointTo(redistest.For(t).Addr())

			h, err := lockOf(c, t.Name()).TryLock(t.Context())
			require.NoError(t, err)
			require.NoError(t, h.Unlock(t.Context()))
		})
		t.Run(kind+" is missing there", func(t *testing.T) {
			setReplica(t, admin, true)
			var address movingAddress
			p := faultproxy.New(t, redistest.For(t).Addr())
			address.pointTo(p.Addr())
			rdb := address.client(t, 1)
			h, err := lockOf(newClient(t, rdb), t.Name()).TryLock(t.Context())
			require.NoError(t, err)

			address.leadAstray(t, rdb, p, old)
			require.NoError(t, h.Extend(t.Context(), 2*redistest.Never))
			address.leadAstray(t, rdb, p, old)
			require.NoError(t, h.Unlock(t.Context()))
			require.False(t, exists(t, redistest.For(t).Client(t), t.Name()))
		})
	}
}

func TestQueriesDontBelieveADemotedPrimary(t *testing.T) {
	t.Parallel()
	old := redistest.Start(t)
	admin := old.Client(t)
	name, ctx := t.Name(), t.Context()
	require.NoError(t, errOf(connect(t).FencedLock(name).Lock(ctx)))
	_, err := connect(t).Latch(name+"latch").TrySetCount(ctx, 1)
	require.NoError(t, err)
	// Each query reports whether it has seen the new primary's data. The old primary has none.
	for query, sees := range map[string]func(c *holdfast.Client) (bool, error){
		"IsLocked": func(c *holdfast.Client) (bool, error) { return c.Lock(name).IsLocked(ctx) },
		"Inspect": func(c *holdfast.Client) (bool, error) {
			info, err := c.Inspect(ctx, name)
			return len(info.Holders) == 1, err
		},
		"Leader": func(c *holdfast.Client) (bool, error) {
			leader, err := c.Election(name).Leader(ctx)
			if errors.Is(err, holdfast.ErrNoLeader) {
				return false, nil
			}
			return leader.Exists(), err
		},
		"Locks": func(c *holdfast.Client) (bool, error) {
			for _, err := range c.Locks(ctx, name) {
				return true, err
			}
			return false, nil
		},
		"Await": func(c *holdfast.Client) (bool, error) {
			return errors.Is(c.Latch(name+"latch").TryAwait(ctx), holdfast.ErrNotAcquired), nil
		},
	} {
		setReplica(t, admin, false)
		var address movingAddress
		address.pointTo(old.Addr())
		c := newClient(t, address.client(t, 3))
		seen, err := sees(c)
		require.NoError(t, err, query)
		require.False(t, seen, query)

		setReplica(t, admin, true)
		if query == "IsLocked" {
			_, err = sees(c)
			require.ErrorIs(t, err, holdfast.ErrUnavailable, "until the address moves")
		}
		address.pointTo(redistest.For(t).Addr())
		seen, err = sees(c)
		require.NoError(t, err, query)
		require.True(t, seen, query)
	}
}

func TestReplicaAnswersTheQueriesOfAClientThatWasPointedAtIt(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	require.NoError(t, errOf(newClient(t, rdb).Lock(t.Name()).Lock(t.Context())))
	setReplica(t, rdb, true)
	info, err := newClient(t, rdb).Inspect(t.Context(), t.Name())
	require.NoError(t, err)
	require.Len(t, info.Holders, 1)
}

// renewedLease is the lease of a test that needs a renewal on a real server. The first one is due after 3 s, and may
// take almost 6 s.
const renewedLease = 9 * time.Second

// Renewals use other connections than acquisitions, so they may be the first to reach the old primary.
func TestRenewalAtADemotedPrimaryLosesNothing(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	var first sync.Map // the outcome of each kind's first renewal
	old := redistest.Start(t)
	setReplica(t, old.Client(t), true)
	for kind, acquire := range map[string]func(c *holdfast.Client, name string) error{
		"lock":  func(c *holdfast.Client, name string) error { return errOf(c.Lock(name).Lock(t.Context())) },
		"write": func(c *holdfast.Client, name string) error { return errOf(c.RWLock(name).Write().Lock(t.Context())) },
		"permit": func(c *holdfast.Client, name string) error {
			s := c.ExpirableSemaphore(name)
			if _, err := s.TrySetPermits(t.Context(), 1); err != nil {
				return err
			}
			_, err := s.Acquire(t.Context())
			return err
		},
	} {
		var address movingAddress
		address.pointTo(old.Addr())
		rdb := address.client(t, 0)
		address.pointTo(redistest.For(t).Addr())
		c := newClient(t, rdb, holdfast.WithLease(renewedLease), holdfast.WithObserver(func(e holdfast.Event) {
			switch e.(type) {
			case holdfast.Renewed, holdfast.HoldLost:
				first.LoadOrStore(kind, e)
			}
		}))
		require.NoError(t, acquire(c, kind))
	}
	for _, kind := range []string{"lock", "write", "permit"} {
		var e any
		eventually(t, "a renewal ends", func() (ok bool) { e, ok = first.Load(kind); return ok })
		require.IsType(t, holdfast.Renewed{}, e, kind)
	}
}

// A candidate that has led, or has waited for another leader, outlasts a refusal. One that is refused from the
// start returns.
func TestElectionOutlastsARefusal(t *testing.T) {
	t.Parallel()
	for what, text := range map[string]string{"password": wrongPass, "memory": "OOM command not allowed when used memory > 'maxmemory'."} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			p, c := connectVia(t, redistest.For(t), nil, holdfast.WithPollFallback(20*time.Millisecond))
			refuse := func(n int) *faultproxy.Fault {
				return p.Add(faultproxy.Rule{Match: sending(t, "acquire_fenced.lua"), Times: n, Do: faultproxy.Refusal(text)})
			}
			e := c.Election(t.Name())
			refuse(1)
			require.ErrorIs(t, e.Run(t.Context(), func(context.Context, relection.Term) error { return nil }), holdfast.ErrDenied)

			rival, err := connect(t).FencedLock(t.Name()).Lock(t.Context())
			require.NoError(t, err)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var afterTerm *faultproxy.Fault
			done := make(chan error, 1)
			go func() {
				done <- e.Run(ctx, func(context.Context, relection.Term) error {
					if afterTerm != nil {
						stop()
					} else {
						afterTerm = refuse(1)
					}
					return nil
				})
			}()
			admin, channel := redistest.For(t).Client(t), channelOf(t.Name())
			eventually(t, "the candidate waits", func() bool { return admin.PubSubNumSub(ctx, channel).Val()[channel] == 1 })
			redistest.Receive(t, refuse(2).Done(), "an attempt is refused")
			require.NoError(t, rival.Unlock(t.Context()))
			require.ErrorIs(t, redistest.Receive(t, done, "Run returns"), context.Canceled)
			require.Equal(t, 1, afterTerm.Hits())
		})
	}
}

func TestWatchOutlastsARefusal(t *testing.T) {
	t.Parallel()
	p, c := connectVia(t, redistest.For(t), nil, holdfast.WithPollFallback(20*time.Millisecond))
	var seen []error
	// more refuses the read after the first one, and asks for three results.
	more := func(err error) bool {
		if seen = append(seen, err); len(seen) == 1 {
			p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.Refusal(wrongPass)})
		}
		return len(seen) < 3
	}
	check := func() {
		t.Helper()
		require.Len(t, seen, 3)
		require.ErrorIs(t, seen[1], holdfast.ErrDenied)
		require.NoError(t, seen[2])
		seen = nil
	}
	c.Election(t.Name()).Watch(t.Context())(func(_ relection.Leader, err error) bool { return more(err) })
	check()
	for _, err := range c.Watch(t.Context(), t.Name()) {
		if !more(err) {
			break
		}
	}
	check()
}

func TestWrongAddressFailsTheFirstLock(t *testing.T) {
	t.Parallel()
	for url, remedy := range map[string]string{
		"redis+cluster://" + redistest.For(t).Addr():  "use a redis:// URL",
		"redis://" + redistest.For(t).Addr() + "/999": "no such database",
	} {
		c, err := holdfast.Open(url, clienttest.Options()...)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
		_, err = c.Lock(t.Name()).Lock(ctx)
		require.NoError(t, ctx.Err(), url)
		cancel()
		require.ErrorIs(t, err, holdfast.ErrDenied, url)
		require.ErrorContains(t, err, remedy)
		require.NoError(t, c.Close())
	}
}

// refusingHook fails the first PUBSUB command of a client with an error reply.
type refusingHook struct{ used atomic.Bool }

type errorReply string

func (e errorReply) Error() string { return string(e) }
func (errorReply) RedisError()     {}

func (*refusingHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*refusingHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *refusingHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "pubsub" && !h.used.Swap(true) {
			return errorReply(wrongPass)
		}
		return next(ctx, cmd)
	}
}

func TestClientsOfACluster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3)
	node := cluster.Nodes()[0]
	// nameOn returns a name that node serves, or one that it doesn't.
	nameOn := func(t *testing.T, served bool) string {
		for i := 0; ; i++ {
			if name := t.Name() + strconv.Itoa(i); (cluster.Owner(t, keys.Slot(name)) == node) == served {
				return name
			}
		}
	}

	t.Run("a passing error leaves pub/sub sharded", func(t *testing.T) {
		rdb := cluster.Client(t)
		hook := &refusingHook{}
		rdb.OnNewNode(func(node *redis.Client) { node.AddHook(hook) })
		l := newClient(t, rdb).Semaphore(t.Name())
		_, err := l.TrySetPermits(t.Context(), 1)
		require.ErrorIs(t, err, holdfast.ErrDenied)
		require.NoError(t, l.Release(t.Context(), 1))
		require.NotZero(t, ranOn(t, cluster, "spublish"))
		require.Zero(t, ranOn(t, cluster, "publish"))
	})

	t.Run("the error of a client for one server names the cluster client", func(t *testing.T) {
		c := newClient(t, node.Client(t))
		ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
		defer cancel()
		for range 2 { // before and after a success
			l := c.Lock(nameOn(t, false))
			_, queryErr := l.IsLocked(ctx)
			for _, err := range []error{errOf(l.Lock(ctx)), queryErr} {
				require.ErrorIs(t, err, holdfast.ErrDenied)
				require.ErrorContains(t, err, "redis+cluster://")
			}
			require.NoError(t, c.Lock(nameOn(t, true)).Do(ctx, func(context.Context) error { return nil }))
		}
	})

	t.Run("a wrapped client is like the bare one", func(t *testing.T) {
		wrapped := struct{ redis.UniversalClient }{cluster.Client(t)}
		c := newClient(t, wrapped)
		for i := range 30 {
			require.NoError(t, errOf(c.Lock("wrapped"+strconv.Itoa(i)).Lock(t.Context())))
		}
		listed := 0
		for _, err := range c.Locks(t.Context(), "wrapped*") {
			require.NoError(t, err)
			listed++
		}
		require.Equal(t, 30, listed)

		// WAIT must go to the node of the lock.
		c = newClient(t, wrapped, holdfast.WithReplicas(1, time.Millisecond))
		name := nameOn(t, true)
		for range 10 {
			require.ErrorIs(t, errOf(c.Lock(name).TryLock(t.Context())), holdfast.ErrNotReplicated)
		}
		for _, other := range cluster.Nodes()[1:] {
			require.NotContains(t, other.Client(t).Info(t.Context(), "commandstats").Val(), "cmdstat_wait:")
		}
	})

	t.Run("a wrapper that hides the cluster is refused", func(t *testing.T) {
		type hidden interface{ redis.UniversalClient }
		_, err := holdfast.New(struct{ hidden }{cluster.Client(t)})
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorContains(t, err, "Unwrap()")
		c := newClient(t, struct{ hidden }{redistest.For(t).Client(t)})
		require.NoError(t, errOf(c.Lock(t.Name()).Lock(t.Context())), "one that hides a single server works")
	})
}

// The old primary still has the lock of another library, which the new primary has long released.
func TestStringOnADemotedPrimaryIsNoLoss(t *testing.T) {
	t.Parallel()
	ctx, old, p := t.Context(), redistest.Start(t), faultproxy.New(t, redistest.For(t).Addr())
	require.NoError(t, old.Client(t).Set(ctx, "n", "theirs", redistest.Never).Err())
	setReplica(t, old.Client(t), true)
	var address movingAddress
	address.pointTo(p.Addr())
	rdb := address.client(t, 1)
	h, err := newClient(t, rdb, holdfast.WithStringLocks()).Lock("n").TryLock(ctx)
	require.NoError(t, err)

	address.leadAstray(t, rdb, p, old)
	require.NoError(t, h.Extend(ctx, 2*redistest.Never))
	address.leadAstray(t, rdb, p, old)
	require.NoError(t, h.Unlock(ctx))
	require.False(t, exists(t, redistest.For(t).Client(t), "n"))
}
