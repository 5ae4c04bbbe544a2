package topologies

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/scenario"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// refusals lists temporary server errors. Each means that the command did not run.
var refusals = map[string]string{
	"CLUSTERDOWN": "CLUSTERDOWN The cluster is down",
	"TRYAGAIN":    "TRYAGAIN Multiple keys request during rehashing of slot",
	"READONLY":    "READONLY You can't write against a read only replica.",
	"LOADING":     "LOADING Redis is loading the dataset in memory",
	"BUSY":        "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
	"MASTERDOWN":  "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
}

// A temporary error is invisible to callers with time to wait. Holds survive it, and nothing runs twice.
func TestTemporaryRefusals(t *testing.T) {
	t.Parallel()
	for _, kind := range []topology.Kind{topology.Single, topology.Cluster} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			_, p := start(t, kind)
			for what, text := range refusals {
				t.Run(what, func(t *testing.T) { t.Parallel(); temporarily(t, p, text) })
			}
		})
	}
}

// A redirection is followed until it succeeds, even if it points to the same node or back again.
func TestRedirections(t *testing.T) {
	t.Parallel()
	top, p := start(t, topology.Cluster)
	name := keyOf(t)
	owner, err := top.Owner(t.Context(), name)
	require.NoError(t, err)
	masters, err := top.Masters(t.Context())
	require.NoError(t, err)
	wrong := masters[0]
	if wrong == owner {
		wrong = masters[1]
	}
	slot := strconv.Itoa(keys.Slot(name))
	for what, text := range map[string]string{
		"MOVED":       "MOVED " + slot + " " + owner.Addr(),
		"MOVED wrong": "MOVED " + slot + " " + wrong.Addr(),
		"ASK":         "ASK " + slot + " " + owner.Addr(),
		"ASK wrong":   "ASK " + slot + " " + wrong.Addr(),
	} {
		t.Run(what, func(t *testing.T) { t.Parallel(); temporarily(t, p, text) })
	}
}

// temporarily makes the servers fail every script until a renewal has failed, while others try to acquire.
func temporarily(t *testing.T, p scenario.Place, text string) {
	var renewalFailed atomic.Bool
	c := p.Via(t, locktest.Link{Lease: scenario.RenewedLease}, holdfast.WithObserver(func(e holdfast.Event) {
		if _, ok := e.(holdfast.RenewalFailed); ok {
			renewalFailed.Store(true)
		}
	}))
	name := keyOf(t)
	held, err := c.Lock("{" + name + "}held").Lock(t.Context())
	require.NoError(t, err)
	leaving, err := c.Lock("{" + name + "}leaving").Lock(t.Context())
	require.NoError(t, err)
	sem, limiter := c.Semaphore("{"+name+"}s"), c.RateLimiter("{"+name+"}r")
	_, err = sem.TrySetPermits(t.Context(), 3)
	require.NoError(t, err)
	require.NoError(t, limiter.SetRate(t.Context(), rlimiter.Overall, 3, time.Hour))

	faults := c.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha", "eval"), Do: faultproxy.Refusal(text)})
	results := make(chan error, 8)
	calls := []func(ctx context.Context) error{
		func(ctx context.Context) error {
			h, err := c.Lock("{" + name + "}new").Lock(ctx)
			if err != nil {
				return err
			}
			return h.Unlock(ctx)
		},
		func(ctx context.Context) error {
			h, err := c.Lock("{"+name+"}other").TryLock(ctx, holdfast.Wait(redistest.Never))
			if err != nil {
				return err
			}
			return h.Unlock(ctx)
		},
		leaving.Unlock,
		func(ctx context.Context) error { return sem.Acquire(ctx, 1) },
		func(ctx context.Context) error { return limiter.Acquire(ctx, 1) },
	}
	for _, call := range calls {
		go func() { results <- call(t.Context()) }()
	}
	redistest.Eventually(t, renewalFailed.Load, "a renewal fails")
	require.Empty(t, results, "a call has ended")
	for _, f := range faults {
		f.Remove()
	}
	scenario.AwaitRenewal(t, held)
	for range calls {
		require.NoError(t, redistest.Receive(t, results, "a call ends"))
	}
	require.NoError(t, held.Unlock(t.Context()))
	n, err := sem.Available(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 2, n)
	n, err = limiter.Available(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 2, n)
}

