package lock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// handleReplyLocked updates the retry state, and passes the outcome of a command to the handler for its kind.
func (e *entry) handleReplyLocked(now time.Time, c *command, reply script.Reply, res result) {
	e.active.awaitsReply = false
	e.active.turn.Done(reply.Outcome())
	e.active.justUpdated = c.kind == cmdUpdate && reply.Err == nil
	switch {
	case reply.Err == nil:
		e.active.retry.onReply()
		if res.code == codeDeadlinePassed || res.code == codeSuperseded {
			if c.kind == cmdAcquire && reply.Resent { // this is the reply to a hook's retry, and the original may have been granted
				e.onAcquireUnconfirmedLocked(c, reply.SentAt)
			}
			if c.kind == cmdUpdate {
				e.claim.countsSent(e.claim.synced) // Redis hasn't stored those of c
			}
			return // the next command has a better clock estimate and a larger sequence number
		}
	case reply.ShouldRetry():
		level := e.active.retry.onNoReply(now, reply)
		cause := reply.Err
		e.afterUnlockLocked(func() {
			e.svc.Notify.Log.Log(context.Background(), level, "holdfast: no reply, retrying", "name", e.name, "cause", cause)
		})
	}
	switch c.kind {
	case cmdAcquire:
		e.onAcquireReplyLocked(now, c, reply, res)
	case cmdUpdate:
		e.onUpdateReplyLocked(now, c, reply, res)
	case cmdHandoff:
		e.onHandoffReplyLocked(now, c, reply, res)
	case cmdRelease:
		e.onReleaseReplyLocked(now, c, reply, res)
	case cmdTransfer:
		e.onTransferReplyLocked(now, reply, res)
	case cmdDequeue:
		e.onDequeueReplyLocked(c, reply)
	case cmdLeave:
	case cmdCount:
		panic("a command is used after its reply")
	}
}
