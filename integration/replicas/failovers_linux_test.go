//go:build verify

package replicas

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// downAfter is longer than the 2 s after which time alone would give a replica up.
	downAfter = 4 * time.Second
	// replicationDelay is how much of the primary's last writes its replicas miss.
	replicationDelay = 100 * time.Millisecond
)

// A collector keeps acquiring new names, and releases none. Its leases outlast the test, so a hold that a failover has lost
// is still in use however late it is judged.
type collector struct {
	client
	stop func()

	mu    sync.Mutex
	holds []*holdfast.Hold
}

func (d *deployment) collect(c client, label string) *collector {
	ctx, cancel := context.WithCancel(d.ctx)
	col := &collector{client: c}
	var callers sync.WaitGroup
	for caller := range 2 {
		callers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				h, err := c.FencedLock(fmt.Sprint(tag, label, "-", caller, "-", i)).TryLock(context.WithoutCancel(ctx), holdfast.Lease(time.Hour))
				if err == nil {
					col.mu.Lock()
					col.holds = append(col.holds, h)
					col.mu.Unlock()
				}
				pause(10 * time.Millisecond)
			}
		})
	}
	col.stop = sync.OnceFunc(func() { cancel(); callers.Wait() })
	d.t.Cleanup(col.stop)
	return col
}

func (col *collector) collected() []*holdfast.Hold {
	col.mu.Lock()
	defer col.mu.Unlock()
	return slices.Clone(col.holds)
}

// secondHolders returns how many of the collected names a client of the new primary acquires. It requires a larger token for each.
func (d *deployment) secondHolders(col *collector, rival client) int64 {
	var n atomic.Int64
	var calls errgroup.Group
	calls.SetLimit(32)
	for _, first := range col.collected() {
		calls.Go(func() error {
			return redistest.Retry(d.ctx, func() error {
				second, err := rival.FencedLock(first.Name()).TryLock(d.ctx)
				if err == nil {
					n.Add(1)
					assert.Greater(d.t, second.Token(), first.Token())
				} else if errors.Is(err, holdfast.ErrNotAcquired) {
					return nil
				}
				return err
			})
		})
	}
	d.must(calls.Wait())
	return n.Load()
}

// trial has a client with the default and a control, which both collect holds.
type trial struct {
	*deployment
	subjects []*collector
	control  *collector
}

func (d *deployment) begin(connect connector) *trial {
	tr := &trial{deployment: d, control: d.collect(connect(holdfast.WithoutReplicas()), "control")}
	tr.join(connect)
	redistest.Eventually(d.t, func() bool { return len(tr.subjects[0].collected()) > 50 }, "the load runs")
	return tr
}

// join starts another client with the default.
func (tr *trial) join(connect connector) {
	tr.subjects = append(tr.subjects, tr.collect(connect(), fmt.Sprint("subject", len(tr.subjects))))
}

// judge requires that only the control's holds can be acquired on the new primary.
func (tr *trial) judge(rival client) {
	for _, subject := range tr.subjects {
		require.Zero(tr.t, tr.secondHolders(subject, rival), "second holders; the client's log:\n%s", subject.log)
	}
	doubled := tr.secondHolders(tr.control, rival)
	tr.t.Logf("0 of %d holds had a second holder, and %d of %d without replicas", len(tr.subjects[0].collected()), doubled, len(tr.control.collected()))
	require.NotZero(tr.t, doubled, "the control has no second holder")
}

// requireService requires that the first client is served again, by the current primary.
func (tr *trial) requireService() {
	subject := tr.subjects[0]
	before := len(subject.collected())
	redistest.Eventually(tr.t, func() bool { return len(subject.collected()) > before+10 }, "the client is served again")
	current, err := tr.AwaitMaster(tr.ctx, tag, tr.primary)
	tr.must(err)
	require.EqualValues(tr.t, 1, current.Admin().Exists(tr.ctx, subject.collected()[before+10].Name()).Val())
}

// delayReplication keeps the primary's writes from its replicas, and lets some pass.
func (d *deployment) delayReplication() (mend func() error) {
	mend, err := wire.LoseRepliesTo(d.network.Majority.IP, d.Ports(d.primary)[0])
	d.must(err)
	pause(replicationDelay)
	return mend
}

// forEachClient runs f for clients of Open and of New.
func forEachClient(t *testing.T, kinds []topology.Kind, f func(t *testing.T, d *deployment, connect connector)) {
	t.Parallel()
	for _, kind := range kinds {
		t.Run(string(kind)+"/Open", func(t *testing.T) {
			t.Parallel()
			d := deploy(t, kind, downAfter)
			f(t, d, d.opens(d.url()))
		})
		t.Run(string(kind)+"/New", func(t *testing.T) {
			t.Parallel()
			d := deploy(t, kind, downAfter)
			f(t, d, d.wraps(func() redis.UniversalClient { return d.Client() }))
		})
	}
}

var bothKinds = []topology.Kind{topology.Sentinel, topology.Cluster}

func TestKilledPrimary(t *testing.T) {
	forEachClient(t, bothKinds, func(_ *testing.T, d *deployment, connect connector) {
		tr := d.begin(connect)
		d.delayReplication()
		d.primary.Kill()
		tr.requireService()
		tr.judge(connect(holdfast.WithoutReplicas()))
	})
}

