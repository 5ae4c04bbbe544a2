package failovers

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func openThrough(t *testing.T, master string, sentinels []string, opts ...holdfast.Option) *holdfast.Client {
	c, err := holdfast.Open("redis+sentinel://"+strings.Join(sentinels, ",")+"?master="+master, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func nothing(context.Context) error { return nil }

// Without a sentinel the client can't open a connection, so it must keep those that it has.
func TestSlowReplyFailsNothingWhileSentinelsAreAway(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), redistest.StartSentinel(t)
	c := openThrough(t, s.MasterName(), []string{s.SentinelAddr()}, noTimeout)
	kept, err := c.Lock("kept").Lock(ctx)
	require.NoError(t, err)
	require.NoError(t, c.Lock("before").Do(ctx, nothing))

	s.Server().Kill()
	for range 3 {
		require.NoError(t, s.Master().Client(t).Do(ctx, "client", "pause", 200, "write").Err())
		ctx, cancel := context.WithTimeout(ctx, redistest.Hang)
		require.NoError(t, c.Lock("during").Do(ctx, nothing))
		cancel()
	}
	require.NoError(t, kept.Extend(ctx, time.Hour))
	require.NoError(t, kept.Unlock(ctx))
}

func TestWrongSentinelIsNamed(t *testing.T) {
	t.Parallel()
	right, gone := redistest.StartSentinel(t), redistest.Start(t)
	gone.Kill()
	for name, named := range map[string]*redistest.Server{"replica": right.Master().StartReplica(t), "dead server": gone} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, wrong := t.Context(), redistest.StartSentinel(t)
			admin := redis.NewSentinelClient(&redis.Options{Addr: wrong.SentinelAddr(), ReadTimeout: redistest.Hang})
			defer admin.Close()
			host, port, err := net.SplitHostPort(named.Addr())
			require.NoError(t, err)
			require.NoError(t, admin.Remove(ctx, wrong.MasterName()).Err())
			require.NoError(t, admin.Monitor(ctx, right.MasterName(), host, port, "2").Err())

			misled := openThrough(t, right.MasterName(), []string{wrong.SentinelAddr()})
			redistest.Eventually(t, func() bool { // on a stalled machine a call may only time out
				_, err = misled.Lock("n").TryLock(ctx)
				return err == nil || strings.Contains(err.Error(), "a sentinel names this server as the primary")
			}, "the error names the cause")
			require.ErrorIs(t, err, holdfast.ErrUnavailable)
			require.NotContains(t, err.Error(), "use the address of")

			checks, err := openThrough(t, right.MasterName(), []string{right.SentinelAddr(), wrong.SentinelAddr()}).Diagnose(ctx)
			require.NoError(t, err)
			check := checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "topology" })]
			require.Contains(t, check.Detail, wrong.SentinelAddr()+` names "`+named.Addr())
			require.Contains(t, check.Advice, "repair the sentinel")
			require.Equal(t, holdfast.CheckFailed, check.Status)
		})
	}
}

// The recipe of docs/oncall.md. The old primary stays a primary for some seconds after SENTINEL FAILOVER. Without the pause,
// a client that hasn't heard of the failover would get a lock there.
func TestPlannedFailoverWithAPauseGivesNoSecondHolder(t *testing.T) {
	t.Parallel()
	ctx, top := t.Context(), topology.Run(t, topology.Sentinel, quiet)
	masters, err := top.Masters(ctx)
	require.NoError(t, err)
	old := masters[0]
	current, stale := newParty(t, top.Client(), noTimeout), newParty(t, old.Server().Client(t), noTimeout)
	before, err := current.Lock("before").Lock(ctx)
	require.NoError(t, err)

	for _, replica := range top.Nodes() {
		if replica != old {
			redistest.Eventually(t, func() bool { return replica.Admin().Exists(ctx, "before").Val() == 1 }, "the replicas have caught up")
		}
	}
	admin := old.Server().Client(t)
	require.NoError(t, admin.Do(ctx, "client", "pause", (10*time.Minute).Milliseconds(), "write").Err())
	staleResult := make(chan error, 1)
	go func() {
		_, err := stale.Lock("during").TryLock(ctx)
		staleResult <- err
	}()
	_, err = top.Failover(ctx, old)
	require.NoError(t, err)
	_, err = current.Lock("during").Lock(ctx)
	require.NoError(t, err)

	require.Zero(t, admin.Exists(ctx, "during").Val(), "the old primary grants nothing")
	require.NoError(t, admin.Do(ctx, "replicaof", "127.0.0.1", portOf(t, top)).Err())
	require.NoError(t, admin.Do(ctx, "client", "unpause").Err())
	require.NoError(t, before.Unlock(ctx), "a hold survives")
	stale.close()
	require.Error(t, <-staleResult)
}

// portOf returns the port of the primary that the sentinels name.
func portOf(t *testing.T, top *topology.Topology) string {
	addr, err := top.Sentinels()[0].Server().Client(t).Do(t.Context(), "sentinel", "get-master-addr-by-name", top.Endpoint().MasterName).StringSlice()
	require.NoError(t, err)
	return addr[1]
}

// With no option, a client stops granting when a replica is silent, and goes on once the sentinels have heard from the primary.
func TestSilentReplicaIsGivenUpOnlyWithTheSentinels(t *testing.T) {
	t.Parallel()
	ctx, top := t.Context(), topology.Run(t, topology.Sentinel, quiet)
	var log redistest.Diary
	c := openThrough(t, top.Endpoint().MasterName, top.Endpoint().Addrs, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	require.NoError(t, c.Lock("before").Do(ctx, nothing))

	stopped := append(top.Sentinels()[1:], top.Nodes()[2])
	for _, n := range stopped {
		require.NoError(t, n.Pause())
	}
	for range 2 { // each takes the command timeout
		_, err := c.Lock("during").TryLock(ctx)
		require.ErrorIs(t, err, holdfast.ErrUnavailable)
	}
	require.NoError(t, stopped[0].Resume())
	require.NoError(t, c.Lock("after").Do(ctx, nothing))
	redistest.Eventually(t, func() bool { return strings.Contains(log.String(), "a silent replica is given up") }, "it is logged")
}
