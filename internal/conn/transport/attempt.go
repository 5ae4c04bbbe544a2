package transport

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Once implements script.Transport.
func (t *Transport) Once(ctx context.Context, c script.Call) script.Reply {
	if c.Timeout > 0 {
		return t.onceWithShortTimeout(ctx, &c)
	}
	return t.once(ctx, &c)
}

// onceWithShortTimeout is Once for a call that has its own timeout. A late attempt goes on in the background, so that it
// keeps its connection.
func (t *Transport) onceWithShortTimeout(ctx context.Context, call *script.Call) script.Reply {
	c := *call // capturing call would move Once's argument to the heap, even without a timeout
	sentAt := time.Now()
	bound, cancel := context.WithTimeout(ctx, c.Timeout) // it interrupts dialing, but not reading
	defer cancel()
	if reply, finished := task.RunDetachable(t.cfg.Tasks, bound.Done(), func() script.Reply { return t.once(bound, &c) }, nil); finished {
		return reply
	}
	return t.reply(ctx, &c, sentAt, outcome{err: &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}})
}

func (t *Transport) once(ctx context.Context, c *script.Call) script.Reply {
	sentAt := time.Now()
	text, err := t.textOf(ctx, c)
	if err != nil {
		return script.Reply{SentAt: sentAt, Err: WrapError(err), MayBeKeySpecific: mayBeKeySpecific(err)}
	}
	if err := t.checkClusterHooks(ctx, c); err != nil {
		return script.Reply{SentAt: sentAt, Err: err, IsRejected: IsChangedKey(err)}
	}
	got := t.runOnPrimary(ctx, c, text, byHash)
	t.retryAfterNoScript(ctx, c, text, &got)
	took := time.Since(sentAt)
	if t.admit(ctx, c, &got) && !c.Inline { // an inline caller retries
		got = t.runWithWait(ctx, c, text)
	}
	t.inline.lastWasFast.Store(got.err == nil && took < fastReply)
	if got.err == nil && !got.replication().hasTimedOut() {
		t.timing.RecordRoundTrip(took)
	}
	return t.reply(ctx, c, sentAt, got)
}

// retryAfterNoScript sends a command in its further forms for as long as got is NOSCRIPT, and updates got. It takes a pointer to keep
// its caller's frame small; see doc.go.
func (t *Transport) retryAfterNoScript(ctx context.Context, c *script.Call, text script.Text, got *outcome) {
	for next := bySharedSource; next <= bySource && isNoScript(got.err); next++ {
		*got = t.runOnPrimary(ctx, c, text, next).after(*got)
	}
}

// runWithWait repeats a grant that was sent before its server's replicas were counted. WAIT alone would not do, because it may
// get another connection. That connection may lead to a new primary, which lacks the script.
func (t *Transport) runWithWait(ctx context.Context, c *script.Call, text script.Text) outcome {
	got := t.runOnPrimary(ctx, c, text, byHash)
	t.retryAfterNoScript(ctx, c, text, &got)
	t.admit(ctx, c, &got) // if the need has risen again, the reply says so
	got.hasUnseenRun = true
	return got
}

// runOnPrimary runs one command of a call, and fails if the server has only ever been a replica.
func (t *Transport) runOnPrimary(ctx context.Context, c *script.Call, text script.Text, f form) outcome {
	if c.IsReadOnly && (t.knownRole() != roleHidden || t.readsFromReplicas()) {
		return t.runAsRead(ctx, c, text, f)
	}
	if t.knownRole() == roleReplica {
		if err := t.refuseReplica(ctx); err != nil {
			return outcome{err: err}
		}
	}
	got := t.send(ctx, c, text, f)
	// Another call may have found a replica while this one was in flight.
	if known := t.knownRole(); got.err == nil && (known == roleUnknown || known == roleReplica) {
		got.err = t.refuseReplica(ctx) // the script ran, possibly on a primary, so after an error the caller must undo it
	}
	return got
}

// runAsRead sends a read-only script through Transport.read.
func (t *Transport) runAsRead(ctx context.Context, c *script.Call, text script.Text, f form) outcome {
	ctx, cancel := t.sendContext(ctx)
	defer cancel()
	cmd := t.commandOf(ctx, c, text, f)
	return result(cmd, t.read(ctx, c.Keys[0], cmd))
}

// reply builds the Reply of one attempt and updates the server's health.
func (t *Transport) reply(ctx context.Context, c *script.Call, sentAt time.Time, got outcome) script.Reply {
	if got.err == nil {
		t.lastAnswered.Store(int64(sentAt.Sub(t.createdAt)))
		t.recovered()
		reply := script.Reply{SentAt: sentAt, Val: got.val, Resent: got.hasUnseenRun, LeftAt: got.leftAt()}
		if got.objection != nil {
			t.object(&reply, got.sent.server, got.objection)
		}
		return reply
	}
	if IsChangedKey(got.err) {
		return script.Reply{SentAt: sentAt, Err: got.err, IsRejected: true, MayBeKeySpecific: true, LeftAt: got.leftAt()}
	}
	err := t.diagnose(ctx, got.err)
	if t.isDemoted(err) || t.suggestsDeadConns(c, sentAt, got) {
		t.serverOf(c.Keys[0]).discardIdleConns(sentAt)
	}
	class, ran := classify(err), got.val != nil
	if class != rejected {
		t.failed(err)
	}
	if t.cluster != nil && (class != rejected || isTLSFailure(err)) {
		// Otherwise go-redis would keep using a dead node for up to a minute. The reload runs in the background.
		t.cluster.ReloadState(ctx)
	}
	reply := script.Reply{
		SentAt:           sentAt,
		Err:              explain(c, err),
		MaybeRan:         got.hasUnseenRun || class == maybeRan || (ran && class != rejected),
		PartiallyRan:     partiallyRan(err) || (ran && class == rejected),
		IsRejected:       class == rejected,
		MayBeKeySpecific: mayBeKeySpecific(err),
		LeftAt:           got.leftAt(),
	}
	// A batch records its error at its server when it ends. This attempt failed before it was in a batch.
	if got.leftAt().IsZero() {
		t.serverOf(c.Keys[0]).recordError(err)
	}
	if r := got.replication(); ran && class == rejected && r != nil && r.err != nil && !isMisconfigured(err) { // WAIT was rejected
		reply.Val, reply.Unconfirmed = got.val, true
		if t.cfg.Replicas.Mode == KnownReplicas {
			reply.Err = fmt.Errorf("%w; the server has replicas, so allow this user WAIT, or pass WithoutReplicas", reply.Err)
		}
	}
	return reply
}
