//go:build verify

package replicas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/programs"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The tests of this file are about clients that can't ask the sentinels, and about new clients.

const (
	// surveyTime is how long a client needs to hear all sentinels.
	surveyTime = 3 * time.Second
	// retirement is for how long a client refuses a primary that has been replaced.
	retirement = 30 * time.Second
)

// deployUnhurried is deploy with the default periods of the sentinels, on which the hellos and the length of a failover depend.
func deployUnhurried(t *testing.T, kind topology.Kind, downAfter time.Duration, minority ...string) *deployment {
	d := deploy(t, kind, downAfter, minority...)
	for _, s := range d.Sentinels() {
		d.must(s.Admin().Do(d.ctx, "sentinel", "debug", "info-period", 10000, "publish-period", 2000).Err())
	}
	return d
}

// behindHAProxy returns the URL of an HAProxy that offers every server which calls itself a primary.
func (d *deployment) behindHAProxy() string {
	addr := redistest.StartProgram(d.t, programs.Find(d.t, "others", "haproxy", "haproxy"), func(dir string, port int) []string {
		config := fmt.Sprintf(`global
  noreuseport
  maxconn 200
listen redis
  mode tcp
  timeout connect 2s
  timeout client 1m
  timeout server 1m
  bind 127.0.0.1:%d
  option tcp-check
  tcp-check send "INFO replication\r\n"
  tcp-check expect string role:master
  default-server check inter 1s fall 1 on-marked-down shutdown-sessions
`, port)
		for _, n := range d.Nodes() {
			config += fmt.Sprintln("  server", n.Name(), n.Addr())
		}
		path := filepath.Join(dir, "haproxy.cfg")
		d.must(os.WriteFile(path, []byte(config), 0o600))
		return []string{"-db", "-f", path}
	})
	pause(2 * time.Second) // it offers the replicas until their first check
	return "redis://" + addr
}

// behindService returns the URL of a relay that works like a Kubernetes Service: move changes where new connections lead, and
// the open ones stay.
func (d *deployment) behindService() (url string, move func(*topology.Node)) {
	listener, err := new(net.ListenConfig).Listen(d.ctx, "tcp", "127.0.0.1:0")
	d.must(err)
	context.AfterFunc(d.ctx, func() { _ = listener.Close() }) // the test has ended
	var target atomic.Pointer[topology.Node]
	target.Store(d.primary)
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // either end may break the connection
		_ = to.Close()           // likewise
	}
	go func() {
		for front, err := listener.Accept(); err == nil; front, err = listener.Accept() {
			back, err := new(net.Dialer).DialContext(d.ctx, "tcp", target.Load().Addr())
			if err != nil {
				_ = front.Close() // the client sees the failure
				continue
			}
			go relay(front, back)
			go relay(back, front)
		}
	}()
	return "redis://" + listener.Addr().String(), target.Store
}

func TestSentinelFailoverBehindAPlainAddress(t *testing.T) {
	t.Parallel()
	const haproxy = -1
	for name, lateBy := range map[string]time.Duration{"HAProxy": haproxy, "a Service": 0, "a Service that moves 5 s late": 5 * time.Second} {
		for _, others := range []int{0, 1} {
			t.Run(fmt.Sprint(name, "/", others, " other"), func(t *testing.T) {
				t.Parallel()
				d := deployUnhurried(t, topology.Sentinel, downAfter)
				if others == 0 {
					d.replicas[1].Kill()
					pause(downAfter + time.Second)
				}
				url, move := d.behindService()
				if lateBy == haproxy {
					url = d.behindHAProxy()
				}
				tr, kept := d.begin(d.opens(url)), d.startLoad(d.opens(url)(), "kept")
				d.awaitSurveys()
				promoted, err := d.Failover(d.ctx, d.primary)
				d.must(err)
				pause(lateBy)
				move(promoted)
				redistest.Eventually(t, func() bool { return strings.Contains(d.primary.Admin().Info(d.ctx, "replication").Val(), "role:slave") }, "the old primary is demoted")
				tr.requireService()
				pause(15 * time.Second) // by now a hold without a renewal has expired
				kept.stop()
				t.Logf("pauses: %v", kept.pauses)
				require.NoError(t, kept.lost(), "the client's log:\n%s", kept.log)
				tr.judge(d.opens(d.url())(holdfast.WithoutReplicas()))
			})
		}
	}
}

