package lock

import (
	"context"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/sched"
	"github.com/holdfast-go/holdfast/internal/script"
)

// replyCode is the first element of a script's reply: {code, server time, …}. The time is 0 if the script
// didn't read the clock.
type replyCode int64

const (
	codeNotHeld        replyCode = 0 // this client doesn't hold the lock; nothing was written
	codeOK             replyCode = 1 // acquire, update, transfer: {…, TTL, token}; release: {…, subscribers}
	codeBusy           replyCode = 2 // another client holds it: {…, TTL, holder ID}
	codeDeadlinePassed replyCode = 3 // the command arrived after its deadline
	codeSuperseded     replyCode = 4 // a later command of this client has run already
	codeWrongLayout    replyCode = 5 // the key is a hash, but not of this kind of lock
	codeBadToken       replyCode = 6 // the token key holds no token that can grow
	codeString         replyCode = 7 // another library holds it; parseList replaces this code
)

// result is a parsed reply.
type result struct {
	code        replyCode
	serverTime  serverMillis
	ttl         time.Duration // of the key; -1 if it has no expiry. If busy, the latest time to retry
	heldFor     time.Duration // if busy, the holder's remaining lease; differs from ttl for a reader behind a writer
	subscribers int           // that a release notified; negative if PUBLISH was denied
	token       int64
	holderID    string // of a busy lock, if the script knows it
	isString    bool   // another library holds the lock, and won't announce its release

	// The fifth element is one of these, unless the reply is a fair lock's.
	writerWaits bool         // after a read-write lock's grant or update, or a reader's busy reply
	clients     sched.Status // after a busy reply or a release
	// The fifth and sixth elements of a fair lock's reply.
	head    string   // the first ticket, if the lock is free
	missing []string // the refreshed tickets that aren't in the queue
}

// parseReply parses the reply to c. On their fast paths the scripts return one number instead of a list, which
// saves Redis a tenth of their cost: an acquire returns the server time, a release the number of subscribers.
func (c *command) parseReply(reply script.Reply) result {
	number, isNumber := reply.Val.(int64)
	switch {
	case c.kind == cmdLeave:
		status, _ := reply.Val.(string)
		return result{code: codeOK, clients: sched.ParseStatus(status)}
	case !isNumber:
		return parseList(reply, c.kind)
	case c.kind == cmdAcquire:
		now := serverMillis(number)
		return result{code: codeOK, serverTime: now, ttl: min(serverMillis(c.args.Deadline).sub(now), c.args.Lease.Truncate(time.Millisecond))}
	}
	return result{code: codeOK, subscribers: int(number)}
}

// parseList parses a reply that is a list. Missing elements are zero.
func parseList(reply script.Reply, kind commandKind) result {
	list, _ := reply.Val.([]any)
	numberAt := func(i int) (n int64) {
		if i < len(list) {
			n, _ = list[i].(int64)
		}
		return n
	}
	res := result{code: replyCode(numberAt(0)), serverTime: serverMillis(numberAt(1)), token: numberAt(3)}
	if kind == cmdRelease || kind == cmdDequeue {
		res.subscribers = int(numberAt(2))
	} else {
		res.ttl = max(time.Duration(numberAt(2))*time.Millisecond, -1)
	}
	if len(list) > 3 {
		res.holderID, _ = list[3].(string)
	}
	res.writerWaits, res.heldFor = numberAt(4) == 1, res.ttl
	if res.code == codeBusy && res.writerWaits && numberAt(3) != 0 { // otherwise the writer is about to take the free lock
		res.heldFor, res.token = time.Duration(max(numberAt(3), -1))*time.Millisecond, 0
	}
	if len(list) == 5 {
		status, _ := list[4].(string)
		res.clients = sched.ParseStatus(status)
	}
	if len(list) > 5 && res.writerWaits {
		res.holderID, _ = list[5].(string)
	} else if len(list) > 5 {
		res.head, _ = list[4].(string)
		missing, _ := list[5].([]any)
		for _, id := range missing {
			text, _ := id.(string)
			res.missing = append(res.missing, text)
		}
	}
	res.isString = res.code == codeString
	if res.isString && kind == cmdAcquire {
		res.code = codeBusy
	} else if res.isString {
		res.code = codeNotHeld
	}
	if res.holderID != "" && !isHolderID(res.holderID) {
		res.code = codeWrongLayout
	}
	return res
}

// parseDirect parses the reply to a command that bypasses the sender.
func parseDirect(reply script.Reply) result { return parseList(reply, cmdUpdate) }

// isHolderID reports whether a lock can have written a hash field. Every holder ID names a client and an owner.
func isHolderID(field string) bool { return strings.Contains(field, ":") }

// isOK reports whether a script's reply means success.
func isOK(val any) bool {
	_, isNumber := val.(int64)
	return isNumber || parseDirect(script.Reply{Val: val}).code == codeOK
}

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
		level, cause := e.active.retry.onNoReply(now, reply), reply.Err
		e.afterUnlockLocked(func() {
			e.svc.Log.Log(context.Background(), level, "holdfast: no reply, retrying", "name", e.name, "cause", cause)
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
	}
}
