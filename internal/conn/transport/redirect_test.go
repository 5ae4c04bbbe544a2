package transport

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// sharers is how many callers share the batch.
const sharers = 3

// resend is why one command of a shared batch is sent again.
type resend struct {
	code          string // of its error in that batch
	isUnloaded    bool   // no node has its script
	position      int    // in the batch
	pausesReplica bool   // of the node that runs it, after the shared batch
}

// A command that is sent again needs a WAIT of its own, on the node that runs it. It doesn't disturb the other callers of
// its batch, and doesn't wait for the slot map.
func TestResentCommandOfASharedBatchHasItsOwnWait(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := &replicatedCluster{Cluster: redistest.StartCluster(t, 2)}
	for _, node := range c.Nodes() {
		c.replicas = append(c.replicas, c.StartReplica(t, node))
		require.NoError(t, node.Client(t).ScriptLoad(t.Context(), addSource).Err())
	}
	for _, tc := range []resend{
		{code: "MOVED"},
		{code: "ASK"},
		{code: "NOSCRIPT", isUnloaded: true},
		{code: "MOVED", isUnloaded: true},
		{code: "ASK", isUnloaded: true},
	} {
		for tc.position = range sharers {
			for _, tc.pausesReplica = range []bool{false, true} {
				t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) { tc.run(t, c) })
			}
		}
	}
}

func (tc resend) run(t *testing.T, c *replicatedCluster) {
	runsOn := 1
	if tc.code == "NOSCRIPT" {
		runsOn = 0
	}
	shared := make(chan []string, 1)
	hook := &nodeHook{testEnded: t.Context().Done(), onShared: func(outcomes []string) {
		if tc.pausesReplica {
			c.replicas[runsOn].Pause()
		}
		shared <- outcomes
	}}
	defer c.replicas[runsOn].Resume()
	r := c.connect(t, hook)
	hook.blocksSlotMap.Store(true)

	calls := make([]script.Call, sharers)
	for i := range calls {
		src := addSource
		if tc.isUnloaded && i == tc.position {
			src += " -- " + t.Name()
		}
		calls[i] = addCall(src, c.newKey(0), i+1)
	}
	send := func() {
		replies := sendTogether(t, r, calls)
		want := []string{"evalsha", "evalsha", "evalsha", "wait"}
		want[tc.position] = tc.code
		require.Equal(t, want, redistest.Receive(t, shared, "the shared batch returns"))
		if tc.pausesReplica {
			timeOutWaitsUntil(t, c.Nodes()[runsOn].Client(t), replies[tc.position])
		}
		for i := range replies {
			got := redistest.Receive(t, replies[i], "the call returns")
			if i == tc.position && tc.pausesReplica {
				require.ErrorIs(t, got.Err, errs.ErrNotReplicated)
				require.True(t, got.MaybeRan, "the caller must undo the grant")
			} else {
				require.NoError(t, got.Err)
			}
			require.EqualValues(t, i+1, got.Val, "the caller's own command ran once")
		}
	}
	slot := keys.Slot(calls[tc.position].Keys[0])
	switch tc.code {
	case "ASK":
		c.MoveSlot(t, slot, c.Nodes()[runsOn], send)
	case "MOVED":
		c.MoveSlot(t, slot, c.Nodes()[runsOn], nil)
		send()
		redistest.Eventually(t, hook.wantedSlotMap.Load, "the slot map is reloaded")
	default:
		send()
	}
	if !tc.pausesReplica {
		// A replica of Redis 8 hides a slot's keys until the cluster bus has told it that its primary owns the slot.
		replica := c.replicas[runsOn].Client(t)
		redistest.Eventually(t, func() bool {
			return slices.Equal(calls[tc.position].Keys, replica.ClusterGetKeysInSlot(t.Context(), slot, 1).Val())
		}, "the replica has the key")
	}
}

