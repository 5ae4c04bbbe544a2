package lock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// MaxToken is the largest fencing token. Numbers in a Lua script are exact below 2^53.
const MaxToken = 1<<52 - 1

// DirectCall builds a command that bypasses the sender. deadline is the server time, in milliseconds, after
// which the command must do nothing.
type DirectCall func(key string, deadline int64) script.Call

// ForceUnlock reads the current holder IDs and then removes exactly those, so that a delayed duplicate can't
// remove a holder with another ID. Some handoffs keep the holder ID; see handoff.go.
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) {
	const op = "force unlock"
	holders, _, err := l.holders(ctx, op)
	canceled := func(maybeRan bool) error {
		return errs.Failed(op, l.Name(), l.svc.Runner.CanceledReleaseError(ctx, l.svc.Runner.Server(l.obj.RedisKey()).Err()), maybeRan)
	}
	switch {
	case ctx != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return false, canceled(false)
	case err != nil, len(holders) == 0:
		return false, err
	}
	send := func() script.Reply {
		return l.sendDirect(context.WithoutCancel(ctx), func(key string, deadline int64) script.Call {
			return l.kind.ForceRelease(Args{Key: key, Channel: l.kind.Channel(key), Holders: holders, Deadline: deadline})
		})
	}
	// Local holders must learn of the outcome even if the caller is canceled. A caller that still waits applies
	// it itself, because that may cancel its own context.
	reply, finished := task.RunDetachable(l.svc.Tasks, ctx.Done(), send, func(reply script.Reply) { l.applyForce(holders, reply) })
	switch {
	case !finished:
		return false, canceled(true)
	case reply.Err != nil:
		return false, errs.Failed(op, l.Name(), reply.Err, reply.MaybeRan)
	case parseDirect(reply).code == codeWrongLayout:
		return false, l.obj.WrongTypeError(ctx, nil)
	}
	return l.applyForce(holders, reply), nil
}

// applyForce ends the local holds that a forced release has removed, and reports whether it removed any holder.
func (l *Lock) applyForce(holders []string, reply script.Reply) bool {
	if reply.Err != nil {
		return false
	}
	code := parseDirect(reply).code
	byDuplicate := code == codeNotHeld && reply.Resent
	if code != codeOK && !byDuplicate {
		return false
	}
	l.MarkLost(holders, "was forced open")
	// Only the first client in the queue listens on the channel, and it may be dead. Check that the queue moves on.
	if key := l.obj.RedisKey(); l.kind.Channel(key) != "" {
		followUp(l.svc, sched.Name{Key: key, Channel: l.kind.Channel(key)}, sched.Unoffered)
	}
	return true
}

// holders returns the holder IDs in Redis, or reports that another library holds the lock.
func (l *Lock) holders(ctx context.Context, op string) (holders []string, isString bool, err error) {
	reply, err := l.obj.ReadScript(ctx, op, time.Now().Add(l.svc.CommandTimeout), l.kind.Holders(l.obj.RedisKey()).ReadOnly())
	if err != nil {
		return nil, false, err
	}
	if parseDirect(reply).code == codeWrongLayout {
		return nil, false, l.obj.WrongTypeError(ctx, nil)
	}
	list, _ := reply.Val.([]any)
	for _, element := range list {
		field, isText := element.(string)
		if !isText { // the code or the server time
			continue
		}
		if !isHolderID(field) {
			return nil, false, l.obj.WrongTypeError(ctx, nil)
		}
		holders = append(holders, field)
	}
	return holders, parseDirect(reply).isString, nil
}

// MarkLost ends this client's holds if its holder ID is among holders, which are gone from Redis. how follows
// the lock's name in the cause.
func (l *Lock) MarkLost(holders []string, how string) {
	e := l.lockEntry()
	defer e.unlockAndUnref()
	isOurs := func(holder string) bool { return strings.HasPrefix(holder, e.claim.holderID) } // a writer's has a suffix
	switch {
	case !slices.ContainsFunc(holders, isOurs):
	case e.grants.len() > 0:
		e.loseClaimLocked(time.Now(), fmt.Errorf("%w: %s %s", errs.ErrLost, errs.Quote(l.Name()), how))
	default: // a handoff may have run earlier, and its reply must grant nothing
		e.claim.stopPassing()
	}
	e.attemptAllLocked()
	e.wakeSenderLocked()
}

// Mutate sends a command about the lock's keys, and reports whether it changed something.
func (l *Lock) Mutate(ctx context.Context, op string, build DirectCall) (bool, error) {
	if err := l.obj.ValidateOpen(ctx, op); err != nil {
		return false, err
	}
	reply := l.sendDirect(ctx, build)
	res := parseDirect(reply)
	switch {
	case reply.Err != nil:
		return false, errs.Failed(op, l.Name(), reply.Err, reply.MaybeRan)
	case res.code == codeBadToken:
		return false, l.BadTokenError()
	case res.code == codeBusy:
		return false, fmt.Errorf("holdfast: %s %s: it is held: %w", op, errs.Quote(l.Name()), &errs.NotAcquiredError{Name: l.Name(), Remaining: res.ttl})
	}
	return res.code == codeOK, nil
}

// sendDirect sends a command and retries it for the command timeout. All its duplicates share one deadline,
// so none runs after the call has timed out.
func (l *Lock) sendDirect(ctx context.Context, build DirectCall) script.Reply {
	runner := l.svc.Runner
	key := l.obj.RedisKey()
	deadline := time.Now().Add(l.svc.CommandTimeout)
	for {
		sentAt := time.Now()
		serverDeadline, _ := runner.Clocks.At(key, deadline)
		reply := runner.Do(ctx, deadline, build(key, serverDeadline))
		res := parseDirect(reply)
		if reply.Err != nil || res.code != codeDeadlinePassed {
			return reply
		}
		runner.Clocks.Observe(key, int64(res.serverTime), sentAt, time.Now())
		if !time.Now().Before(deadline) {
			return script.Reply{Err: fmt.Errorf("%w within %v", errs.ErrUnavailable, l.svc.CommandTimeout), MaybeRan: reply.Resent}
		}
	}
}
