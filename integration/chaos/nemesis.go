package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
)

// fault is one failure, which lasts from Begin to End. End undoes it, and is called even if Begin returned an error.
type fault interface {
	Begin(ctx context.Context, w *world) error
	End(ctx context.Context, w *world) error
}

// targeted is a fault that chooses its target before it starts, and records the target in its event.
type targeted interface {
	Aim(ctx context.Context, w *world, e *history.Event) error
}

// kind is a kind of fault.
type kind struct {
	name string
	does string // one line, for -list and the docs
	lane lane
	on   []topology.Kind // nil: everywhere

	least, most time.Duration // how long it lasts
	after       time.Duration // extra delay before the next fault in its lane
	loses       bool          // acknowledged writes may be lost
	restarts    bool          // see history.Event
	changes     bool          // may change which servers are masters

	new func(e event) fault
}

// kindsFor returns the kinds that apply to a topology.
func kindsFor(t topology.Kind) (some []kind) {
	for _, k := range kinds {
		if k.on == nil || slices.Contains(k.on, t) {
			some = append(some, k)
		}
	}
	return some
}

// kinds lists all faults that the nemesis can inject.
var kinds = slices.Concat(linkFaults, orderFaults, serverFaults, dataFaults, failoverFaults, slotFaults, clientFaults)

// world is the servers, proxies and clients that faults act on.
type world struct {
	top     *topology.Topology
	proxies *topology.Proxies
	fleet   *fleet
	tell    func(format string, args ...any)

	events *history.Writer
	// changing counts the active faults that may change a master.
	changing atomic.Int64

	mu    sync.Mutex
	done  map[string]int // faults by kind
	wrong []string       // faults that could not be injected or undone
}

func (w *world) failed(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wrong = append(w.wrong, fmt.Sprintf(format, args...))
	w.tell("    "+format, args...)
}

// master returns one of the current masters.
func (w *world) master(ctx context.Context, pick uint64) (*topology.Node, error) {
	var masters []*topology.Node
	err := retry(ctx, func() (err error) {
		masters, err = w.top.Masters(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	return masters[pick%uint64(len(masters))], nil
}

// onEach runs a command on every data server. It skips servers that are unreachable or still starting, since another
// fault may be the cause.
func (w *world) onEach(f func(n *topology.Node) error) error {
	var all error
	for _, n := range w.top.Nodes() {
		var said redis.Error
		if err := f(n); errors.As(err, &said) && !redis.IsLoadingError(err) {
			all = errors.Join(all, fmt.Errorf("%s: %w", n.Name(), err))
		}
	}
	return all
}

// runSchedule runs a schedule and returns when all faults have ended. The faults of a lane run in order, each at its planned
// time or as soon as the previous one has ended. In a long run, a quiet period follows such a delay. Faults that could
// start only after the end of the schedule are skipped.
func runSchedule(ctx context.Context, w *world, events []event, began time.Time, end time.Duration) {
	var wg sync.WaitGroup
	for _, l := range lanes {
		wg.Go(func() {
			var peace time.Time // until then
			for _, e := range events {
				k := kindOf(e.Kind)
				if k.lane != l {
					continue
				}
				at := began.Add(e.At)
				if at.Before(peace) {
					at = peace
				}
				if !sleepUntil(ctx, at) {
					return
				}
				if late := time.Since(began); late > end {
					w.tell("%8.3fs left out, as there is no time for it: %s", late.Seconds(), e.Kind)
					continue
				}
				w.inject(ctx, k, e, began)
				// Few holds are certain during a failover, so leave time for holds that can be checked.
				peace = time.Now().Add(min(2*k.after, end/100))
			}
		})
	}
	wg.Wait()
}

// faultTimeout bounds the time to inject a fault and to undo it. Servers are slow on a busy machine.
const faultTimeout = time.Minute

// inject injects one fault and undoes it.
func (w *world) inject(ctx context.Context, k kind, e event, began time.Time) {
	w.tell("%8.3fs begins %s", time.Since(began).Seconds(), e.Kind)
	f := k.new(e)
	bounded, cancel := context.WithTimeout(ctx, e.For+faultTimeout)
	defer cancel()
	note := history.Event{What: e.Kind, Loses: k.loses, Restarts: k.restarts}
	if a, ok := f.(targeted); ok {
		// Queries of the topology may time out.
		if err := retry(bounded, func() error {
			note = history.Event{What: e.Kind, Loses: k.loses, Restarts: k.restarts}
			return a.Aim(bounded, w, &note)
		}); err != nil {
			if ctx.Err() == nil {
				w.failed("nemesis: %s found nothing to happen to: %v", e.Kind, err)
			}
			return
		}
	}
	if k.changes {
		w.changing.Add(1)
		defer w.changing.Add(-1)
	}
	id := w.events.Begins(note)
	err := f.Begin(bounded, w)
	if err != nil && ctx.Err() == nil {
		w.failed("nemesis: %s could not begin: %v", e.Kind, err)
	}
	if err == nil {
		sleepUntil(ctx, time.Now().Add(e.For))
	}
	// Servers and proxies are restored even if the run was interrupted.
	bounded, cancel = context.WithTimeout(context.WithoutCancel(ctx), faultTimeout)
	defer cancel()
	if err := f.End(bounded, w); err != nil && ctx.Err() == nil {
		w.failed("nemesis: %s could not be undone: %v", e.Kind, err)
	}
	w.events.Ends(id)
	w.mu.Lock()
	w.done[e.Kind]++
	w.mu.Unlock()
	w.tell("%8.3fs ended  %s", time.Since(began).Seconds(), e.Kind)
}

func kindOf(name string) kind {
	return kinds[slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })]
}

// sleepUntil reports false if ctx is done first.
func sleepUntil(ctx context.Context, at time.Time) bool {
	t := time.NewTimer(time.Until(at))
	defer t.Stop()
	select {
	case <-t.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// every calls f now and at each tick until stop is called. stop returns the errors of all calls.
func every(d time.Duration, f func() error) (stop func() error) {
	quit, done := make(chan struct{}), make(chan struct{})
	var failed error
	go func() {
		defer close(done)
		tick := time.NewTicker(d)
		defer tick.Stop()
		for {
			if err := f(); err != nil && failed == nil {
				failed = err
			}
			select {
			case <-tick.C:
			case <-quit:
				return
			}
		}
	}()
	return func() error {
		close(quit)
		<-done
		return failed
	}
}

// retry calls f until it succeeds or ctx ends.
func retry(ctx context.Context, f func() error) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}
