package numbered

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// errMemoryFull stands in for the error of Redis, if the command succeeds because other operations in it are essential.
var errMemoryFull = fmt.Errorf("%w: OOM: Redis is out of memory; free some or raise maxmemory", errs.ErrDenied)

// command is a batch of operations with one sequence number.
type command struct {
	queue    *queue
	ops      []*pendingOp
	seq      uint64
	call     script.Call
	sentAt   time.Time // just before the first attempt that may have run
	maybeRan bool      // an attempt without a reply may have run, or may still run

	isGrant func(val any) bool // the method grants
}

// reset makes c a new command.
func (c *command) reset(q *queue, ops []*pendingOp, seq uint64) {
	*c = command{queue: q, ops: ops, seq: seq, isGrant: c.isGrant}
	if c.isGrant == nil {
		c.isGrant = c.grants
	}
}

// send sends ops as one command, and retries until the outcome is known or nobody needs it. Operations that
// certainly didn't run are requeued. It returns false if the command failed and the client is closed.
// unfinished is ops and the operations that have been built to follow them.
func (q *queue) send(s *sender, ops, unfinished []*pendingOp) bool {
	c := &s.command
	c.reset(q, q.withRecall(ops), q.client.lastSeq.Add(1))
	c.buildCall()
	for {
		reply := q.client.cfg.Runner.Once(context.Background(), c.call)
		s.turn.Done(reply.Outcome())
		received := time.Now()
		if !c.maybeRan {
			c.sentAt = reply.SentAt
		}
		rec, ok := parseRecord(reply.Val)
		closed := q.client.cfg.Tasks.Context().Err() != nil
		isPaused := ok && errors.Is(reply.Err, script.ErrPaused)
		if isPaused && c.wanted() && !passed(c.sentAt, q.client.recordTTL) && c.awaitRetryInPause(&reply) {
			continue
		}
		if ok && (reply.Err == nil || reply.Unconfirmed || isPaused) {
			c.maybeRan = c.maybeRan || reply.Resent
			q.client.cfg.Runner.Clocks.Observe(q.key, rec.now, reply.SentAt, received)
			q.backoff = 0
			if rec.seq == 0 { // the command had no deadlines, because the server's time was unknown
				c.buildCall()
				continue
			}
			q.setLastErr(nil)
			c.deliverResults(rec, reply.Err, received.Sub(reply.SentAt))
			return true
		}
		c.maybeRan = c.maybeRan || reply.MaybeRan || reply.PartiallyRan
		q.setLastErr(reply.Err)
		switch {
		case reply.Err == nil:
			c.fail(fmt.Errorf("%w: unexpected reply %v from a numbered script", errs.ErrDenied, reply.Val))
			return true
		case !reply.ShouldRetry():
			c.fail(reply.Err)
			return !closed
		case closed:
			c.fail(fmt.Errorf("%w: %w", errs.ErrClosed, reply.Err))
			return false
		case !c.maybeRan: // it was never written, or Redis has refused each write, so a new sequence number is safe
			q.requeue(ops)
			q.client.cfg.Runner.SleepBackoff(&q.backoff, reply.SentAt, reply.Err, q.key, nil)
			return true
		case !c.wanted(), passed(c.sentAt, c.queue.client.recordTTL):
			c.fail(reply.Err)
			return true
		case !script.Temporary(reply.Err) && passed(c.sentAt, q.client.cfg.Timeout):
			// An unrecognized error, such as that of a misconfigured proxy, may never go away. Treat the callers as canceled.
			for _, p := range ops {
				q.cancel(p)
			}
			for _, p := range unfinished {
				if p.batch != nil && p.index == len(p.batch.replies)-1 {
					p.batch.OnStuck(reply.Err)
				}
			}
		}
		q.client.cfg.Runner.SleepBackoff(&q.backoff, reply.SentAt, reply.Err, q.key, nil)
	}
}

// awaitRetryInPause blocks until a grant that a pause keeps from counting is sent again. It returns false as soon as the client
// begins to close, which can't wait for the end of the pause, and so must undo the grant. Likewise if the command gives way.
func (c *command) awaitRetryInPause(reply *script.Reply) bool {
	q, cfg := c.queue, &c.queue.client.cfg
	c.maybeRan = true
	q.setLastErr(reply.Err)
	if !c.givesWay(reply.Err) {
		cfg.Runner.SleepBackoff(&q.backoff, reply.SentAt, reply.Err, q.key, cfg.Closing)
	}
	return !task.IsClosed(cfg.Closing) && !task.IsClosed(cfg.Tasks.Done()) && !c.givesWay(reply.Err)
}

// givesWay reports whether a command that a restart has paused holds up other operations, such as a release, and has only grants
// that their batch asks for again. A silent replica may be a failover, which would lose the undo, so that pause is waited out.
func (c *command) givesWay(pause error) bool {
	if !script.SparesEarlierHolds(pause) || slices.ContainsFunc(c.ops, func(p *pendingOp) bool { return p.isNewHold() && p.reply != nil }) {
		return false
	}
	c.queue.client.mu.Lock()
	defer c.queue.client.mu.Unlock()
	return c.queue.waiting.Len() > 0 || slices.ContainsFunc(c.ops, func(p *pendingOp) bool { return !p.canceled })
}

// usualHeaderSize is enough for what precedes the arguments of an operation, also of a command's first.
const usualHeaderSize = 80