// The client is rarely used. It has no WAIT in flight when it gives up on the replica, and sends none between the old primary's
// return as a replica and the failback.
func TestFailbackBehindAService(t *testing.T) {
	t.Parallel()
	d := deployUnhurried(t, topology.Sentinel, downAfter)
	d.replicas[1].Kill()
	pause(downAfter + time.Second)
	url, move := d.behindService()
	connect := d.opens(url)
	c := connect()
	for range 2 { // the second grant starts a survey
		d.must(c.Lock("n").Do(d.ctx, nothing))
	}
	d.awaitSurveys()
	promoted, err := d.Failover(d.ctx, d.primary)
	d.must(err)
	move(promoted)
	for c.logged(countsAgain) == 0 {
		d.must(d.ctx.Err())
		ctx, cancel := context.WithTimeout(d.ctx, deadline)
		_ = c.Lock("n").Do(ctx, nothing) // it fails until the replica is given up
		cancel()
		pause(time.Second)
	}
	_, err = d.Failover(d.ctx, promoted)
	d.must(err)
	tr := &trial{deployment: d, control: d.collect(connect(holdfast.WithoutReplicas()), "control")}
	tr.join(func(...holdfast.Option) client { return c })
	pause(5 * time.Second) // the Service moves late
	move(d.primary)
	redistest.Eventually(t, func() bool { return len(tr.subjects[0].collected()) > 10 }, "the client is served again")
	tr.judge(d.opens(d.url())(holdfast.WithoutReplicas()))
}

func TestFailoverThatIsUndone(t *testing.T) {
	t.Parallel()
	d := deploy(t, topology.Replicated, never)
	url, move := d.behindService()
	promoted := d.replicas[0]
	moveAll := func(from, to *topology.Node) {
		move(to)
		d.must(from.Admin().ClientKillByFilter(d.ctx, "type", "normal").Err())
	}
	subject, control := d.underLoad(d.opens(url), 2*retirement, func() {
		d.must(promoted.Admin().Do(d.ctx, "replicaof", "no", "one").Err())
		moveAll(d.primary, promoted)
		pause(4 * time.Second)
		d.must(promoted.Admin().Do(d.ctx, "replicaof", "127.0.0.1", d.Ports(d.primary)[0]).Err())
		moveAll(promoted, d.primary)
	})
	require.LessOrEqual(t, subject.longest(), control.longest()+retirement, "the client's log:\n%s", subject.log)
}

// The old primary has all the replicas that the client has seen it have, but the promoted one isn't among them.
func TestRetiredPrimaryDoesNotReturnAfterAnUnseenReplicaWasPromoted(t *testing.T) {
	t.Parallel()
	d := deploy(t, topology.Replicated, never)
	promoted := d.replicas[0]
	promoted.Kill()
	url, move := d.behindService()
	c := d.opens(url)()
	d.must(c.Lock("n").Do(d.ctx, nothing))
	d.must(errors.Join(promoted.Restart(), d.Await(d.ctx)))
	d.must(promoted.Admin().Do(d.ctx, "replicaof", "no", "one").Err())
	move(promoted)
	d.must(d.primary.Admin().ClientKillByFilter(d.ctx, "type", "normal").Err())
	d.must(c.Lock("n").Do(d.ctx, nothing))

	_, err := d.opens("redis://" + promoted.Addr())().Lock("n").Lock(d.ctx)
	d.must(err)
	move(d.primary)
	d.must(promoted.Admin().ClientKillByFilter(d.ctx, "type", "normal").Err())
	_, err = c.Lock("n").Lock(d.ctx, holdfast.Wait(8*time.Second))
	require.ErrorIs(t, err, holdfast.ErrUnavailable, "a second holder")
}

