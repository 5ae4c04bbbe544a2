package load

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
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Each test here fails without one rule of the transport, as the planted faults show.

// readTimeoutOfOpen sets the read timeout that holdfast.Open sets.
func readTimeoutOfOpen(o *redis.Options) { o.ReadTimeout, o.MaxRetries = 1500*time.Millisecond, -1 }

// offer makes calls at a steady rate for d, each with a timeout. It returns how many succeeded.
func offer(s *bubble.Scene, rate int, d, timeout time.Duration, call func(ctx context.Context, name string) error) int {
	var calls sync.WaitGroup
	var served atomic.Int64
	for start := time.Now(); time.Since(start) < d; time.Sleep(time.Second / time.Duration(rate)) {
		name := strconv.FormatInt(time.Now().UnixNano(), 10)
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(s.Ctx, timeout)
			defer cancel()
			if call(ctx, name) == nil {
				served.Add(1)
			}
		})
	}
	calls.Wait()
	return int(served.Load())
}

// Each acquire that joined the backlog would be sent after its caller has left, and then need a release.
func TestStallLeavesNoBacklogOfAcquires(t *testing.T) {
	t.Parallel()
	const rate, stall, recovery, timeout = 400, 5 * time.Second, 3 * time.Second, 200 * time.Millisecond
	bubble.Play(t, func(s *bubble.Scene) {
		s.Servers[0].SetScriptTime(time.Millisecond) // enough for 500 calls per second
		c := s.Client(s.Dial(0, bubble.RoundTrip, readTimeoutOfOpen), holdfast.WithoutReports())
		do := func(ctx context.Context, name string) error {
			return clienttest.DoConfirmed(ctx, c.Lock(name), func(context.Context) error { return nil })
		}
		offer(s, rate, time.Second, timeout, do)
		s.Servers[0].Stall(stall)
		offer(s, rate, stall+recovery, timeout, do)
		require.Equal(s, rate, offer(s, rate, time.Second, timeout, do))
	})
}

// A read that stayed in the queue would keep a goroutine and about 10 KB until the stall ends.
func TestReadsWhoseCallersHaveLeftDoNotPileUp(t *testing.T) {
	t.Parallel()
	const rate, stall = 200, 30 * time.Second
	bubble.Play(t, func(s *bubble.Scene) {
		rdb := s.Dial(0, bubble.RoundTrip, readTimeoutOfOpen)
		var sent redistest.CommandCounter
		rdb.AddHook(&sent)
		c := s.Client(rdb, holdfast.WithoutReports())
		isLocked := func(ctx context.Context, name string) error { return bubble.ErrOf(c.Lock(name).IsLocked(ctx)) }
		require.NoError(s, isLocked(s.Ctx, "first"))
		s.Servers[0].Stall(stall)
		require.Zero(s, offer(s, rate, stall-time.Second, 100*time.Millisecond, isLocked))
		sent.Reset()
		time.Sleep(stall)
		require.Zero(s, sent.Count("hlen"))
	})
}

// The attempt on the silent node lasts for many seconds, as one with a TLS handshake can.
func TestSlotMapIsReloadedWhileAnAttemptWaitsForASilentNode(t *testing.T) {
	t.Parallel()
	bubble.PlayOn(t, 2, func(s *bubble.Scene) {
		c := newCluster(s)
		c.readTimeout = time.Minute
		client := c.connect(holdfast.WithoutReports(), holdfast.WithCommandTimeout(time.Minute))
		do := func(name string) error {
			return clienttest.DoConfirmed(s.Ctx, client.Lock(c.nameOn(0, name)), func(context.Context) error { return nil })
		}
		require.NoError(s, do("first"))
		s.Servers[0].Stall(20 * time.Second)
		var waiting sync.WaitGroup
		defer waiting.Wait()
		waiting.Go(func() { assert.NoError(s, bubble.ErrOf(client.Lock(c.nameOn(0, "waits")).IsLocked(s.Ctx))) })
		c.primaries[0].Store(1)
		time.Sleep(3 * time.Second)
		start := time.Now()
		require.NoError(s, do("after the failover"))
		require.Less(s, time.Since(start), 100*time.Millisecond)
	})
}