// The cluster client would follow the redirection itself, without WAIT.
func TestGrantThatANodeWithoutReplicasRedirectsWaitsAtItsTarget(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := &replicatedCluster{Cluster: redistest.StartCluster(t, 2)}
	c.replicas = []*redistest.Server{nil, c.StartReplica(t, c.Nodes()[1])}
	tasks := task.NewGroup()
	defer tasks.Wait()
	defer tasks.Stop()
	r := New(c.Client(t), Config{Replicas: Replicas{Mode: KnownReplicas}, Tasks: tasks, Timeouts: timeouts.Set{Overdue: redistest.Hang}})
	staying, moving, atTarget := c.newKey(0), c.newKey(0), c.newKey(1)
	redistest.Eventually(t, func() bool {
		return r.Once(t.Context(), addCall(addSource, atTarget, 1)).Err == nil && r.serverOf(atTarget).Need() == 1
	}, "the target's replica is counted")
	c.MoveSlot(t, keys.Slot(moving), c.Nodes()[1], nil)
	c.replicas[1].Pause()
	defer c.replicas[1].Resume()
	redistest.Eventually(t, func() bool {
		return r.Once(t.Context(), addCall(addSource, staying, 1)).Err == nil && !r.serverOf(staying).MayWait()
	}, "the source is known to have no replica")

	got := r.Once(t.Context(), addCall(addSource, moving, 1))
	require.ErrorIs(t, got.Err, script.ErrSilentReplica)
	require.True(t, got.MaybeRan, "the caller must undo the grant")
}

// If they all followed the one slot, the others would be redirected, and lose their place ahead of the waiting calls.
func TestDelayedRenewalsStayAtTheirNodeWhenOneSlotMoves(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := &replicatedCluster{Cluster: redistest.StartCluster(t, 2)}
	for _, node := range c.Nodes() {
		c.replicas = append(c.replicas, c.StartReplica(t, node))
	}
	shared := make(chan []string, 1)
	r := c.connect(t, &nodeHook{onShared: func(outcomes []string) { shared <- outcomes }})
	calls := make([]script.Call, sharers)
	for i := range calls {
		calls[i] = addCall(addSource, c.newKey(0), 1)
	}
	moving := calls[sharers-1].Keys[0]
	s, occupant := r.serverOf(moving), &batch{cmds: []redis.Cmder{redis.NewCmd(t.Context(), "ping")}}
	s.enqueue(occupant)
	require.True(t, s.await(occupant))
	replies := make(chan []script.Reply, 1)
	go func() { replies <- r.Batch(t.Context(), calls, 0) }()
	redistest.Eventually(t, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, b := range s.batches.urgent {
			b.queuedAt = b.queuedAt.Add(-silentTime)
		}
		return len(s.batches.urgent) > 0
	}, "the renewals wait for the connection")
	c.MoveSlot(t, keys.Slot(moving), c.Nodes()[1], nil)
	redistest.Eventually(t, func() bool {
		r.loadPrimaries(t.Context())
		return r.serverOf(moving) != s
	}, "the slot map is reloaded")
	s.finish(occupant)

	for _, got := range redistest.Receive(t, replies, "the renewals return") {
		require.NoError(t, got.Err)
	}
	require.Equal(t, []string{"evalsha", "evalsha", "MOVED", "wait"}, redistest.Receive(t, shared, "the renewals share a batch"))
}

func TestGrantFollowsARedirectionToANodeThatTheSlotMapLacks(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := redistest.StartCluster(t, 2)
	rdb := c.Client(t, func(o *redis.ClusterOptions) {
		o.Addrs, o.ClusterSlots = nil, func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: c.Nodes()[0].Addr()}}}}, nil
		}
	})
	tasks := task.NewGroup()
	defer tasks.Wait()
	defer tasks.Stop()
	r := New(rdb, Config{Replicas: Replicas{Mode: KnownReplicas}, Tasks: tasks, Timeouts: timeouts.Set{Overdue: redistest.Hang}})
	const key = "foo" // slot 12182, of the second node
	for want := range 3 {
		got := r.Once(t.Context(), addCall(addSource, key, 1))
		require.NoError(t, got.Err)
		require.EqualValues(t, want+1, got.Val)
	}
}

const addSource = "return redis.call('INCRBY', KEYS[1], ARGV[1])"

// addCall returns a call whose every result is a grant.
func addCall(src, key string, n int) script.Call {
	s := script.New("add", src)
	return script.NewCall(s, []string{key}, n).Replicated(func(any) bool { return true })
}

// replicatedCluster is two primaries with a replica each.
type replicatedCluster struct {
	*redistest.Cluster
	replicas []*redistest.Server
	isUsed   [16384]bool // by slot
}

