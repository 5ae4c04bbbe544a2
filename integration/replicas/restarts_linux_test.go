//go:build verify

package replicas

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
)

const hasRestarted = "the server has restarted"

// refusesInfo makes a client the control: it can't find a restart.
type refusesInfo struct{ redistest.CommandCounter }

func (*refusesInfo) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		hideRunID(cmd)
		return next(ctx, cmd)
	}
}

func (*refusesInfo) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			hideRunID(cmd)
		}
		return next(ctx, cmds)
	}
}

func hideRunID(cmd redis.Cmder) {
	if args := cmd.Args(); cmd.Name() == "info" && len(args) == 2 && args[1] == "server" {
		args[1] = "cpu"
	}
}

func withoutRunID(rdb redis.UniversalClient) redis.UniversalClient {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		cluster.OnNewNode(func(node *redis.Client) { node.AddHook(&refusesInfo{}) })
	} else {
		rdb.AddHook(&refusesInfo{})
	}
	return rdb
}

// takers has each kind of hold. A taker calls use while it holds the name.
var takers = map[string]func(ctx context.Context, c client, name string, use func(context.Context) error) error{
	"plain": func(ctx context.Context, c client, n string, use func(context.Context) error) error {
		return c.Lock(n).Do(ctx, use)
	},
	"fixed": func(ctx context.Context, c client, n string, use func(context.Context) error) error {
		return c.Lock(n).Do(ctx, use, holdfast.Lease(time.Hour))
	},
	"fair": func(ctx context.Context, c client, n string, use func(context.Context) error) error {
		return c.FairLock(n).Do(ctx, use)
	},
	"write": func(ctx context.Context, c client, n string, use func(context.Context) error) error {
		return c.RWLock(n).Write().Do(ctx, use)
	},
	"permit": func(ctx context.Context, c client, n string, use func(context.Context) error) error {
		return c.ExpirableSemaphore(n).WithLimit(1).Do(ctx, use)
	},
	"leader": func(ctx context.Context, c client, n string, use func(context.Context) error) error {
		ctx, resign := context.WithCancel(ctx)
		defer resign()
		return c.Election(n).Run(ctx, func(ctx context.Context, _ relection.Term) error {
			defer resign()
			return use(ctx)
		})
	},
}

// A duel has a holder of each kind of name, and a rival that keeps trying for it.
type duel struct {
	holder, rival client
	rivals        sync.WaitGroup
	lost, doubled atomic.Int32
}

func (d *deployment) duel(connect connector, label string) *duel {
	du := &duel{holder: connect(), rival: connect()}
	ctx, cancel := context.WithCancel(d.ctx)
	var holders sync.WaitGroup
	d.t.Cleanup(func() { cancel(); holders.Wait(); du.rivals.Wait() })
	for kind, take := range takers {
		name, entered := fmt.Sprint(tag, label, kind), make(chan context.Context, 1)
		holders.Go(func() {
			_ = take(ctx, du.holder, name, func(held context.Context) error { // its loss is counted
				entered <- held
				<-held.Done()
				du.lost.Add(1)
				return nil
			})
		})
		held := redistest.Receive(d.t, entered, "the holder enters")
		du.rivals.Go(func() {
			for hasEntered := false; !hasEntered && ctx.Err() == nil; pause(20 * time.Millisecond) {
				attempt, cancel := context.WithTimeout(ctx, deadline)
				_ = take(attempt, du.rival, name, func(context.Context) error { // it is busy or unavailable until then
					if hasEntered = true; held.Err() == nil {
						du.doubled.Add(1)
					}
					return nil
				})
				cancel()
			}
		})
	}
	return du
}

// requireOneHolder requires that an event which loses all names gives only the control two holders.
func (d *deployment) requireOneHolder(connect connector, dial func() redis.UniversalClient, event func()) {
	subject, control := d.duel(connect, "subject"), d.duel(d.wraps(func() redis.UniversalClient { return withoutRunID(dial()) }), "control")
	pause(time.Second)
	event()
	subject.rivals.Wait()
	control.rivals.Wait()
	d.must(d.ctx.Err())
	d.t.Logf("%d of %d names had two holders, and %d for the control", subject.doubled.Load(), len(takers), control.doubled.Load())
	require.Zero(d.t, subject.doubled.Load(), "the holder's log:\n%s\nthe rival's:\n%s", subject.holder.log, subject.rival.log)
	require.NotZero(d.t, control.doubled.Load(), "the control has no second holder")
}

