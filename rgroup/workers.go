package rgroup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/relection"
)

// errMoved is the cause with which the context of a shard is canceled when the plan no longer assigns it.
var errMoved = fmt.Errorf("%w: the shard is no longer assigned to this member", errs.ErrReleased)

// deniedDelay is the delay after Redis has rejected a campaign.
const deniedDelay = 5 * time.Second

// workerError is the cause with which a worker ends the membership.
type workerError struct {
	from *workers // tells it from that of an enclosing member
	err  error
}

func (e *workerError) Error() string { return e.err.Error() }

// workers runs one goroutine for each shard of a member.
type workers struct {
	group     *Group
	fn        func(context.Context, Shard) error
	onFailure failurePolicy
	wg        sync.WaitGroup
	hasWorked atomic.Bool // some shard was acquired, so the settings are right

	byShard map[string]*worker // the latest worker of each shard; only the member's goroutine uses it
}

type worker struct {
	stop context.CancelCauseFunc // nil once it was called
	done chan struct{}
}

func newWorkers(g *Group, fn func(context.Context, Shard) error, onFailure failurePolicy) *workers {
	if onFailure == retryShard {
		fn = recovering(fn)
	}
	return &workers{group: g, fn: fn, onFailure: onFailure, byShard: make(map[string]*worker)}
}

// assign starts and stops workers so that they run the given shards. It doesn't block.
func (ws *workers) assign(ctx context.Context, shards []string, fail context.CancelCauseFunc) {
	isAssigned := make(map[string]bool, len(shards))
	for _, shard := range shards {
		isAssigned[shard] = true
		if w := ws.byShard[shard]; w == nil || w.stop == nil {
			ws.byShard[shard] = ws.start(ctx, shard, w, fail)
		}
	}
	ws.keepOnly(func(shard string) bool { return isAssigned[shard] })
}

// keepOnly stops the workers of the other shards. It doesn't block.
func (ws *workers) keepOnly(keep func(shard string) bool) {
	for shard, w := range ws.byShard {
		switch {
		case keep(shard):
		case w.stop != nil:
			w.stop(errMoved)
			w.stop = nil
		case task.IsClosed(w.done):
			delete(ws.byShard, shard)
		}
	}
}

// start starts a worker. It first waits for the previous one, if any: that may still be running after it lost its lock.
func (ws *workers) start(ctx context.Context, shard string, previous *worker, fail context.CancelCauseFunc) *worker {
	ctx, stop := context.WithCancelCause(ctx)
	w := &worker{stop: stop, done: make(chan struct{})}
	ws.wg.Go(func() {
		defer close(w.done)
		if previous != nil {
			<-previous.done
		}
		if err := ws.run(ctx, shard); err != nil {
			fail(err)
		}
	})
	return w
}

// run campaigns for a shard and runs it, until ctx is canceled. It returns an error that must end the membership.
func (ws *workers) run(ctx context.Context, shard string) error {
	log := ws.group.obj.Svc.Notify.Log
	var backoff backoff
	for {
		lasted, err := ws.campaign(ctx, shard)
		failure, hasFailed := errors.AsType[*workerError](err)
		hasFailed = hasFailed && failure.from == ws && !errors.Is(context.Cause(ctx), failure) // the cause is another worker's error
		delay := deniedDelay
		switch {
		case hasFailed && ws.onFailure == leaveGroup:
			return failure
		case hasFailed:
			delay = backoff.next(lasted)
			log.Error("holdfast: a shard failed, retrying", "name", ws.group.Name(), "shard", shard, "delay", delay, "cause", failure.err)
		case ctx.Err() != nil, ws.isClosing(err): // the member notices both by itself
			return nil
		case script.MayPass(err, ws.hasWorked.Load()),
			ws.onFailure == retryShard && errors.Is(err, errs.ErrInvalid): // the key of this shard holds other data
			log.Warn("holdfast: a shard could not be acquired, retrying", "name", ws.group.Name(), "shard", shard, "cause", err)
		default:
			return &workerError{ws, err}
		}
		if !task.Sleep(delay, ctx.Done()) {
			return nil
		}
	}
}

// campaign runs the election of a shard until that returns an error, which is a *workerError if the user's code has
// failed. lasted is the duration of the last call of the function.
func (ws *workers) campaign(ctx context.Context, shard string) (lasted time.Duration, err error) {
	lead := func(ctx context.Context, term relection.Term) error {
		ws.hasWorked.Store(true)
		defer func(start time.Time) { lasted = time.Since(start) }(time.Now())
		return ws.failure(ctx, shard, ws.fn(ctx, Shard{Name: shard, term: term}))
	}
	err = task.Isolate(func() error { return relection.New(ws.group.obj.Svc, ws.group.electionName(shard)).Run(ctx, lead) })
	if _, hasReturned := errors.AsType[*workerError](err); !hasReturned && errors.Is(err, task.ErrGoexit) {
		err = ws.failure(ctx, shard, err)
	}
	return lasted, err
}

// failure returns the error of a shard's function as a *workerError. It returns nil if there is none, or if ctx was
// canceled first.
func (ws *workers) failure(ctx context.Context, shard string, err error) error {
	switch {
	case err == nil, ws.isClosing(err): // during Shutdown, an acquisition fails before ctx is canceled
	case ctx.Err() == nil: // the election drops it if the lock turns out to be lost
		return &workerError{ws, fmt.Errorf("holdfast: shard %s of group %s: %w", errs.Quote(shard), errs.Quote(ws.group.Name()), err)}
	case !errors.Is(err, ctx.Err()) && !errors.Is(err, context.Cause(ctx)):
		ws.group.obj.Svc.Notify.Log.Warn("holdfast: a shard returned an error while it was stopping", "name", ws.group.Name(), "shard", shard, "cause", err)
	}
	return nil
}

// isClosing reports whether Shutdown or Close has caused err.
func (ws *workers) isClosing(err error) bool {
	return errors.Is(err, errs.ErrClosed) && task.IsClosed(ws.group.obj.Svc.Drain.Stopped)
}

// wait blocks until all workers have returned.
func (ws *workers) wait() { ws.wg.Wait() }