// The old primary is never demoted here, and keeps its other replica. One client has counted it before the failover, and the other
// only afterwards. When both have used the successor, that stalls, so HAProxy offers only the old primary.
func TestRetiredPrimaryWithOneOfTwoReplicasDoesNotReturn(t *testing.T) {
	t.Parallel()
	d := deploy(t, topology.Replicated, never)
	promoted, connect := d.replicas[0], d.opens(d.behindHAProxy())
	tr := d.begin(connect)
	d.must(promoted.Admin().Do(d.ctx, "replicaof", "no", "one").Err())
	tr.join(connect) // HAProxy offers the successor only after two checks
	usesSuccessor := func(subject *collector) bool {
		holds := subject.collected()
		if len(holds) == 0 {
			return false
		}
		name := holds[len(holds)-1].Name()
		onOld, err := d.primary.Admin().Exists(d.ctx, name).Result()
		return err == nil && onOld == 0
	}
	for !usesSuccessor(tr.subjects[0]) || !usesSuccessor(tr.subjects[1]) {
		pause(time.Second)
		d.must(d.primary.Admin().ClientKillByFilter(d.ctx, "type", "normal").Err())
	}
	for _, subject := range tr.subjects { // a client that has yet to meet the successor can't know of the failover
		subject.mu.Lock()
		subject.holds = nil
		subject.mu.Unlock()
	}
	d.stall(promoted, 8*time.Second)
	tr.judge(d.opens("redis://" + promoted.Addr())(holdfast.WithoutReplicas()))
}

func TestPartitionOfClientsThatCannotAsk(t *testing.T) {
	t.Parallel()
	for _, minority := range [][]string{{"server-1"}, {"server-1", "server-2", "sentinel-1"}} {
		for _, kind := range []string{"a failover client", "a plain address"} {
			t.Run(fmt.Sprint(kind, minority), func(t *testing.T) {
				t.Parallel()
				d := deployUnhurried(t, topology.Sentinel, downAfter, minority...)
				connect := d.opens("redis://" + d.primary.Addr())
				if kind == "a failover client" {
					connect = d.wraps(func() redis.UniversalClient { return d.Client() })
				}
				tr, rival := d.begin(connect), d.onMajoritySide()
				d.awaitSurveys()
				d.split()
				d.must(redistest.Retry(d.ctx, func() error { return rival.Lock(tag+"rival").Do(d.ctx, nothing) }))
				pause(3 * time.Second)
				tr.judge(rival)
			})
		}
	}
}

// split starts a partition with the clients on the side of the minority.
func (d *deployment) split() {
	d.must(d.network.Split())
	d.loseReplies(d.network.Majority.Ports...)
}

// loseReplies drops the replies from some ports until the test ends. A later test may get those ports.
func (d *deployment) loseReplies(ports ...int) {
	mend, err := wire.LoseRepliesTo("127.0.0.1", ports...)
	d.must(err)
	d.t.Cleanup(func() { d.must(mend()) })
}

func TestReplicaFailsBehindAPlainAddress(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind    topology.Kind
		rules   []any // for the default user of the primary
		isPlain bool
		longest time.Duration
	}{
		"with sentinels":    {topology.Sentinel, nil, true, 4500 * time.Millisecond},
		"without sentinels": {topology.Replicated, nil, true, longestPause},
		"a failover client": {topology.Sentinel, nil, false, longestPause},
		"without PUBSUB":    {topology.Sentinel, []any{"-pubsub"}, true, longestPause},
		"without channels":  {topology.Sentinel, []any{"-psubscribe"}, true, longestPause},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := deployUnhurried(t, c.kind, never)
			d.must(d.primary.Admin().Do(d.ctx, append([]any{"acl", "setuser", "default"}, c.rules...)...).Err())
			listener := d.primary.Admin().Subscribe(d.ctx, "__sentinel__:hello") // another program
			t.Cleanup(func() { d.must(listener.Close()) })
			connect := d.wraps(func() redis.UniversalClient { return d.Client() })
			if c.isPlain {
				connect = d.opens("redis://" + d.primary.Addr())
			}
			subject, control := d.underLoad(connect, 12*time.Second, func() {
				d.awaitSurveys()
				d.replicas[0].Kill()
			})
			require.LessOrEqual(t, subject.longest(), control.longest()+c.longest, "the client's log:\n%s", subject.log)
		})
	}
}

func TestClientsThatStartDuringAFailover(t *testing.T) {
	t.Parallel()
	d := deployUnhurried(t, topology.Sentinel, downAfter)
	connect := d.opens(d.url())
	tr := d.begin(connect)
	failedOver := make(chan error, 1)
	go func() {
		_, err := d.Failover(d.ctx, d.primary)
		failedOver <- err
	}()
	for range 15 {
		tr.join(connect)
		pause(200 * time.Millisecond)
	}
	d.must(errors.Join(<-failedOver, d.Await(d.ctx)))
	tr.requireService()
	tr.judge(connect(holdfast.WithoutReplicas()))
}

