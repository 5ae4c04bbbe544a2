package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
)

// namesJobEnv is the environment variable that makes this program run one namesJob and print its result.
const namesJobEnv = "HOLDFAST_PEERS_NAMES_JOB"

// namesJob is what one process does: one entrant in one scenario.
type namesJob struct {
	Scenario, Entrant int // which of scenarios, and of its entrants
	Plan              load.Plan
	Profile           string   // the file for a CPU profile, or empty
	Relay             string   // the address for clients
	Primaries         []string // their direct addresses
}

// namesResult describes the requests that arrived in the measuring window.
type namesResult struct {
	Offered, Served, Failed float64 // per second
	FirstFailure            string
	Median, P99             float64 // of the served requests, in milliseconds
	ClientCPU, ServerCPU    float64 // per offered request, in microseconds; zero if the process stalled for the whole window
}

func (j namesJob) id() string {
	s := scenarios[j.Scenario]
	return "names/" + s.id + "/" + s.entrants[j.Entrant].name
}

func (j namesJob) do() (namesResult, error) {
	ctx, cancel := context.WithTimeout(context.Background(), j.Plan.Window+time.Minute)
	defer cancel()
	// The clients end with the process. After an overload, closing them would wait for the server's queue.
	s := scenarios[j.Scenario]
	run := namesRun{plan: j.Plan}
	for i := range s.clients {
		lock, _, err := s.entrants[j.Entrant].open(s, j.Relay)
		if err != nil {
			return namesResult{}, err
		}
		if _, err := useName(ctx, lock, "first:"+strconv.Itoa(i)); err != nil { // connects and loads scripts
			return namesResult{}, fmt.Errorf("the first request: %w", err)
		}
		run.locks = append(run.locks, lock)
	}
	var primaries []*redis.Client
	for _, addr := range j.Primaries {
		rdb := redis.NewClient(&redis.Options{Addr: addr})
		defer rdb.Close()
		primaries = append(primaries, rdb)
	}
	var neighbor errgroup.Group
	running, stop := context.WithCancel(ctx)
	if s.isShared {
		neighbor.Go(func() error { return blockRedis(running, j.Relay) })
	}
	result, err := profiled(j.Profile, func() (namesResult, error) {
		return run.measure(ctx, func() (figures, error) { return cpuUsed(ctx, primaries...) })
	})
	stop()
	return result, errors.Join(err, neighbor.Wait())
}

// useName acquires and releases a name. It reports whether both succeeded before the deadline, because Do returns
// only after the release. A missed deadline is not an error.
func useName(ctx context.Context, lock lockFunc, name string) (served bool, err error) {
	unlock, err := lock(ctx, name)
	if err != nil {
		return false, unlessLate(ctx, err)
	}
	if unlock != nil {
		err = unlock(context.WithoutCancel(ctx))
	}
	deadline, _ := ctx.Deadline()
	return err == nil && time.Now().Before(deadline), err
}

// namesRun is the state that the requests of one run share.
type namesRun struct {
	plan  load.Plan
	locks []lockFunc // one for each client
	from  time.Time  // the start of the measuring window
	begun atomic.Int64

	mu       sync.Mutex
	offered  int
	times    []float64 // of the served requests, in milliseconds
	failures []error
}

// measure sends the load. It calls readCPU at both ends of the measuring window.
func (r *namesRun) measure(ctx context.Context, readCPU func() (figures, error)) (namesResult, error) {
	r.from = time.Now().Add(r.plan.Warmup)
	var cpu [2]figures
	var begun [2]int64
	var sampler errgroup.Group
	sampler.Go(func() (err error) {
		for i, at := range []time.Time{r.from, r.from.Add(r.plan.Window)} {
			time.Sleep(time.Until(at))
			if cpu[i], err = readCPU(); err != nil {
				return err
			}
			begun[i] = r.begun.Load()
		}
		return nil
	})
	_, err := load.Run(ctx, r.plan, r.request) // its result would ignore the releases
	if err := errors.Join(err, sampler.Wait()); err != nil {
		return namesResult{}, err
	}

	seconds, served := r.plan.Window.Seconds(), len(r.times)
	result := namesResult{Offered: float64(r.offered) / seconds, Served: float64(served) / seconds, Failed: float64(len(r.failures)) / seconds}
	if n := float64(begun[1] - begun[0]); n > 0 {
		result.ClientCPU = (cpu[1][clientCPU] - cpu[0][clientCPU]) / n
		result.ServerCPU = (cpu[1][redisCPU] - cpu[0][redisCPU]) / n
	}
	if served > 0 {
		slices.Sort(r.times)
		result.Median, result.P99 = r.times[served/2], r.times[served*99/100]
	}
	if len(r.failures) > 0 {
		result.FirstFailure = r.failures[0].Error()
	}
	return result, nil
}

// request is the load.Target. It counts errors instead of returning them, because an overload causes some.
func (r *namesRun) request(ctx context.Context, request load.Request) error {
	r.begun.Add(1)
	start := time.Now()
	served, err := useName(ctx, r.locks[request.Index%len(r.locks)], "order:"+strconv.Itoa(request.Index))
	took := time.Since(start)

	deadline, _ := ctx.Deadline()
	if arrival := deadline.Sub(r.from) - cmp.Or(r.plan.Timeout, load.Timeout); arrival < 0 || arrival >= r.plan.Window {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.offered++
	if served {
		r.times = append(r.times, ms(took))
	} else if err != nil {
		r.failures = append(r.failures, err)
	}
	return nil
}