// The same with real causes: another client's endless script, and a master that becomes a replica.
func TestServersThatAreBusyOrReadOnly(t *testing.T) {
	t.Parallel()
	top := topology.Run(t, topology.Single, topology.Options{Args: []string{"--lua-time-limit", "50"}})
	p := scenario.On(top)
	admin := top.Nodes()[0].Admin()
	c := p.Via(t, locktest.Link{})
	held, err := c.Lock("held").Lock(t.Context())
	require.NoError(t, err)
	// grant starts a call, and returns once that has been refused and retried.
	grant := func(ctx context.Context) <-chan error {
		got := make(chan error, 1)
		c.Sent.Reset()
		go func() { got <- c.Lock("new").Do(ctx, func(context.Context) error { return nil }) }()
		redistest.Eventually(t, func() bool { return c.Sent.Count("evalsha") > 2 || len(got) > 0 }, "the call is retried")
		require.Empty(t, got, "the call has ended")
		return got
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // a master that never replies
	require.NoError(t, err)
	defer silent.Close()
	host, port, err := net.SplitHostPort(silent.Addr().String())
	require.NoError(t, err)

	endless := p.Redis(t, func(o *topology.ClientOptions) { o.ReadTimeout, o.MaxRetries = redistest.Never, -1 })
	ended := make(chan error, 1)
	go func() { ended <- endless.Eval(t.Context(), "while true do end", nil).Err() }()
	redistest.Eventually(t, func() bool {
		err := admin.Ping(t.Context()).Err()
		return err != nil && strings.HasPrefix(err.Error(), "BUSY")
	}, "it isn't busy")
	got := grant(t.Context())
	require.NoError(t, admin.ScriptKill(t.Context()).Err())
	require.Error(t, <-ended)
	require.NoError(t, redistest.Receive(t, got, "the call ends"))

	require.NoError(t, admin.Do(t.Context(), "replicaof", host, port).Err())
	got = grant(t.Context())
	require.NoError(t, admin.Do(t.Context(), "replicaof", "no", "one").Err())
	require.NoError(t, redistest.Receive(t, got, "the call ends"))
	require.NoError(t, held.Context().Err())
	require.NoError(t, held.Unlock(t.Context()))

	// A caller that stops waiting gets the server's error.
	require.NoError(t, admin.Do(t.Context(), "replicaof", host, port).Err())
	ctx, cancel := context.WithCancel(t.Context())
	got = grant(ctx)
	cancel()
	err = redistest.Receive(t, got, "the call ends")
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, holdfast.ErrUnavailable)
	require.False(t, errors.Is(err, holdfast.ErrNotAcquired))
	require.NoError(t, admin.Do(t.Context(), "replicaof", "no", "one").Err())
}

// A cluster is down while a majority of its masters is gone, and then recovers.
func TestClusterThatWasDown(t *testing.T) {
	t.Parallel()
	top := topology.Run(t, topology.Cluster, topology.Options{DownAfter: time.Second, Durable: true})
	p := scenario.On(top)
	c := p.Via(t, locktest.Link{})
	masters, err := top.Masters(t.Context())
	require.NoError(t, err)
	held, err := c.Lock("held").Lock(t.Context())
	require.NoError(t, err)
	owner, err := top.Owner(t.Context(), "held")
	require.NoError(t, err)
	var killed []*topology.Node
	for _, m := range masters {
		if m != owner {
			m.Kill()
			killed = append(killed, m)
		}
	}
	redistest.Eventually(t, func() bool {
		info, err := owner.Admin().ClusterInfo(t.Context()).Result()
		return err == nil && strings.Contains(info, "cluster_state:fail")
	}, "the cluster isn't down")
	c.Sent.Reset()
	got := make(chan error, 1)
	go func() { got <- held.Extend(t.Context(), 2*redistest.Never) }()
	acquired := make(chan error, 1)
	go func() { acquired <- c.Lock("{held}2").Do(t.Context(), func(context.Context) error { return nil }) }()
	redistest.Eventually(t, func() bool { return c.Sent.Count("evalsha") > 4 }, "the calls are retried")
	for _, m := range killed {
		require.NoError(t, m.Restart())
	}
	for _, result := range []chan error{got, acquired} {
		require.NoError(t, redistest.Receive(t, result, "a call ends"))
	}
	require.NoError(t, held.Context().Err())
	require.NoError(t, held.Unlock(t.Context()))
}

// keyOf returns the test's name without the characters that a hash tag can't contain.
func keyOf(t *testing.T) string { return strings.NewReplacer("/", "-", " ", "-").Replace(t.Name()) }
