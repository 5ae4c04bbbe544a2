package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// loadJobEnv is the environment variable that makes this program run one loadJob and print its result.
const loadJobEnv = "HOLDFAST_PEERS_LOAD_JOB"

const (
	linkDelay    = 2 * time.Millisecond
	warmup       = 300 * time.Millisecond // longer than load.Timeout, so that a queue has reached its full length
	blipLength   = 400 * time.Millisecond
	recoveryTime = time.Second // from the end of the blip to the measuring window
)

// compareUnderLoad measures the experiments and writes the page's section on a busy name.
func compareUnderLoad(ctx context.Context, plan loadPlan, out string) error {
	srv, stop, err := redistest.StartMain()
	if err != nil {
		return err
	}
	defer stop()
	link, err := faultproxy.NewFor(srv.Addr())
	if err != nil {
		return err
	}
	defer link.Close()
	link.SetLatency(linkDelay, linkDelay)

	p := loadPage{Rounds: plan.rounds}
	if p.Server, err = serverVersion(ctx, srv.Addr()); err != nil {
		return err
	}
	if p.RoundTrip, err = roundTrip(ctx, link.Addr()); err != nil {
		return err
	}
	for _, e := range plan.experiments {
		measured, err := measurePanel(ctx, &p.Control, e, plan.rounds, loadJob{Server: srv.Addr(), Link: link.Addr(), Window: plan.window})
		if err != nil {
			return err
		}
		p.Panels = append(p.Panels, measured)
	}
	return loadSection.publish(out, loadText, p)
}

// roundTrip returns the median time of a PING, in milliseconds.
func roundTrip(ctx context.Context, addr string) (float64, error) {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	times := make([]float64, 51)
	for i := range times {
		start := time.Now()
		if err := rdb.Ping(ctx).Err(); err != nil {
			return 0, err
		}
		times[i] = time.Since(start).Seconds() * 1000
	}
	return median(times), nil
}

// measurePanel runs a job for each round, rate and subject of an experiment. The subjects alternate.
func measurePanel(ctx context.Context, c *control, e experiment, rounds int, j loadJob) (panel, error) {
	p := panel{experiment: e}
	for _, s := range e.subjects {
		p.Curves = append(p.Curves, curve{s.name, make([]point, len(e.rates))})
	}
	for range rounds {
		for r, rate := range e.rates {
			for _, s := range p.Curves {
				j.Experiment, j.Subject, j.Rate = e.Title, s.Name, rate
				id := fmt.Sprintf("%s, %s, %v a second", e.Title, s.Name, rate)
				result, err := c.undisturbed(id, func() (load.Result, error) { return inChild[load.Result](ctx, loadJobEnv, j) })
				if err != nil {
					return p, err
				}
				fmt.Fprintf(os.Stderr, "%s: %v\n", id, result)
				s.Points[r] = point{result.Offered, append(s.Points[r].Served, result.Served)}
				if result.Served > 0 {
					p.workTimes = append(p.workTimes, ms(result.Work))
				}
			}
		}
	}
	return p, nil
}

// loadJob is what one process does: one subject of one experiment, at one rate.
type loadJob struct {
	Experiment   string // its title
	Subject      string // its name
	Rate         float64
	Server, Link string // addresses; the link leads to the server
	Window       time.Duration
}

func (j loadJob) do() (load.Result, error) {
	e, err := experimentCalled(j.Experiment)
	if err != nil {
		return load.Result{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), j.Window+time.Minute)
	defer cancel()
	server := redis.NewClient(&redis.Options{Addr: j.Server})
	defer server.Close()
	if err := server.FlushAll(ctx).Err(); err != nil {
		return load.Result{}, err
	}
	s := e.subjects[slices.IndexFunc(e.subjects, func(s subject) bool { return s.name == j.Subject })]
	targets, clients, err := s.openAll(j.Link, e.clients)
	if err != nil {
		return load.Result{}, err
	}
	defer clients.Close()

	plan := load.Plan{Seed: 1, Rate: j.Rate, Work: e.work, Holders: e.holders, Warmup: warmup, Window: j.Window}
	var blocker sync.WaitGroup
	var blipErr error
	if e.blip.length > 0 {
		plan.Warmup = e.blip.start + e.blip.length + recoveryTime
		blocker.Go(func() {
			time.Sleep(e.blip.start)
			blipErr = s.blip(ctx, server, func() { time.Sleep(e.blip.length) })
		})
	}
	result, err := load.Run(ctx, plan, func(ctx context.Context, r load.Request) error {
		return targets[r.Index%len(targets)](ctx, r)
	})
	blocker.Wait()
	return result, errors.Join(err, blipErr)
}
