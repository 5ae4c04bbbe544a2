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

// compareUnderLoad measures the experiments and writes the page's section on load.
func compareUnderLoad(ctx context.Context, chosen []experiment, window time.Duration, out string) error {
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

	p := loadPage{Time: window}
	if p.Server, err = serverVersion(ctx, srv.Addr()); err != nil {
		return err
	}
	if p.RoundTrip, err = roundTrip(ctx, link.Addr()); err != nil {
		return err
	}
	for _, e := range chosen {
		measured, err := measurePanel(ctx, e, loadJob{Server: srv.Addr(), Link: link.Addr(), Window: window})
		if err != nil {
			return err
		}
		p.Panels = append(p.Panels, measured)
	}
	text, err := p.markdown()
	if err != nil {
		return err
	}
	if out == "" {
		return printTables(os.Stdout, text)
	}
	return loadSection.write(out, text, loadChart(p.Panels))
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

// measurePanel runs a job for each rate and subject of an experiment. The subjects alternate.
func measurePanel(ctx context.Context, e experiment, j loadJob) (panel, error) {
	p := panel{experiment: e, Curves: make([]curve, len(e.subjects))}
	for _, rate := range e.rates {
		for i, s := range e.subjects {
			j.Experiment, j.Subject, j.Rate = e.Title, s.name, rate
			result, err := inChild[load.Result](ctx, loadJobEnv, j)
			if err != nil {
				return p, fmt.Errorf("%s, %s, %v a second: %w", e.Title, s.name, rate, err)
			}
			fmt.Fprintf(os.Stderr, "%s, %s: %v\n", e.Title, s.name, result)
			p.Curves[i] = curve{Name: s.name, Results: append(p.Curves[i].Results, result)}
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
