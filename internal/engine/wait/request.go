package wait

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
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
	// Lease is that of the permits, if they have one.
	Lease time.Duration
	// Args is a text of the script's other arguments, such as a default limit or the costs of a quota.
	Args string
}

// MaxCost is the total Request.Cost at which an attempt ends. Redis stores that many IDs in half a millisecond.
const MaxCost = 500

// Request is one call that wants permits.
type Request struct {
	// What and Name describe the call in errors.
	What, Name string
	// Site is the user's line, for warnings.
	Site hold.CallSite
	// Key and Variant select the queue, whose requests must agree in Order and Clients. A request without a Key has
	// a queue of its own.
	Key, Variant string
	Order        Order
	// Clients names the queue of clients. If it is zero, the queue only polls.
	Clients sched.Name
	Class
	// Cost is the work that the request adds to an attempt, such as its number of IDs. It counts as at least 1.
	Cost int
	// Blocking waits until the context is canceled. Otherwise the limit is Wait, and zero means a single attempt.
	Blocking bool
	Wait     time.Duration
	// IsCharge is for a Strict, Blocking request whose undo may not refund it. Its deadline ends it as a Wait would: with a
	// *NotAcquiredError, and at once if the first waiter isn't due before it. ErrNotReplicated ends it too.
	IsCharge bool
	Sender   Sender
	Acquirer Acquirer
}

func (r *Request) isSingleAttempt() bool { return !r.Blocking && r.Wait <= 0 }

// Sender sends the commands of a queue.
type Sender interface {
	// Submit is numbered.Client.Submit.
	Submit(numbered.Batch) bool
	// WorkChanged is numbered.Client.WorkChanged.
	WorkChanged()
	// IsHeldBack is numbered.Client.IsHeldBack.
	IsHeldBack() bool
	// Undo delivers an operation in the background, and calls then when that has succeeded or failed. It passes the reply
	// to the operation's OnLateResult, if it has one.
	Undo(what string, op numbered.Operation, then func())
	// LastError is numbered.Client.LastError.
	LastError() error
	// ServerError is script.Server.Err.
	ServerError() error
	// GrantDeadline is script.Runner.GrantDeadline for the command timeout.
	GrantDeadline(deadline time.Time) time.Time
	// RoundTrip returns how long recent commands took.
	RoundTrip() time.Duration
}
