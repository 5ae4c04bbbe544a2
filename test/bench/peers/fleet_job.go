package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
)

// fleetJobEnv is the environment variable that makes this program run one fleetJob and print its figures.
const fleetJobEnv = "HOLDFAST_PEERS_FLEET_JOB"

// The names of a fleet's figures, as shown on the page. Higher is better only for workShare.
const (
	workShare     = "share of what the work allows"
	grantCommands = "commands per grant"
	largestShare  = "largest share of one client"
	serverCPU     = "Redis CPU, %"
)

// fleetJob is what one process does: one workload, with one number of clients.
type fleetJob struct {
	Workload string // its id
	Clients  int
	Addr     string
	Window   time.Duration
}

func (j fleetJob) do() (figures, error) {
	w, err := fleetWorkloadCalled(j.Workload)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), j.Window+time.Minute)
	defer cancel()
	server := redis.NewClient(&redis.Options{Addr: j.Addr})
	defer server.Close()
	if err := server.FlushAll(ctx).Err(); err != nil {
		return nil, err
	}
	targets, clients, err := w.subject.openAll(j.Addr, j.Clients)
	if err != nil {
		return nil, err
	}
	defer clients.Close()
	return w.run(ctx, targets, j.Window, func(ctx context.Context) (usage, error) {
		return readUsage(ctx, server, w.subject.sends)
	})
}

// usage is what a server has done since it started.
type usage struct {
	commands float64
	cpu      float64 // in seconds
}

// readUsage counts scripts, subscriptions and the command sends, which may be empty.
func readUsage(ctx context.Context, server *redis.Client, sends string) (u usage, err error) {
	info, err := server.InfoMap(ctx, "all").Result()
	if err != nil {
		return u, err
	}
	for _, field := range []string{"used_cpu_user", "used_cpu_sys"} {
		seconds, err := strconv.ParseFloat(info["CPU"][field], 64)
		if err != nil {
			return u, fmt.Errorf("read %s: %w", field, err)
		}
		u.cpu += seconds
	}
	u.commands, err = countCalls(info, "eval", "evalsha", "subscribe", "unsubscribe", sends)
	return u, err
}

// sample is the state of a run at one end of its window.
type sample struct {
	usage
	at     time.Time
	grants []int64 // of each client
}

// run has one worker for each target acquire, work and release in a loop. The workers run from before the window
// until after it, so the figures include neither connecting nor canceling.
func (w fleetWorkload) run(ctx context.Context, targets []load.Target, window time.Duration, read func(context.Context) (usage, error)) (figures, error) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	all, running := errgroup.WithContext(running)
	grants := make([]atomic.Int64, len(targets))
	var holders atomic.Int64
	var exceeded atomic.Bool
	for i, target := range targets {
		request := load.Request{Work: func(context.Context) error {
			grants[i].Add(1)
			defer holders.Add(-1)
			if n := holders.Add(1); w.holders > 0 && n > int64(w.holders) {
				exceeded.Store(true)
			}
			time.Sleep(w.work)
			return nil
		}}
		all.Go(func() error {
			for running.Err() == nil {
				// Each library reports the cancellation at the end in its own way.
				if err := target(running, request); err != nil && running.Err() == nil {
					return fmt.Errorf("client %d: %w", i, err)
				}
			}
			return nil
		})
	}

	sampleAfter := func(d time.Duration) (sample, error) {
		select {
		case <-time.After(d):
		case <-running.Done():
			return sample{}, running.Err()
		}
		u, err := read(running)
		s := sample{usage: u, at: time.Now()}
		for i := range grants {
			s.grants = append(s.grants, grants[i].Load())
		}
		return s, err
	}
	var first, last sample
	all.Go(func() (err error) {
		if first, err = sampleAfter(fleetWarmup); err != nil {
			return err
		}
		if last, err = sampleAfter(window); err != nil {
			return err
		}
		stop()
		return nil
	})
	if err := all.Wait(); err != nil {
		return nil, err
	}
	if exceeded.Load() {
		return nil, load.ErrTooManyHolders
	}
	return w.figuresBetween(first, last)
}

func (w fleetWorkload) figuresBetween(first, last sample) (figures, error) {
	var sum, most float64
	for i := range last.grants {
		n := float64(last.grants[i] - first.grants[i])
		sum, most = sum+n, max(most, n)
	}
	if sum == 0 {
		return nil, errors.New("nothing was granted in the window: give it more time")
	}
	seconds := last.at.Sub(first.at).Seconds()
	return figures{
		workShare:     sum / seconds / w.allowed,
		grantCommands: (last.commands - first.commands) / sum,
		largestShare:  most * float64(len(last.grants)) / sum,
		serverCPU:     100 * (last.cpu - first.cpu) / seconds,
	}, nil
}
