//go:build verify

package outages

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

const (
	// clientsShare is how many trials share one client, which has connections for all of them.
	clientsShare = 8
	// reportersShare is how many trials there are for each client that reports its waits. Each such client parses the
	// reports of all others, and all of them run in this process.
	reportersShare = 5 * clientsShare
	// warm is how many connections a client has when the outage starts. Those that the first commands don't use carry
	// their retries.
	warm = clientsShare + clientsShare/2
	// halfBroken is how long commands still arrive once replies are being dropped.
	halfBroken = 200 * time.Millisecond
	// settled is how long the last delayed commands may take to have a visible effect.
	settled = time.Second
	// pollInterval is the polling interval for state that has no notification.
	pollInterval = 100 * time.Millisecond
	// kernelPollInterval is the polling interval for the kernel's send queues. Each read covers all connections.
	kernelPollInterval = 500 * time.Millisecond
	// theirLease is that of the clients that aren't cut off.
	theirLease = 10 * time.Second
)

// path is a route to the server that can break, and later delivers what was sent meanwhile.
type path interface {
	Addr() string
	// LoseAnswers lets commands through and drops replies.
	LoseAnswers() error
	Break() error
	Mend() error
	// Unsent returns how much may still arrive late.
	Unsent() (int, error)
}

// outage is one interruption of a path, and the trials that it affects. The channels are closed in order.
type outage struct {
	path   path
	lasts  time.Duration
	steady string // the server's address for those who aren't cut off

	silent chan struct{} // replies are dropped
	broken chan struct{} // commands, too
	mended chan struct{}
	quiet  chan struct{} // no delayed command can arrive any more
}

func newOutage(p path, steady string, lasts time.Duration) *outage {
	return &outage{
		path: p, steady: steady, lasts: lasts,
		silent: make(chan struct{}), broken: make(chan struct{}), mended: make(chan struct{}), quiet: make(chan struct{}),
	}
}

// scene is the environment of one trial: its own name, a client that the outage cuts off, and one that it doesn't.
type scene struct {
	*outage
	*verdict
	name         string
	mine, theirs *holdfast.Client
	lease        time.Duration // of mine
	answerLost   bool
	ready        func()
}

// begins blocks until the trial should send its command into the outage.
func (s *scene) begins() {
	s.ready()
	if s.answerLost {
		<-s.silent
	} else {
		<-s.broken
	}
}

// until returns a context that is canceled at a phase of the outage.
func until(ctx context.Context, moment <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-moment:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// over reports whether the outage has reached a phase.
func over(moment <-chan struct{}) bool {
	select {
	case <-moment:
		return true
	default:
		return false
	}
}

// preparing limits how many outages prepare their trials concurrently. Hundreds of simultaneous dials would time out.
var preparing = make(chan struct{}, 2)

// runTrials runs trials through the outage and waits for them.
func (o *outage) runTrials(id string, trials []trial, leases []time.Duration, report *report) error {
	preparing <- struct{}{}
	prepared := sync.OnceFunc(func() { <-preparing })
	defer prepared()
	// All trials share one client, with enough connections that none waits for another.
	theirs, leave, err := client(&redis.Options{Addr: o.steady, PoolSize: max(len(trials), warm)}, 0, holdfast.WithLease(theirLease))
	if err != nil {
		return err
	}
	defer leave()
	scenes := make([]*scene, len(trials))
	var mine *holdfast.Client
	var lease time.Duration
	for i, tr := range trials {
		if i%clientsShare == 0 {
			lease = leases[i/clientsShare%len(leases)]
			opts := []holdfast.Option{holdfast.WithLease(lease)}
			if i%reportersShare != 0 {
				opts = append(opts, holdfast.WithoutReports())
			}
			if mine, leave, err = client(&redis.Options{Addr: o.path.Addr()}, warm, opts...); err != nil {
				return err
			}
			defer leave()
		}
		scenes[i] = &scene{
			outage: o, verdict: report.begin(tr), name: fmt.Sprintf("%s-%d", id, i),
			mine: mine, theirs: theirs, lease: lease, answerLost: tr.answerLost,
		}
	}

	var running, ready sync.WaitGroup
	for i, s := range scenes {
		ready.Add(1)
		s.ready = sync.OnceFunc(ready.Done)
		running.Go(func() {
			defer s.ready() // also if it failed before
			trials[i].run(s)
		})
	}
	ready.Wait()
	prepared()
	err = o.happen()
	running.Wait()
	return err
}

// happen runs the outage, and waits until all delayed commands have arrived.
func (o *outage) happen() error {
	defer close(o.quiet)
	var failed error
	step := func(f func() error, moment chan struct{}, d time.Duration) {
		if failed == nil {
			failed = f()
		}
		close(moment)
		if failed == nil {
			pause(d)
		}
	}
	step(o.path.LoseAnswers, o.silent, halfBroken)
	step(o.path.Break, o.broken, o.lasts)
	step(o.path.Mend, o.mended, 0)
	for left := 1; left > 0 && failed == nil; pause(kernelPollInterval) {
		left, failed = o.path.Unsent()
	}
	pause(settled)
	return failed
}

// client makes a holdfast client on a default go-redis client with some open connections.
func client(server *redis.Options, connections int, opts ...holdfast.Option) (c *holdfast.Client, leave func(), err error) {
	rdb := redis.NewClient(server)
	conns := make([]*redis.Conn, min(connections, rdb.Options().PoolSize))
	for i := range conns {
		conns[i] = rdb.Conn()
		if err := conns[i].Ping(context.Background()).Err(); err != nil {
			return nil, nil, fmt.Errorf("no connection before the outage: %w", err)
		}
	}
	for _, conn := range conns {
		conn.Close() // back into the pool
	}
	c, err = holdfast.New(rdb, opts...)
	return c, func() {
		_ = c.Close()   // holds that are left to expire are not an error
		_ = rdb.Close() // connections that were broken
	}, err
}
