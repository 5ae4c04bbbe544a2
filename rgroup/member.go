package rgroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// retryDelay is the delay after a heartbeat that failed.
const retryDelay = 500 * time.Millisecond

// lastSeq numbers the heartbeats of this process, so that those of a client's earlier membership count as older.
var lastSeq atomic.Int64

// member is one call of Serve or Run. It keeps its client in the group, and tells the workers which shards to run.
type member struct {
	group   *Group
	workers *workers
	list    atomic.Pointer[list]
	changed chan struct{} // signals a new list

	// Only the goroutine of run uses these.
	known      knownPlan
	storedList string // ID of the list that Redis has accepted last
}

func newMember(g *Group, l *list, ws *workers) *member {
	m := &member{group: g, workers: ws, changed: make(chan struct{}, 1)}
	m.list.Store(l)
	return m
}

func (m *member) setList(l *list) {
	m.list.Store(l)
	task.Wake(m.changed)
}

// run keeps the client in the group until it must leave, and returns the reason.
func (m *member) run(ctx context.Context) error {
	svc := m.group.obj.Svc
	defer m.workers.wait()
	svc.Drain.BeginRequest() // Shutdown waits until the member has left
	defer svc.Drain.EndRequest()
	runCtx, stop := context.WithCancelCause(ctx)
	err := m.follow(runCtx, stop)
	stop(err)
	m.leave(ctx) // first, so that the next holders are already waiting when the locks are released
	return err
}

// follow sends heartbeats and applies the plans until ctx is canceled or the client closes. A worker that fails cancels
// ctx with fail.
func (m *member) follow(ctx context.Context, fail context.CancelCauseFunc) error {
	svc := m.group.obj.Svc
	watcher := svc.Waits.Watch(m.group.key())
	defer watcher.Close()
	hasWorked, isFailing := false, false
	for {
		if failure, ok := errors.AsType[*workerError](context.Cause(ctx)); ok && failure.from == m.workers {
			return failure.err
		}
		if task.IsClosed(svc.Drain.Canceled) { // not earlier, because leaving cancels the shards
			return fmt.Errorf("%w: waiting for %s", errs.ErrClosed, errs.Quote(m.group.Name()))
		}
		if ctx.Err() != nil {
			return svc.Waits.CheckCanceled(ctx, m.group.Name())
		}
		m.workers.keepOnly(m.list.Load().contains) // also while Redis is down
		planID := m.known.id
		next, err := m.sync(ctx)
		if m.known.id != planID { // further changes often follow
			watcher.Restart()
		}
		delay := retryDelay
		switch {
		case ctx.Err() != nil:
			continue
		case err == nil:
			delay = min(next.latest+sched.Rounding, svc.Lease/5, svc.Waits.Poll)
			if m.known.id != "" { // after a loss of data, the shards keep running until there is a plan
				m.workers.assign(ctx, m.assigned(), fail)
			}
		case errors.Is(err, errs.ErrClosed) || !script.MayPass(err, hasWorked):
			return err
		case !isFailing:
			svc.Notify.Log.Warn("holdfast: the heartbeat of a group member failed, retrying", "name", m.group.Name(), "cause", err)
		}
		hasWorked, isFailing = hasWorked || err == nil, err != nil
		m.awaitChange(ctx, watcher.Next(err), min(next.earliest, delay), delay)
	}
}

// awaitChange blocks until the next heartbeat is due, which is after delay at the latest. It handles all messages that
// arrive within pause as one.
func (m *member) awaitChange(ctx context.Context, messages <-chan struct{}, pause, delay time.Duration) {
	paused, due := time.After(pause), time.After(delay)
	var wake <-chan struct{}
	for {
		select {
		case <-paused:
			wake = messages
			continue
		case <-wake:
		case <-due:
		case <-m.changed:
		case <-ctx.Done():
		case <-m.group.obj.Svc.Drain.Canceled:
		}
		return
	}
}

// assigned returns the shards that this member should run.
func (m *member) assigned() []string {
	l := m.list.Load()
	return slices.DeleteFunc(slices.Clone(m.known.plan[m.group.obj.Svc.ClientID]), func(shard string) bool { return !l.contains(shard) })
}

// heartbeatOp names a heartbeat in errors.
const heartbeatOp = "send a heartbeat to group"

// window is when the next heartbeat should be sent, counted from the last reply.
type window struct{ earliest, latest time.Duration }

// sync sends a heartbeat, and then the shards or a plan if Redis asks for them.
func (m *member) sync(ctx context.Context) (window, error) {
	const planRequest = 4 // its index in the reply
	var p proposal
	for {
		l := m.list.Load()
		var shards []byte
		if l.id != m.storedList {
			shards = l.text
		}
		r, err := m.heartbeat(ctx, l.id, shards, p)
		if err != nil {
			return window{}, err
		}
		if len(r) == 0 { // Redis has lost its data, or had removed this member
			m.storedList, p = "", proposal{}
			continue
		}
		m.storedList = l.id
		if err := m.known.update(r.text(2), r.text(3)); err != nil {
			return window{}, m.group.notAGroup(heartbeatOp, err)
		}
		if len(r) <= planRequest {
			return window{earliest: r.duration(1, 0), latest: r.duration(0, m.group.obj.Svc.Waits.Poll)}, nil
		}
		if p, err = propose(r[planRequest:], l); err != nil {
			return window{}, m.group.notAGroup(heartbeatOp, err)
		}
	}
}

// heartbeat runs heartbeat.lua.
func (m *member) heartbeat(ctx context.Context, listID string, shards []byte, p proposal) (reply, error) {
	g, svc := m.group, m.group.obj.Svc
	quoted, err := json.Marshal(svc.ClientID)
	if err != nil {
		return nil, fmt.Errorf("holdfast: %s %s: %w", heartbeatOp, errs.Quote(g.Name()), err)
	}
	// A dead member must be gone from the plan before its locks expire.
	ttl := max(svc.Lease*2/3, time.Millisecond)
	return g.send(ctx, heartbeatOp, script.NewCall(heartbeatScript, []string{g.key()}, m.known.id, svc.ClientID, lastSeq.Add(1),
		ttl.Milliseconds(), listID, shards, string(p.roster), p.waiting, digest(p.text), p.text, g.key(), quoted))
}

// leave removes the member from the group, even if ctx is canceled. It tries for a command timeout, because the shards idle until the
// member has left or expired.
func (m *member) leave(ctx context.Context) {
	const left = "-"
	svc := m.group.obj.Svc
	if _, err := m.heartbeat(context.WithoutCancel(ctx), left, nil, proposal{}); err != nil && !errors.Is(err, errs.ErrClosed) && m.storedList != "" {
		svc.Notify.Log.Warn("holdfast: leaving a group is unconfirmed; its shards may move only when the member expires", "name", m.group.Name(), "cause", err)
	}
}