// answerSlots answers go-redis's questions for the slot map once the server has replied to a PING.
type answerSlots struct{ primary string }

func (answerSlots) DialHook(next redis.DialHook) redis.DialHook { return next }

func (answerSlots) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h answerSlots) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		shards, ok := cmd.(*redis.ClusterShardsCmd)
		if !ok {
			return next(ctx, cmd)
		}
		host, port, _ := net.SplitHostPort(h.primary)
		number, _ := strconv.ParseInt(port, 10, 64)
		shards.SetVal([]redis.ClusterShard{{
			Slots: []redis.SlotRange{{Start: 0, End: clusterSlots - 1}},
			Nodes: []redis.Node{{Endpoint: host, IP: host, Port: number, Role: "master", Health: "online"}},
		}})
		return next(ctx, redis.NewStatusCmd(ctx, "ping"))
	}
}

// go-redis asks its addresses in random order, and would draw a new order for each attempt.
func TestNewClientAsksEachHungNodeOnlyOnce(t *testing.T) {
	t.Parallel()
	const hung, clients, readTimeout = 3, 30, 1500 * time.Millisecond
	bubble.PlayOn(t, 2, func(s *bubble.Scene) {
		s.Servers[1].Stall(time.Minute)
		defer time.Sleep(time.Minute) // the server must not be closed while it stalls
		var calls sync.WaitGroup
		defer calls.Wait()
		for i := range clients {
			addrs, nodes := []string{}, make(map[string]*redis.Client)
			for n := range 1 + hung {
				addr := "node" + strconv.Itoa(n) + ":6379"
				addrs, nodes[addr] = append(addrs, addr), s.Dial(min(n, 1), bubble.RoundTrip, readTimeoutOfOpen)
				nodes[addr].AddHook(answerSlots{addrs[0]})
			}
			rdb := redis.NewClusterClient(&redis.ClusterOptions{
				Addrs: addrs, NewClient: func(o *redis.Options) *redis.Client { return nodes[o.Addr] },
				ReadTimeout: readTimeout, ContextTimeoutEnabled: true, Protocol: 2,
				MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
			})
			c, err := holdfast.New(rdb, holdfast.WithoutReports())
			require.NoError(s, err)
			calls.Go(func() {
				start := time.Now()
				assert.NoError(s, c.Lock(strconv.Itoa(i)).Do(s.Ctx, func(context.Context) error { return nil }))
				assert.Less(s, time.Since(start), (hung+1)*readTimeout)
				assert.NoError(s, errors.Join(c.Close(), rdb.Close()))
			})
		}
	})
}

// The dialer follows that of go-redis's failover client: it keeps a silent sentinel if its question ends with a context's
// error. integration/outages has the same case with real sentinels.
func TestFailoverClientOfAUserLeavesASilentSentinel(t *testing.T) {
	t.Parallel()
	bubble.Play(t, func(s *bubble.Scene) {
		var isDropped atomic.Bool
		rdb := s.Dial(0, bubble.RoundTrip, readTimeoutOfOpen, func(o *redis.Options) {
			dial, addr := o.Dialer, o.Addr
			o.Addr = "FailoverClient"
			o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
				if isDropped.Load() {
					return dial(ctx, network, addr)
				}
				<-ctx.Done()
				isDropped.Store(!errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(ctx.Err(), context.Canceled))
				return nil, ctx.Err()
			}
		})
		c := s.Client(rdb, holdfast.WithoutReports())
		require.NoError(s, c.Lock("n").Do(s.Ctx, func(context.Context) error { return nil }, holdfast.Wait(15*time.Second)))
	})
}