// single is a deployment of one server.
func single(t *testing.T, args ...string) (*deployment, *redistest.Server) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return &deployment{t: t, ctx: ctx}, redistest.Start(t, args...)
}

func (d *deployment) restartEmpty(srv *redistest.Server, downtime time.Duration) {
	srv.Kill()
	pause(downtime)
	d.must(errors.Join(srv.Wipe(), srv.TryRestart()))
}

// fillSlowly saves a snapshot of other keys. A server with slowLoading needs about 8 s for it.
func (d *deployment) fillSlowly(srv *redistest.Server) {
	admin := srv.Client(d.t)
	for i := range 400 {
		d.must(admin.Set(d.ctx, fmt.Sprint("filler", i), rand.Text()+strings.Repeat(rand.Text(), 40), 0).Err())
	}
	d.must(admin.Save(d.ctx).Err())
}

var slowLoading = []string{"--key-load-delay", "20000", "--loading-process-events-interval-bytes", "1024", "--rdbcompression", "no"}

func TestRestart(t *testing.T) {
	t.Parallel()
	type restart struct {
		args   []string
		before func(*deployment, *redistest.Server)
		event  func(*deployment, *redistest.Server)
	}
	fromSnapshot := func(d *deployment, srv *redistest.Server) { d.must(srv.TryRestart()) }
	for name, c := range map[string]restart{
		"empty, at once":   {event: func(d *deployment, srv *redistest.Server) { d.restartEmpty(srv, 0) }},
		"empty, after 2 s": {event: func(d *deployment, srv *redistest.Server) { d.restartEmpty(srv, 2*time.Second) }},
		"from an older snapshot": {
			before: func(d *deployment, srv *redistest.Server) { d.must(srv.Client(d.t).Save(d.ctx).Err()) }, event: fromSnapshot,
		},
		"after loading for 8 s": {args: slowLoading, before: (*deployment).fillSlowly, event: fromSnapshot},
		"in a crash loop": {event: func(d *deployment, srv *redistest.Server) {
			for i := range 8 {
				d.restartEmpty(srv, 50*time.Millisecond)
				pause(time.Duration(i) * 100 * time.Millisecond)
			}
		}},
	} {
		for _, opener := range []string{"Open", "New"} {
			t.Run(name+"/"+opener, func(t *testing.T) {
				t.Parallel()
				d, srv := single(t, c.args...)
				if c.before != nil {
					c.before(d, srv)
				}
				dial := func() redis.UniversalClient {
					return redis.NewClient(&redis.Options{Addr: srv.Addr(), MinIdleConns: 3})
				}
				connect := map[string]connector{"Open": d.opens(srv.URL()), "New": d.wraps(dial)}[opener]
				d.requireOneHolder(connect, dial, func() { c.event(d, srv) })
			})
		}
	}
}

func withTLS(t *testing.T) (d *deployment, srv *redistest.Server, url string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	file := redistest.CertificateFile(t, key)
	d, srv = single(t, redistest.TLSArgs(file)...)
	return d, srv, "rediss://" + srv.Addr() + "?tls_ca_file=" + file
}

func TestRestartWithTLS(t *testing.T) {
	t.Parallel()
	for _, opener := range []string{"Open", "New"} {
		t.Run(opener, func(t *testing.T) {
			t.Parallel()
			d, srv, url := withTLS(t)
			dial := func() redis.UniversalClient { return redis.NewClient(srv.Options()) }
			d.requireOneHolder(map[string]connector{"Open": d.opens(url), "New": d.wraps(dial)}[opener], dial, func() { d.restartEmpty(srv, time.Second) })
		})
	}
}

// The replicas copy the empty primary.
func TestRestartOfAPrimaryThatNobodyNotices(t *testing.T) {
	t.Parallel()
	for _, kind := range bothKinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			d := deploy(t, kind, 15*time.Second)
			d.requireOneHolder(d.opens(d.url()), func() redis.UniversalClient { return d.Client() }, func() { d.must(d.primary.RestartEmpty()) })
		})
	}
}

