package wait

import (
	"encoding/hex"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// Acquirer is what a primitive supplies for its requests. The Acquirer of one request serves all of its Class, also after
// that request has ended. Its methods must not block.
type Acquirer interface {
	// Acquire returns the operation of an attempt, and may set its IDs.
	Acquire(a *Attempt) numbered.Operation
	// Decode interprets a reply that is no error.
	Decode(a *Attempt, reply numbered.Reply) Result
	// Undo returns the operation that gives back the grants with the indexes from to to-1.
	Undo(a *Attempt, from, to int) numbered.Operation
}

// ID is the bytes that identify a grant in Redis.
type ID string

// String returns the ID as users see it, in hex digits.
func (i ID) String() string { return hex.EncodeToString([]byte(i)) }

// Attempt is one operation of an ask. It is for consecutive requests of one class.
type Attempt struct {
	Class
	Count int
	// Follows reports that it isn't the first attempt in the ask of a Strict queue.
	Follows bool
	// IDs identify the grants, if they have IDs. Each request has the same number of them, in order. An undo that names
	// IDs does nothing if they don't exist, so it is also sent if the outcome of the attempt is unknown.
	IDs []ID
	// Detail is that of the reply, once there is one.
	Detail string

	waiters      []*waiter // those it was built for; its grants may go to others
	sentAt       time.Time
	serverTime   int64
	result       Result
	unreplicated uint64 // see numbered.Reply
}

// Site returns the user's line of the first request.
func (a *Attempt) Site() hold.CallSite { return a.waiters[0].Site }

// Result is the result of an Attempt.
type Result struct {
	// Granted is how many requests were granted. The other fields explain why the next one was not.
	Granted int
	// Unusable, instead, is how many may have been granted and must be undone.
	Unusable int
	// Retry means that Redis hasn't decided, and can be asked again at once.
	Retry bool
	// Err ends the waits of the attempt's requests, unless it is ErrUnavailable and they have time left.
	Err error
	// Busy applies if Retry and Err don't.
	Busy Outcome
	// Enough is the wait that errors report, if Busy.TTL may be too short.
	Enough time.Duration
}

// Grant is what a request was granted.
type Grant struct {
	IDs []ID
	// Detail is that of the attempt, and Index says which of its grants this is.
	Detail string
	Index  int
	// SentAt is when the command was sent. It is after the request joined its queue.
	SentAt time.Time
	// ServerTime is that of the reply. See numbered.Reply.
	ServerTime int64
}

// ForeignKeyError carries a reply that says that the key holds something else. Each caller builds its own error from
// it, because describing the key takes another command.
type ForeignKeyError struct{ Reply numbered.Reply }

func (*ForeignKeyError) Error() string { return "the key holds another kind of value" }

// decode returns the result of the attempt.
func (a *Attempt) decode(reply numbered.Reply) Result {
	w := a.waiters[0]
	unusable := 0
	a.Detail = reply.Detail
	a.unreplicated = reply.Unreplicated
	a.serverTime = reply.ServerTime
	switch {
	case reply.Retry:
		return Result{Retry: true}
	case reply.Unreplicated > 0:
		reply.MaybeRan = false
		unusable = reply.Granted(a.Count)
	case reply.MaybeRan && a.IDs != nil:
		reply.MaybeRan = false
		unusable = a.Count
	case reply.MaybeRan:
		w.queue.loop.Log.Error("holdfast: outcome of a canceled acquire is unknown; permits may have leaked",
			"request", w.What, "name", w.Name, "cause", reply.Err)
	}
	var err error
	switch {
	case script.IsWrongType(reply.Err), reply.Word == numbered.OtherType, reply.Word == numbered.OtherValue:
		err = &ForeignKeyError{reply}
	case reply.MaybeRan && script.Temporary(reply.Err):
		// This must not match ErrUnavailable: the queue would retry, and might acquire twice.
		err = fmt.Errorf("%w: %s %s: %v", errs.ErrUncertain, w.What, errs.Quote(w.Name), reply.Err) //nolint:errorlint // see above
	case reply.Err != nil:
		err = errs.Failed(w.What, w.Name, reply.Err, reply.MaybeRan)
	default:
		return w.Acquirer.Decode(a, reply)
	}
	return Result{Err: err, Unusable: unusable}
}

// undo gives back the grants with the indexes from to to-1 in the background, and then calls then.
func (a *Attempt) undo(from, to int, then func()) {
	w := a.waiters[0]
	op := w.Acquirer.Undo(a, from, to)
	if a.IDs == nil { // after a failover that lost the grant, the undo would create permits
		op.Undoes = a.unreplicated
	}
	w.Sender.Undo(w.What, op, then)
}