// The primary drops its replicas at once here, instead of after repl-timeout.
func TestClientsThatStartDuringAPartition(t *testing.T) {
	t.Parallel()
	for kind, minority := range map[topology.Kind][]string{topology.Sentinel: {"server-1", "sentinel-1"}, topology.Cluster: {"node-1"}} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			d := deployUnhurried(t, kind, downAfter, minority...)
			url := d.url(d.primary.Addr())
			if kind == topology.Sentinel {
				url = d.url(d.Sentinels()[0].Addr())
			}
			tr, rival := d.begin(d.opens(url)), d.onMajoritySide()
			d.split()
			d.must(d.primary.Admin().ClientKillByFilter(d.ctx, "type", "replica").Err())
			for range 8 {
				tr.join(d.opens(url))
				pause(time.Second)
			}
			d.must(redistest.Retry(d.ctx, func() error { return rival.Lock(tag+"rival").Do(d.ctx, nothing) }))
			tr.judge(rival)
		})
	}
}

// It runs alone, because it compares single calls, which the load of the other tests would delay unevenly.
func TestFirstGrantOfANewClient(t *testing.T) {
	type state struct {
		kind    topology.Kind
		timeout time.Duration // of the servers
		set     func(*deployment)
		longest time.Duration
	}
	synchronizes := func(d *deployment) {
		d.must(d.primary.Admin().Set(d.ctx, tag+"filler", 1, 0).Err())
		d.must(d.primary.Admin().ConfigSet(d.ctx, "rdb-key-save-delay", "20000000").Err())
		d.must(d.replicas[0].RestartEmpty())
		pause(3 * time.Second)
	}
	dies := func(d *deployment) {
		d.must(d.primary.Admin().Set(d.ctx, tag+"filler", 1, 0).Err())
		pause(2 * serverTimeout) // the slot map omits a replica until the gossip has shown its offset
		d.replicas[0].Kill()
	}
	for name, c := range map[string]state{
		"a replica synchronizes":               {topology.Sentinel, never, synchronizes, noticeable},
		"a replica of a cluster synchronizes":  {topology.Cluster, serverTimeout, synchronizes, noticeable},
		"a replica has just died":              {topology.Sentinel, never, dies, longestPause},
		"a replica of a cluster has just died": {topology.Cluster, serverTimeout, dies, longestPause},
		"the sentinels remember an old pod": {topology.Sentinel, time.Second, func(d *deployment) {
			d.replicas[0].Kill()
			d.Sentinels()[2].Kill()
			pause(3 * time.Second)
		}, noticeable},
		"SENTINEL REPLICAS is denied": {topology.Sentinel, never, func(d *deployment) {
			for _, s := range d.Sentinels() {
				d.must(s.Admin().Do(d.ctx, "acl", "setuser", "default", "-sentinel|replicas").Err())
			}
			dies(d)
		}, noticeable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := deployUnhurried(t, c.kind, c.timeout)
			c.set(d)
			firstGrant := func(opts ...holdfast.Option) time.Duration {
				began := time.Now()
				d.must(d.opens(d.url())(opts...).Lock(tag+"n").Do(d.ctx, nothing, holdfast.Wait(0)))
				return time.Since(began)
			}
			control, subject := firstGrant(holdfast.WithoutReplicas()), firstGrant()
			t.Logf("the first grant takes %v, and %v without replicas", subject, control)
			require.Less(t, subject, control+c.longest)
		})
	}
}

func TestStandbyThatWasOnlyRefusedDoesNotLeadInAPartition(t *testing.T) {
	t.Parallel()
	d := deployUnhurried(t, topology.Sentinel, downAfter, "server-1")
	connect := d.opens("redis://" + d.primary.Addr())
	_, err := connect().Lock("leader").Lock(d.ctx, holdfast.Lease(2*surveyTime))
	d.must(err)
	time.AfterFunc(surveyTime, d.split)
	_, err = connect().Lock("leader").Lock(d.ctx, holdfast.Wait(5*surveyTime))
	require.ErrorIs(t, err, holdfast.ErrUnavailable)
}