func TestFrozenPrimaryThatReturns(t *testing.T) {
	forEachClient(t, bothKinds, func(_ *testing.T, d *deployment, connect connector) {
		tr := d.begin(connect)
		mend := d.delayReplication()
		d.must(d.primary.Pause())
		_, err := d.AwaitMaster(d.ctx, tag, d.primary)
		d.must(errors.Join(err, d.primary.Resume()))
		tr.requireService()
		d.must(mend())
		tr.judge(connect(holdfast.WithoutReplicas()))
	})
}

func TestSentinelFailover(t *testing.T) {
	forEachClient(t, []topology.Kind{topology.Sentinel}, func(_ *testing.T, d *deployment, connect connector) {
		tr := d.begin(connect)
		_, err := d.Failover(d.ctx, d.primary)
		d.must(errors.Join(err, d.Await(d.ctx)))
		tr.requireService()
		tr.judge(connect(holdfast.WithoutReplicas()))
	})
}

func TestClusterTakeover(t *testing.T) {
	forEachClient(t, []topology.Kind{topology.Cluster}, func(_ *testing.T, d *deployment, connect connector) {
		tr := d.begin(connect)
		mend := d.delayReplication()
		d.must(d.replicas[0].Admin().Do(d.ctx, "cluster", "failover", "takeover").Err())
		d.must(mend())
		tr.requireService()
		tr.judge(connect(holdfast.WithoutReplicas()))
	})
}

// The old primary isn't demoted here, as happens for some seconds in any failover, so only the client can end its stay.
func TestClientWhoseSubscriptionIsRefusedLeavesTheOldPrimary(t *testing.T) {
	forEachClient(t, []topology.Kind{topology.Sentinel}, func(t *testing.T, d *deployment, connect connector) {
		for _, s := range d.Sentinels() {
			d.must(s.Admin().Do(d.ctx, "acl", "setuser", "default", "-subscribe", "-psubscribe").Err())
		}
		d.must(d.primary.Admin().Do(d.ctx, "acl", "setuser", "default", "-replicaof", "-slaveof", "-client|kill").Err())
		tr := d.begin(connect)
		_, err := d.Failover(d.ctx, d.primary)
		d.must(err)
		failedOver := time.Now()
		tr.requireService()
		t.Logf("served again after %v", time.Since(failedOver))
		tr.judge(connect(holdfast.WithoutReplicas()))
	})
}

// The clients of Open are on the primary's side. Their rival is on the other side, during the partition and after it.
func TestPartition(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		kind     topology.Kind
		minority []string
	}{
		{"the primary alone", topology.Sentinel, []string{"server-1"}},
		{"with a sentinel", topology.Sentinel, []string{"server-1", "sentinel-1"}},
		{"with a replica and a sentinel", topology.Sentinel, []string{"server-1", "server-2", "sentinel-1"}},
		{"the primary alone", topology.Cluster, []string{"node-1"}},
		{"with a replica", topology.Cluster, []string{"node-1", "node-4"}},
	} {
		for _, sides := range []string{"clients on both sides", "clients on one side", "clients that reach both sides"} {
			t.Run(fmt.Sprint(c.kind, "/", c.name, "/", sides), func(t *testing.T) {
				t.Parallel()
				d := deploy(t, c.kind, downAfter, c.minority...)
				connect := d.opens(d.url())
				tr := d.begin(connect)
				rival := d.onMajoritySide()
				renewed, err := connect(holdfast.WithLease(3 * downAfter)).Lock(tag + "renewed").Lock(d.ctx)
				d.must(err)

				d.must(d.network.Split())
				mend := func() error { return nil }
				if sides != "clients that reach both sides" {
					mend, err = wire.LoseRepliesTo("127.0.0.1", d.network.Majority.Ports...)
					d.must(err)
				}
				pause(downAfter + time.Second) // by now INFO shows replicas that hang
				tr.join(connect)
				d.must(redistest.Retry(d.ctx, func() error { return rival.Lock(tag+"rival").Do(d.ctx, nothing) }))
				pause(3 * time.Second)
				if sides != "clients on one side" {
					tr.judge(rival)
				}
				if sides == "clients on both sides" { // a holder that reaches the new primary keeps its lock
					d.must(redistest.Retry(d.ctx, func() error { return rival.Lock(renewed.Name()).Do(d.ctx, nothing) }))
					require.Error(t, renewed.Context().Err(), "the primary that is cut off keeps its holder alive")
				}
				d.must(errors.Join(mend(), d.network.Heal()))
				tr.requireService()
				if sides == "clients on one side" {
					tr.judge(rival)
				}
			})
		}
	}
}

// onMajoritySide returns a client that isn't connected yet, and reaches only that side during a partition.
func (d *deployment) onMajoritySide() client {
	side, endpoint := &d.network.Majority, d.Endpoint()
	endpoint.Addrs = slices.DeleteFunc(endpoint.Addrs, func(addr string) bool {
		return !slices.Contains(side.Ports, int(netip.MustParseAddrPort(addr).Port()))
	})
	return d.wraps(func() redis.UniversalClient {
		return endpoint.Client(func(o *topology.ClientOptions) {
			o.Dial, o.DialerRetries, o.DialTimeout, o.ReadTimeout = side.Dialer(time.Second), 1, time.Second, time.Second
		})
	})(holdfast.WithoutReplicas())
}

func nothing(context.Context) error { return nil }
