//go:build verify

package replicas

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

const (
	// lease is short, so that a case outlasts it.
	lease = 9 * time.Second
	// longestPause is how much longer than the control's a pause may be.
	longestPause = 3 * time.Second
	// noticeable is the least time without a grant that counts as a pause.
	noticeable = 400 * time.Millisecond

	givenUp     = "a silent replica is given up"
	countsAgain = "a replica counts again"
)

// A load is a client that has some long holds, and starts a call with a short deadline every 20 ms.
type load struct {
	client
	holds []*holdfast.Hold
	stop  func()

	mu        sync.Mutex
	grantedAt time.Time
	pauses    []time.Duration
}

func (d *deployment) startLoad(c client, label string) *load {
	l := &load{client: c}
	for i := range 5 {
		h, err := c.Lock(fmt.Sprint(tag, label, "-long-", i)).Lock(d.ctx)
		d.must(err)
		l.holds = append(l.holds, h)
	}
	l.grantedAt = time.Now()
	ctx, cancel := context.WithCancel(d.ctx)
	var calls sync.WaitGroup
	calls.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(d.ctx, deadline)
				defer cancel()
				_ = c.Lock(fmt.Sprint(tag, label, i)).Do(ctx, l.granted) // a failure shows as a pause
			})
			pause(20 * time.Millisecond)
		}
	})
	l.stop = sync.OnceFunc(func() {
		cancel()
		calls.Wait()
		_ = l.granted(ctx) // it ends the last pause
	})
	d.t.Cleanup(l.stop)
	return l
}

func (l *load) granted(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if gap := time.Since(l.grantedAt); gap >= noticeable {
		l.pauses = append(l.pauses, gap.Round(10*time.Millisecond))
	}
	l.grantedAt = time.Now()
	return nil
}

func (l *load) longest() time.Duration { return slices.Max(append([]time.Duration{0}, l.pauses...)) }

func (l *load) lost() (causes error) {
	for _, h := range l.holds {
		causes = errors.Join(causes, context.Cause(h.Context()))
	}
	return causes
}

// underLoad runs an event beside a load and a control, and then waits for a lease. It requires that no hold is lost.
func (d *deployment) underLoad(connect connector, lease time.Duration, event func()) (subject, control *load) {
	subject = d.startLoad(connect(holdfast.WithLease(lease)), "subject")
	control = d.startLoad(connect(holdfast.WithLease(lease), holdfast.WithoutReplicas()), "control")
	pause(2 * time.Second)
	event()
	pause(lease)
	subject.stop()
	control.stop()
	d.t.Logf("pauses: %v, and %v without replicas", subject.pauses, control.pauses)
	require.NoError(d.t, subject.lost(), "the client's log:\n%s", subject.log)
	return subject, control
}

// requireShortPause is underLoad for an event that leaves the primary in place.
func (d *deployment) requireShortPause(connect connector, event func()) *load {
	subject, control := d.underLoad(connect, lease, event)
	require.LessOrEqual(d.t, subject.longest(), control.longest()+longestPause, "the client's log:\n%s", subject.log)
	return subject
}

// stall keeps a replica from acknowledging for the given time.
func (d *deployment) stall(replica *topology.Node, length time.Duration) {
	d.must(replica.Pause())
	pause(length)
	d.must(replica.Resume())
}

var (
	allKinds = []topology.Kind{topology.Sentinel, topology.Cluster, topology.Replicated}

	replicaFailures = map[string]func(d *deployment, replica *topology.Node){
		"killed": func(_ *deployment, replica *topology.Node) { replica.Kill() },
		"frozen": func(d *deployment, replica *topology.Node) { d.must(replica.Pause()) },
		"slow": func(d *deployment, replica *topology.Node) {
			for range 12 {
				d.stall(replica, 800*time.Millisecond)
				pause(5 * time.Millisecond)
			}
		},
		"removed": func(d *deployment, replica *topology.Node) {
			if d.Kind() == topology.Cluster {
				d.must(replica.Admin().ClusterReplicate(d.ctx, d.idOf(d.Nodes()[1])).Err())
			} else { // sentinels would bring it back
				d.must(d.primary.Admin().Do(d.ctx, "acl", "setuser", "default", "-psync", "-sync").Err())
				d.must(replica.Admin().ClientKillByFilter(d.ctx, "type", "master").Err())
			}
		},
	}
)

const (
	// serverTimeout bounds a cluster's pause, because its nodes ping each other after half of that time.
	serverTimeout = 4 * time.Second
	// never is a timeout of the servers that no case reaches.
	never = time.Minute
)

func TestReplicaFails(t *testing.T) {
	t.Parallel()
	for _, kind := range allKinds {
		for name, fail := range replicaFailures {
			for _, others := range []int{0, 1} {
				t.Run(fmt.Sprint(kind, "/", name, "/", others, " other"), func(t *testing.T) {
					t.Parallel()
					d := deploy(t, kind, serverTimeout)
					if others == 0 {
						d.replicas[1].Kill()
						pause(2*serverTimeout + time.Second) // until it is marked down, a new client would wait for it
					}
					subject := d.requireShortPause(d.opens(d.url()), func() { fail(d, d.replicas[0]) })
					if name != "slow" {
						require.Equal(t, 1, subject.logged(givenUp), subject.log)
					}
				})
			}
		}
	}
}

