package lock

import (
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// replyCode is the first element of a script's reply: {code, server time, …}. The time is 0 if the script
// didn't read the clock.
type replyCode int64

const (
	codeNotHeld        replyCode = 0 // this client doesn't hold the lock; nothing was written
	codeOK             replyCode = 1
	codeBusy           replyCode = 2 // another client holds it
	codeDeadlinePassed replyCode = 3 // the command arrived after its deadline
	codeSuperseded     replyCode = 4 // a later command of this client has run already
	codeWrongLayout    replyCode = 5 // the key is a hash, but not of this kind of lock
	codeBadToken       replyCode = 6 // the token key holds no token that can grow
	codeString         replyCode = 7 // another library holds it; parseHeader replaces this code
)

// result is a parsed reply.
type result struct {
	code        replyCode
	serverTime  serverMillis
	ttl         time.Duration // of the key; -1 if it has no expiry. If busy, the latest time to retry
	heldFor     time.Duration // if busy, the holder's remaining lease; differs from ttl for a reader behind a writer
	subscribers int           // that a release notified; negative if PUBLISH was denied
	token       int64
	holderID    string       // of a busy lock, if the script knows it
	isString    bool         // another library holds the lock, and won't announce its release
	writerWaits bool         // after a read-write lock's grant or update, or a reader's busy reply
	clients     sched.Status // after a busy reply or a release

	readerTicket readerTicket // after a reader's busy reply

	// Of a fair lock.
	head    string      // the first ticket, if the lock is free
	missing []string    // the refreshed tickets that aren't in the queue
	place   sched.Place // of the attempt's ticket, after a busy reply
}

// elements is a reply that is a list. An element that is missing, or has another type, reads as zero.
type elements []any

func elementsOf(reply script.Reply) elements {
	list, _ := reply.Val.([]any)
	return list
}

func elementAt[T int64 | string | []any](list elements, i int) (value T) {
	if i < len(list) {
		value, _ = list[i].(T)
	}
	return value
}

func (list elements) number(i int) int64    { return elementAt[int64](list, i) }
func (list elements) text(i int) string     { return elementAt[string](list, i) }
func (list elements) nested(i int) elements { return elementAt[[]any](list, i) }

// ttl reads milliseconds. It returns -1 for a key without an expiry.
func (list elements) ttl(i int) time.Duration {
	return max(time.Duration(list.number(i))*time.Millisecond, -1)
}

// parseReply parses the reply to c. On their fast paths the scripts return one number instead of a list, which
// saves Redis a tenth of their cost: an acquire returns the server time, a release the number of subscribers.
func (c *command) parseReply(reply script.Reply) result {
	number, isNumber := reply.Val.(int64)
	switch {
	case c.kind == cmdLeave:
		status, _ := reply.Val.(string)
		return result{code: codeOK, clients: sched.ParseStatus(status)}
	case isNumber && c.kind == cmdAcquire:
		now := serverMillis(number)
		return result{code: codeOK, serverTime: now, ttl: min(serverMillis(c.args.Deadline).sub(now), c.args.Lease.Truncate(time.Millisecond))}
	case isNumber:
		return result{code: codeOK, subscribers: int(number)}
	case c.kind == cmdAcquire:
		return parseAcquire(elementsOf(reply), c.line.id)
	case c.kind == cmdRelease, c.kind == cmdDequeue:
		return parseRelease(elementsOf(reply))
	}
	return parseGrant(elementsOf(reply))
}

// parseHeader parses what every list begins with: {code, server time}.
func parseHeader(list elements) result {
	res := result{code: replyCode(list.number(0)), serverTime: serverMillis(list.number(1))}
	if res.code == codeString {
		res.code = codeNotHeld
		res.isString = true
	}
	return res
}

// parseAcquire chooses the parser for the reply to an attempt of a line.
func parseAcquire(list elements, line lineID) (res result) {
	switch header := parseHeader(list); {
	case line == lineFair:
		res = parseFairAttempt(list)
	case header.code == codeBusy && list.number(4) == 1: // other busy replies have a text there, or nothing
		res = parseBehindWriter(list)
	case header.code == codeBusy, header.isString:
		res = parseBusy(list)
	default:
		res = parseGrant(list)
	}
	if res.holderID != "" && !isHolderID(res.holderID) {
		res.code = codeWrongLayout
	}
	return res
}

// parseGrant parses the reply to a command that sets a lease, unless it is busy:
// {…, TTL, fencing token, 1 if a writer waits}.
func parseGrant(list elements) result {
	res := parseHeader(list)
	res.ttl = list.ttl(2)
	res.token = list.number(3)
	res.writerWaits = list.number(4) == 1
	return res
}

// parseBusy parses {…, TTL, holder ID, status of the queue of clients, readers' ticket}.
func parseBusy(list elements) result {
	res := parseHeader(list)
	res.code = codeBusy // also if another library holds the lock
	res.ttl = list.ttl(2)
	res.heldFor = res.ttl
	res.holderID = list.text(3)
	res.clients = sched.ParseStatus(list.text(4))
	res.readerTicket = readerTicket(list.number(5))
	return res
}

// parseBehindWriter parses the refusal of a reader because a writer waits:
// {…, time to retry, TTL, 1, holder ID, readers' ticket}.
func parseBehindWriter(list elements) result {
	res := parseHeader(list)
	res.ttl = list.ttl(2)
	res.heldFor = time.Duration(max(list.number(3), -1)) * time.Millisecond
	if res.heldFor == 0 { // the writer is about to take the free lock
		res.heldFor = res.ttl
	}
	res.writerWaits = true
	res.holderID = list.text(5)
	res.readerTicket = readerTicket(list.number(6))
	return res
}

// parseFairAttempt parses {…, TTL or time to retry, holder ID, first ticket, missing tickets, place}.
func parseFairAttempt(list elements) result {
	res := parseHeader(list)
	res.ttl = list.ttl(2)
	res.heldFor = res.ttl
	res.holderID = list.text(3)
	res.head = list.text(4)
	res.place = sched.Place(list.number(6))
	missing := list.nested(5)
	for i := range missing {
		res.missing = append(res.missing, missing.text(i))
	}
	return res
}

// parseRelease parses the reply to a release or a dequeue: {…, subscribers, unused, status of the queue of clients}.
func parseRelease(list elements) result {
	res := parseHeader(list)
	res.subscribers = int(list.number(2))
	res.clients = sched.ParseStatus(list.text(4))
	return res
}

// parseDirect parses the reply to a command that bypasses the sender: {…, TTL if the lock is busy}.
func parseDirect(reply script.Reply) result {
	list := elementsOf(reply)
	res := parseHeader(list)
	res.ttl = list.ttl(2)
	return res
}

// isHolderID reports whether a lock can have written a hash field. Every holder ID names a client and an owner.
func isHolderID(field string) bool { return strings.Contains(field, ":") }

// isOK reports whether a script's reply means success.
func isOK(val any) bool {
	_, isNumber := val.(int64)
	return isNumber || parseDirect(script.Reply{Val: val}).code == codeOK
}
