package wait

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/sched"
)

// Order is how a queue treats a request that doesn't fit.
type Order int

const (
	// FirstFit skips it, so a large request doesn't block small ones.
	FirstFit Order = iota
	// Strict stops at it, so small requests don't starve a large one. The script must refuse an attempt that
	// follows a refused one. Unless the permits are left to others, Outcome.TTL is taken as the earliest time of a grant,
	// so the first waiter fails at once if its Wait is shorter.
	Strict
)

// Class identifies requests that are interchangeable.
type Class struct {
	// Wanted is the number of permits.
	Wanted int64
	// Lease and Default stand for the script's other arguments.
	Lease   time.Duration
	Default string
}

// MaxCost is the total Request.Cost at which a run ends. Redis stores that many IDs in half a millisecond.
const MaxCost = 500

// Request is one call that wants permits.
type Request struct {
	Name string
	// Key and Variant select the queue, whose requests must agree in Order and Clients. A request without a Key has
	// a queue of its own.
	Key, Variant string
	Order        Order
	// Clients names the queue of clients. If it is zero, the queue only polls.
	Clients sched.Name
	Class
	// Cost is the work that the request adds to a run, such as its number of IDs. It counts as at least 1.
	Cost int
	// Blocking waits until the context is canceled. Otherwise the limit is Wait, and zero means a single attempt.
	Blocking bool
	Wait     time.Duration
	Sender   Sender
	// NewAttempt returns the attempt for a run of count requests of this class. follows reports that it isn't the
	// first run of a Strict queue's ask. It may be called after this request has ended.
	NewAttempt func(count int, follows bool) Attempt
	// Review, if set, replaces the result of an attempt that didn't fail. It is for replies whose details decide the
	// result. If discard is true, all grants of the attempt are undone. It may be called after this request has ended.
	Review func(reply numbered.Reply) (result Result, discard bool)
	// OnDetail, if set, is called with the Detail of an attempt's reply, if it has one, before any wait ends. It must
	// not block. It may be called after this request has ended.
	OnDetail func(detail string)
}

func (r *Request) isSingleAttempt() bool { return !r.Blocking && r.Wait <= 0 }

// Sender sends the commands of a queue.
type Sender interface {
	// Submit is numbered.Client.Submit. It sets the batch's Target.
	Submit(numbered.Batch) bool
	// LastError is numbered.Client.LastError.
	LastError() error
	// Postpone is script.Runner.Postpone for the command timeout.
	Postpone(deadline time.Time) time.Time
	// RoundTrip returns how long recent commands took.
	RoundTrip() time.Duration
}

// Attempt is the operation for one run. Its functions must not block on Redis.
type Attempt struct {
	Operation numbered.Operation
	// IDs identify the permits, if they have IDs. Each request has the same number of them, in order.
	IDs []string
	// Decode interprets the reply, and calls done once. It may do so later, after it has undone a failed attempt.
	Decode func(reply numbered.Reply, done func(Result))
	// Undo gives back the grants with the indexes from to to-1.
	Undo func(from, to int)
}

// Result is the result of an Attempt.
type Result struct {
	// Granted is how many requests were granted. The other fields explain why the next one was not.
	Granted int
	// Retry means that Redis hasn't decided, and can be asked again at once.
	Retry bool
	// Err ends the waits of the run's requests, unless it is ErrUnavailable and they have time left.
	Err error
	// Busy applies if Retry and Err don't.
	Busy Outcome
	// Enough is the wait that errors report, if Busy.TTL may be too short.
	Enough time.Duration
}

// Grant is what a request was granted.
type Grant struct {
	IDs []string
	// SentAt is when the command was sent. It is after the request joined its queue.
	SentAt time.Time
}
