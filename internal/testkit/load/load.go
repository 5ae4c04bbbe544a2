// Package load generates open-loop load: requests arrive on their own schedule, whether or not earlier ones have
// finished. It works in real time and in a testing/synctest bubble.
package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// Limit is the way in which a request limits its time.
type Limit int

const (
	// Deadline gives each request a context with a deadline. It is served if its work ends before the deadline.
	Deadline Limit = iota
	// Wait gives each request a limit on waiting, and no deadline. It is served if it is granted.
	Wait
)

func (l Limit) String() string {
	if l == Wait {
		return "wait"
	}
	return "deadline"
}

// Timeout is the default deadline or wait limit of a request.
const Timeout = 200 * time.Millisecond

// Request is one call of a Target.
type Request struct {
	// Index numbers the requests from 0, in order of arrival.
	Index int
	// Wait is how long the request may wait. It is zero if the context has a deadline instead.
	Wait time.Duration
	// Work is what the request does once it is granted. It returns early, with an error, if its context ends.
	Work func(context.Context) error
}

// Target acquires what is under load, calls r.Work, and releases. It returns nil if the request was refused or
// timed out, and an error only for a failure that load doesn't explain.
type Target func(ctx context.Context, r Request) error

// Plan describes a run.
type Plan struct {
	Seed  uint64        // of the arrival times
	Rate  float64       // mean arrivals per second, in a Poisson process
	Work  time.Duration // of each request
	Limit Limit
	// Timeout is the time of that limit. Zero means the constant Timeout.
	Timeout time.Duration
	// Holders is the number of requests that may work at once. Zero means any number.
	Holders int
	// Warmup is the time before the measuring window. Requests arrive from the start, and for Timeout after the
	// window, so that the last ones in it have the same competition as the others.
	Warmup time.Duration
	// Window is the length of the measuring window. A request belongs to it if it arrives in it.
	Window time.Duration
}

// Result describes the requests that arrived in the measuring window.
type Result struct {
	Offered, Served float64 // per second
	// Work is the mean time that the work of a served request took. In real time it exceeds Plan.Work.
	Work time.Duration
}

// Share returns the served fraction of the offered requests, or 0 if there were none.
func (r Result) Share() float64 {
	if r.Offered == 0 {
		return 0
	}
	return r.Served / r.Offered
}

func (r Result) String() string {
	return fmt.Sprintf("served %.0f of %.0f a second (%.1f%%)", r.Served, r.Offered, 100*r.Share())
}

// ErrTooManyHolders means that more requests worked at once than Plan.Holders allows.
var ErrTooManyHolders = errors.New("too many holders")

// Run sends requests to target, each from a goroutine of its own, and blocks until all have returned. If ctx ends,
// the requests are canceled and no more arrive.
//
// The error joins the target's first error, ErrTooManyHolders and the context's error, as far as they occurred.
func Run(ctx context.Context, p Plan, target Target) (Result, error) {
	if !(p.Rate > 0) || p.Window <= 0 {
		return Result{}, fmt.Errorf("load: rate %v and window %v must be positive", p.Rate, p.Window)
	}
	p.Timeout = cmp.Or(p.Timeout, Timeout)
	r := &run{Plan: p, target: target}
	random := rand.New(rand.NewPCG(p.Seed, 0))
	var requests sync.WaitGroup
	start, at, offered := time.Now(), time.Duration(0), 0
	for i := 0; ; i++ {
		at += time.Duration(random.ExpFloat64() / p.Rate * float64(time.Second))
		arrival := start.Add(at) // a generator that is late catches up, and deadlines don't move
		if at >= p.Warmup+p.Window+p.Timeout || sleep(ctx, time.Until(arrival)) != nil {
			break
		}
		measured := at >= p.Warmup && at < p.Warmup+p.Window
		if measured {
			offered++
		}
		requests.Go(func() { r.request(ctx, i, arrival, measured) })
	}
	requests.Wait()

	result := Result{Offered: float64(offered) / p.Window.Seconds(), Served: float64(r.served) / p.Window.Seconds()}
	if r.served > 0 {
		result.Work = r.worked / time.Duration(r.served)
	}
	err := errors.Join(r.failure, ctx.Err())
	if p.Holders > 0 && r.mostHolders > p.Holders {
		err = errors.Join(err, fmt.Errorf("load: %w: %d at once, %d allowed", ErrTooManyHolders, r.mostHolders, p.Holders))
	}
	return result, err
}

// run is the state that the requests of one Run share.
type run struct {
	Plan
	target Target

	mu          sync.Mutex
	holders     int
	mostHolders int
	served      int           // in the window
	worked      time.Duration // by those
	failure     error         // the first
}

func (r *run) request(ctx context.Context, index int, arrival time.Time, measured bool) {
	deadline := arrival.Add(r.Timeout)
	request := Request{Index: index, Work: func(ctx context.Context) error { return r.work(ctx, deadline, measured) }}
	if r.Limit == Wait {
		request.Wait = r.Timeout
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	if err := r.target(ctx, request); err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.failure == nil {
			r.failure = fmt.Errorf("load: request %d: %w", index, err)
		}
	}
}

func (r *run) work(ctx context.Context, deadline time.Time, measured bool) error {
	r.mu.Lock()
	r.holders++
	r.mostHolders = max(r.mostHolders, r.holders)
	r.mu.Unlock()

	start := time.Now()
	err := sleep(ctx, r.Work)
	end := time.Now()

	r.mu.Lock()
	defer r.mu.Unlock()
	r.holders--
	if measured && (r.Limit == Wait || err == nil && end.Before(deadline)) {
		r.served++
		r.worked += end.Sub(start)
	}
	return err
}

// sleep blocks for d or until ctx ends. It returns the context's error in that case.
func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
