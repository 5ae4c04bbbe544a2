package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

type demoCmd struct {
	JSON bool `name:"json" help:"Print one JSON object per event. The last one is the verdict."`
}

// Help returns the text that kong prints below the summary.
func (demoCmd) Help() string {
	return `Starts three processes ("pods") and runs five scenarios:

  1. All try to run the same nightly job. One runs it; the others skip it.
  2. They sell the last items in stock under a lock.
  3. They do the same without the lock, and oversell.
  4. Two pods deadlock. The cycle is found, and one of the two calls fails.
  5. The leader is killed. Another pod takes over when its lease expires.

Without --redis or $HOLDFAST_REDIS_URL, the demo starts an in-memory Redis. On your own Redis it uses keys that start with holdfast-demo: and removes them afterward.

With --json, each event has the fields at (seconds since the start), act, pod (0 for the demo itself), event and text. The last line is the event verdict, with ok, checks and the measured values. If the demo cannot start, it prints the error to stderr and no verdict.

Exit codes: 0 if all checks pass; 1 if a check fails; 64 for a usage error; 69 if Redis could not be reached; 77 if it rejected the connection.

Example:

  holdfast demo --redis redis://localhost:6379`
}

const (
	demoPods  = 3
	demoStock = 2
	demoLease = 2 * time.Second
	// demoSlack is how long after the lease a takeover may happen on a busy machine.
	demoSlack = 2 * time.Second
	// demoCounter is the key that holds the remaining stock.
	demoCounter = "left"
	// demoTimeout bounds the whole demo, which takes about 9 s.
	demoTimeout = time.Minute
)

var errDemoTimeout = fmt.Errorf("the demo didn't end within %v", demoTimeout)

// Run implements the command.
func (d *demoCmd) Run(p *program) error {
	signals, stop := catchSignals()
	defer stop()
	ctx, finish := interruptible(signals)
	timed, cancel := context.WithTimeoutCause(ctx, demoTimeout, errDemoTimeout)
	defer cancel()
	err := d.run(timed, p)
	if sig := finish(); sig != nil {
		return sig
	}
	return err
}

// run starts the pods, runs the scenarios and prints the verdict.
func (d *demoCmd) run(ctx context.Context, p *program) error {
	show := newReporter(p, d.JSON)
	show.act("start", "holdfast demo: three pods, one Redis")
	url, stop, err := d.redis(ctx, p, show)
	if err != nil {
		return err
	}
	defer stop()
	rdb, err := connect(ctx, url)
	if err != nil {
		return err
	}
	defer rdb.Close()

	prefix := "holdfast-demo:" + rand.Text()[:8] + ":"
	fleet, err := launch(ctx, p, url, prefix)
	if err != nil {
		return err
	}
	defer fleet.stop()
	s := &scenarios{ctx: ctx, show: show, fleet: fleet, rdb: rdb, prefix: prefix}
	defer s.cleanUp()
	if err := s.run(); err != nil {
		s.check("finished", false, "%v", err)
	}
	if sig := new(interrupted); errors.As(context.Cause(ctx), sig) {
		return *sig
	}
	if !show.verdict(s.result) {
		return exitError{code: exitFailed}
	}
	return nil
}

// redis returns the URL of the Redis to use, and starts one if none was given.
func (d *demoCmd) redis(ctx context.Context, p *program, show *reporter) (url string, stop func(), err error) {
	if url := p.redisURL(); url != "" {
		show.event(event{Event: "redis", Text: "using the Redis that was given"})
		return url, func() {}, nil
	}
	addr, stop, err := startEmbedded()
	if err != nil {
		return "", nil, err
	}
	show.event(event{Event: "redis", Text: fmt.Sprintf("no --redis, no $%s: started a Redis in memory, %s", urlVariable, addr)})
	return "redis://" + addr + "/0", stop, nil
}

// connect opens a go-redis client and pings the server. Errors omit the URL, which may contain a password.
func connect(ctx context.Context, url string) (redis.UniversalClient, error) {
	rdb, err := holdfast.Dial(url)
	if err != nil {
		return nil, usage("%v", err)
	}
	if err := rdb.Ping(ctx).Err(); err != nil {
		code := exitUnavailable
		if _, ok := errors.AsType[redis.Error](err); ok {
			code = exitDenied
		}
		return nil, errors.Join(exitError{code, fmt.Errorf("ping Redis: %w", err)}, rdb.Close())
	}
	return rdb, nil
}