func TestRestartIsFoundByAHolderWithinASecondOrTwo(t *testing.T) {
	t.Parallel()
	d, srv := single(t)
	h, err := d.opens(srv.URL())().Lock("n").Lock(d.ctx)
	d.must(err)
	d.restartEmpty(srv, 0)
	_, err = d.opens(srv.URL())().Lock("n").TryLock(d.ctx)
	d.must(err) // a new client has never seen the old server
	began := time.Now()
	<-h.Context().Done()
	t.Logf("a new client shared the lock for %v", time.Since(began))
	require.Less(t, time.Since(began), 2*time.Second)
}

func TestRestartThatLosesNothing(t *testing.T) {
	t.Parallel()
	d, srv := single(t, "--appendonly", "yes", "--appendfsync", "always")
	du := d.duel(d.opens(srv.URL()), "kept")
	idle := d.opens(srv.URL())()
	d.must(idle.Lock("n").Do(d.ctx, nothing))
	d.must(srv.TryRestart())
	for _, c := range []client{du.holder, idle} {
		began := time.Now()
		d.must(c.Lock("n").Do(d.ctx, nothing, holdfast.Wait(0)))
		t.Logf("granted after %v", time.Since(began))
		require.Less(t, time.Since(began), 4*time.Second)
		require.Equal(t, 1, c.logged(hasRestarted+";"), c.log)
	}
	require.Zero(t, du.lost.Load()+du.doubled.Load())
}

func TestStallOfAHoldersLinkIsNoRestart(t *testing.T) {
	t.Parallel()
	d, srv := single(t)
	link := faultproxy.New(t, srv.Addr())
	du := d.duel(d.opens("redis://"+link.Addr()), "kept")
	link.Blackhole(true)
	pause(15 * time.Second)
	link.Blackhole(false)
	began := time.Now()
	d.must(du.holder.Lock("n").Do(d.ctx, nothing))
	require.Less(t, time.Since(began), restarts.Pause, "no pause; a connection of the stall may still time out")
	require.Zero(t, du.lost.Load()+du.doubled.Load())
	require.Zero(t, du.holder.logged(hasRestarted))
}

func (d *deployment) statistic(admin *redis.Client, section, name string) float64 {
	fields, err := admin.InfoMap(d.ctx, strings.ToLower(section)).Result()
	d.must(err)
	value, err := strconv.ParseFloat(fields[section][name], 64)
	d.must(err)
	return value
}

func (d *deployment) idleHolders(url string, n int) {
	for i := range n {
		_, err := d.opens(url)(holdfast.WithoutReports()).Lock(fmt.Sprint(i)).Lock(d.ctx, holdfast.Lease(time.Hour)) // so they only ask
		d.must(err)
	}
	pause(2 * time.Second)
}

func TestStallCostsIdleHoldersWithTLSNoConnection(t *testing.T) {
	d, srv, url := withTLS(t)
	admin := srv.Client(t)
	d.idleHolders(url, 200)
	before := d.statistic(admin, "Stats", "total_connections_received")
	d.must(srv.TryPause())
	pause(2500 * time.Millisecond)
	d.must(srv.TryResume())
	pause(3 * time.Second)
	assert.InDelta(t, before, d.statistic(admin, "Stats", "total_connections_received"), 0)
}

// The control is plain connections that send the holders' question once a second, because its cost depends on the machine.
func TestIdleHoldersCostLittleCPUTime(t *testing.T) {
	d, srv := single(t)
	admin := srv.Client(t)
	share := func() float64 {
		used := func() float64 {
			return d.statistic(admin, "CPU", "used_cpu_sys") + d.statistic(admin, "CPU", "used_cpu_user")
		}
		began, before := time.Now(), used()
		pause(5 * time.Second)
		return (used() - before) / time.Since(began).Seconds()
	}
	const holders = 1000
	ctx, stop := context.WithCancel(d.ctx)
	var askers errgroup.Group
	for range holders {
		asker := redis.NewClient(&redis.Options{Addr: srv.Addr()})
		d.must(asker.Ping(d.ctx).Err())
		askers.Go(func() (err error) {
			for ; err == nil && ctx.Err() == nil; pause(time.Second) {
				err = asker.Info(d.ctx, "server").Err()
			}
			return errors.Join(err, asker.Close())
		})
		pause(time.Second / holders)
	}
	control := share()
	stop()
	d.must(askers.Wait())

	d.idleHolders(srv.URL(), holders)
	subject := share()
	t.Logf("Redis uses %.1f %% of a core with 1,000 idle holders, and %.1f %% with the control", 100*subject, 100*control)
	require.Less(t, subject, 1.5*control)
}