// buildCall builds the call. Retries reuse it, so they carry the same deadlines.
func (c *command) buildCall() {
	now := time.Now()
	server, known := c.queue.client.cfg.Runner.Clocks.At(c.queue.key, now)
	size := 0
	for _, p := range c.ops {
		size += usualHeaderSize + len(p.Args)
	}
	args := make(script.Args, 0, size).With(c.seq, (c.queue.client.recordTTL + c.queue.client.cfg.Timeout).Milliseconds())
	for _, p := range c.ops {
		deadline := int64(0)
		if known {
			deadline = c.deadlineOf(p, now, server)
		}
		args = p.appendTo(args.With(deadline))
	}
	c.call = script.Call{Script: c.ops[0].Target.script, Keys: c.ops[0].Target.keys, Args: args}
	if c.queue.client.isReplicated(c.ops[0].Target) && slices.ContainsFunc(c.ops, func(p *pendingOp) bool { return p.Grants }) {
		c.call = c.call.Replicated(c.isGrant)
		c.call.IsNewHold = slices.ContainsFunc(c.ops, (*pendingOp).isNewHold)
	}
}

// deadlineOf returns the deadline of p in ms of the server's clock, which reads server at the time now.
func (c *command) deadlineOf(p *pendingOp, now time.Time, server int64) int64 {
	if p.Verb == verbRecall { // if Redis skipped it as late, the record would forget which grants await an undo
		return math.MaxInt64
	}
	timeout := c.queue.client.cfg.Timeout
	if !p.Deadline.IsZero() && p.OnCancel != Deliver {
		timeout = min(timeout, c.queue.deadline(p).Sub(now))
	}
	return server + timeout.Milliseconds()
}

// isNewHold reports whether p acquires permits, as opposed to extending them or charging a rate.
func (p *pendingOp) isNewHold() bool { return p.Grants && !p.Essential && !p.Target.IsRate }

// appendTo appends the number of p's arguments, its name and its arguments.
func (p *pendingOp) appendTo(args script.Args) script.Args {
	if p.Essential || p.OnCancel == Deliver {
		return args.With(p.Args.Len()+1, "essential", p.Verb, p.Args)
	}
	return args.With(p.Args.Len(), p.Verb, p.Args)
}

// grants reports whether replicas must acknowledge one of the results.
func (c *command) grants(val any) bool {
	rec, _ := parseRecord(val)
	for i, result := range rec.all() {
		if i < len(c.ops) && c.ops[i].Grants && result.grants() {
			return true
		}
	}
	return false
}

// deliverResults finishes or requeues each operation. err is why replicas haven't confirmed it, or nil. roundTrip is how
// long the last attempt took.
func (c *command) deliverResults(rec record, err error, roundTrip time.Duration) {
	c.keepRecord()
	if rec.seq != c.seq || rec.len() != len(c.ops) {
		mismatch := fmt.Errorf("%w: this client's command record belongs to a different command", errs.ErrUnavailable)
		c.queue.finish(Reply{Err: mismatch, MaybeRan: true}, c.ops...)
		return
	}
	var retry []*pendingOp
	for i, result := range rec.all() {
		switch p := c.ops[i]; {
		case err != nil && p.Grants && result.grants() && (p.isNewHold() || !script.SparesEarlierHolds(err)):
			c.queue.noteUnreplicated(c.seq)
			reply := Reply{Result: result, SentAt: c.sentAt, ServerTime: rec.now, Err: err, MaybeRan: true, Unreplicated: c.seq}
			if p.OnUnreplicated != nil {
				p.OnUnreplicated(reply)
			}
			c.queue.finish(reply, p)
		case result.Word != late && result.Word != full:
			if p.RetriedWithin > 0 && !result.grants() {
				c.queue.retryAt = time.Now().Add(min(p.RetriedWithin, c.queue.client.recordTTL) + idleGrace)
			}
			c.queue.finish(Reply{Result: result, SentAt: c.sentAt, ServerTime: rec.now}, p)
		case c.maybeRan && passed(c.sentAt, c.queue.client.recordTTL): // an earlier attempt's record may have expired
			c.queue.finish(Reply{Err: script.ErrNoReply, MaybeRan: true}, p)
		case result.Word == full:
			c.queue.finish(Reply{Err: errMemoryFull}, p)
		case p.OnCancel != Deliver && !p.Deadline.IsZero() && time.Until(c.queue.deadline(p)) <= roundTrip:
			c.queue.finish(Reply{Err: script.ErrNoReply}, p)
		default: // the estimate of the server's time was wrong, or the caller is still waiting
			retry = append(retry, p)
		}
	}
	c.queue.requeue(retry)
}

// fail finishes all operations with err.
func (c *command) fail(err error) {
	c.keepRecord()
	c.queue.finish(Reply{Err: err, MaybeRan: c.maybeRan}, c.ops...)
}

// keepRecord postpones the deletion of the record until the operations' deadlines have passed, or for the whole
// recordTTL if an attempt got no reply.
func (c *command) keepRecord() {
	keep := idleGrace + c.queue.client.cfg.Timeout
	if c.maybeRan {
		keep = max(keep, c.queue.client.recordTTL)
	}
	c.queue.seq, c.queue.retryAt = c.seq, time.Time{}
	c.queue.keepUntil = task.Later(c.queue.keepUntil, time.Now().Add(keep))
}

// wanted reports whether any operation still needs the command's outcome.
func (c *command) wanted() bool {
	c.queue.client.mu.Lock()
	defer c.queue.client.mu.Unlock()
	return slices.ContainsFunc(c.ops, func(p *pendingOp) bool { return !p.canceled || p.OnCancel != Drop })
}

// passed reports whether d has passed since t on the monotonic or the wall clock. The monotonic clock stops while
// the machine is suspended.
func passed(t time.Time, d time.Duration) bool {
	now := time.Now()
	return now.Sub(t) >= d || now.Round(0).Sub(t.Round(0)) >= d
}