// newKey returns a key in an unused slot of a node.
func (c *replicatedCluster) newKey(node int) string {
	for i := 0; ; i++ {
		key := fmt.Sprint("key-", i)
		if slot := keys.Slot(key); !c.isUsed[slot] && slot*len(c.replicas)/len(c.isUsed) == node {
			c.isUsed[slot] = true
			return key
		}
	}
}

// connect returns a runner that waits for one replica, and has one connection to each primary.
func (c *replicatedCluster) connect(t *testing.T, hook redis.Hook) *Transport {
	rdb := c.Client(t, func(o *redis.ClusterOptions) {
		o.NewClient = func(o *redis.Options) *redis.Client {
			o.PoolSize, o.PipelinePoolSize = 1, -1
			node := redis.NewClient(o)
			node.AddHook(hook)
			return node
		}
		o.Addrs = o.Addrs[:1] // so that the slot map is loaded once
	})
	r := New(rdb, Config{Replicas: Replicas{Mode: FixedReplicas, N: 1, Timeout: redistest.Hang}, Timeouts: timeouts.Set{Overdue: redistest.Hang, Replicas: redistest.Hang}})
	for node := range c.Nodes() {
		require.NoError(t, r.Once(t.Context(), addCall(addSource, c.newKey(node), 1)).Err)
	}
	return r
}

// sendTogether occupies the only connection of a server until all calls wait for it, in order.
func sendTogether(t *testing.T, r *Transport, calls []script.Call) (replies []chan script.Reply) {
	var callers sync.WaitGroup
	t.Cleanup(callers.Wait)
	s := r.serverOf(calls[0].Keys[0])
	occupant := &batch{cmds: []redis.Cmder{redis.NewCmd(t.Context(), "ping")}}
	s.enqueue(occupant)
	require.True(t, s.await(occupant))
	defer s.finish(occupant)
	for _, call := range calls {
		got := make(chan script.Reply, 1)
		replies = append(replies, got)
		callers.Go(func() { got <- r.Once(t.Context(), call) })
		redistest.Eventually(t, func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.batches.byClass[replicated].waiting) == len(replies)
		}, "the call waits for the connection")
	}
	return replies
}

var blockedInWait = regexp.MustCompile(`(?m)^id=(\d+) .* flags=b .* cmd=wait `)

// timeOutWaitsUntil makes each WAIT that blocks on a node time out, until there is a reply.
func timeOutWaitsUntil(t *testing.T, node *redis.Client, got <-chan script.Reply) {
	redistest.Eventually(t, func() bool {
		list, err := node.ClientList(t.Context()).Result()
		require.NoError(t, err)
		for _, m := range blockedInWait.FindAllStringSubmatch(list, -1) {
			require.NoError(t, node.Do(t.Context(), "client", "unblock", m[1]).Err())
		}
		return len(got) > 0
	}, "the call returns")
}

// nodeHook observes the clients of a cluster's nodes.
type nodeHook struct {
	// onShared gets the error code, or else the name, of each command of the shared batch before its callers do.
	onShared      func(outcomes []string)
	blocksSlotMap atomic.Bool // as a frozen node does
	wantedSlotMap atomic.Bool // since then
	testEnded     <-chan struct{}
}

func (*nodeHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h *nodeHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "cluster" && h.blocksSlotMap.Load() {
			h.wantedSlotMap.Store(true)
			<-h.testEnded
		}
		return next(ctx, cmd)
	}
}

func (h *nodeHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		if cmds = slices.DeleteFunc(slices.Clone(cmds), func(cmd redis.Cmder) bool { return cmd.Name() == "info" }); len(cmds) > sharers {
			outcomes := make([]string, len(cmds))
			for i, cmd := range cmds {
				if outcomes[i] = cmd.Name(); cmd.Err() != nil {
					outcomes[i], _, _ = strings.Cut(cmd.Err().Error(), " ")
				}
			}
			h.onShared(outcomes)
		}
		return err
	}
}

func TestAddressOfARedirection(t *testing.T) {
	for named, want := range map[string]string{
		"10.0.0.2:7001": "10.0.0.2:7001", ":7001": "10.0.0.1:7001", "::1:7001": "[::1]:7001", "[2001:db8::1]:7001": "[2001:db8::1]:7001",
	} {
		require.Equal(t, want, dialAddr(named, "10.0.0.1:7000"))
	}
}