func TestReplicaThatStallsAgainAndAgainCostsFewPauses(t *testing.T) {
	t.Parallel()
	const stalls = 8
	for _, kind := range allKinds {
		for _, length := range []time.Duration{time.Second, 3 * time.Second} {
			t.Run(fmt.Sprint(kind, "/", length), func(t *testing.T) {
				t.Parallel()
				d := deploy(t, kind, serverTimeout)
				subject := d.requireShortPause(d.opens(d.url()), func() {
					for range stalls {
						d.stall(d.replicas[0], length)
						pause(3 * time.Second)
					}
				})
				require.LessOrEqual(t, len(subject.pauses), stalls/2)
			})
		}
	}
}

func TestReplicaThatReturnsCountsAgain(t *testing.T) {
	t.Parallel()
	d := deploy(t, topology.Sentinel, never)
	subject := d.requireShortPause(d.opens(d.url()), func() { d.stall(d.replicas[0], 5*time.Second) })
	require.Equal(t, []int{1, 1}, []int{subject.logged(givenUp), subject.logged(countsAgain)}, subject.log)
}

// restartPod stops a server and its sentinel, if it has one, and starts them again once another server is the primary.
func (d *deployment) restartPod(server *topology.Node, sentinels ...*topology.Node) {
	pod := append(sentinels, server)
	masters, err := d.Masters(d.ctx)
	d.must(err)
	for _, n := range pod {
		n.Kill()
	}
	pause(3 * time.Second)
	for slices.Contains(masters, server) || err != nil {
		d.must(d.ctx.Err())
		pause(100 * time.Millisecond)
		if masters, err = d.Masters(d.ctx); d.Kind() == topology.Cluster && len(masters) < 3 {
			err = errors.New("no replica has taken over")
		}
	}
	for _, n := range pod {
		d.must(n.Restart())
	}
	d.must(d.Await(d.ctx))
}

func TestRollingRestart(t *testing.T) {
	t.Parallel()
	const lease = 30 * time.Second // the default, which a failover needs
	t.Run("three pods with sentinels", func(t *testing.T) {
		t.Parallel()
		d := deploy(t, topology.Sentinel, 2*time.Second)
		d.underLoad(d.opens(d.url()), lease, func() {
			for i, server := range slices.Backward(d.Nodes()) {
				d.restartPod(server, d.Sentinels()[i])
			}
		})
	})
	t.Run("a cluster of six", func(t *testing.T) {
		t.Parallel()
		d := deploy(t, topology.Cluster, 2*time.Second)
		d.must(d.replicas[1].Admin().ClusterReplicate(d.ctx, d.idOf(d.Nodes()[1])).Err())
		d.must(d.Await(d.ctx))
		d.underLoad(d.opens(d.url()), lease, func() {
			for _, server := range slices.Backward(d.Nodes()) {
				d.restartPod(server)
			}
		})
	})
}

func TestPodOfTheOnlySentinelInTheURLStops(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*topology.Node) error{
		"killed": func(n *topology.Node) error { n.Kill(); return nil },
		"frozen": (*topology.Node).Pause,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := deploy(t, topology.Sentinel, never)
			sentinel := d.Sentinels()[1]
			d.requireShortPause(d.opens(d.url(sentinel.Addr())), func() { d.must(errors.Join(stop(sentinel), stop(d.replicas[0]))) })
		})
	}
}

func TestSentinelsBehindOneAddress(t *testing.T) {
	t.Parallel()
	d := deploy(t, topology.Sentinel, never)
	balancer, err := faultproxy.NewFor(d.Sentinels()[0].Addr())
	d.must(err)
	t.Cleanup(balancer.Close)
	// The proxy connects from the clients' address, so its sentinel stays reachable. The client needs another one for a majority.
	d.loseReplies(d.Ports(d.Sentinels()[1])[0], d.Ports(d.Sentinels()[2])[0])
	d.requireShortPause(d.opens(d.url(balancer.Addr())), func() {
		d.Sentinels()[2].Kill()
		d.replicas[0].Kill()
	})
}

func TestReplicaFailsWhileMemoryIsFull(t *testing.T) {
	t.Parallel()
	for _, kind := range allKinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			d := deploy(t, kind, serverTimeout)
			d.underLoad(d.opens(d.url()), lease, func() {
				d.must(d.primary.Admin().ConfigSet(d.ctx, "maxmemory", "1").Err())
				d.must(d.replicas[0].Pause())
				pause(lease)
			})
		})
	}
}

func TestCommandRunsWhileAReplicasPodHangs(t *testing.T) {
	program := filepath.Join(t.TempDir(), "holdfast")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "../../cmd/holdfast").CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Parallel()
	for _, kind := range allKinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			d := deploy(t, kind, serverTimeout)
			if kind == topology.Sentinel {
				d.must(d.Sentinels()[0].Pause())
			}
			d.must(d.replicas[0].Pause())
			pause(5 * time.Second)
			for range 3 {
				began := time.Now()
				out, err := exec.CommandContext(d.ctx, program, "--redis", d.url(), "run", tag+"job", "--", "true").CombinedOutput()
				require.NoError(t, err, "%s", out)
				t.Logf("it ran in %v", time.Since(began))
			}
		})
	}
}
