package history

import (
	"fmt"
	"time"
)

// Kind is a kind of primitive. Each name has one kind.
type Kind string

// The kinds. Re-entrant, non-reentrant, spin and multi locks share a layout and may contend for one name, so they are
// all Lock. See Op.Flavor.
const (
	Lock      Kind = "lock"
	Fair      Kind = "fair"
	Fenced    Kind = "fenced"
	RW        Kind = "rw"
	Semaphore Kind = "semaphore"
	Expirable Kind = "expirable"
	Latch     Kind = "latch"
	Limiter   Kind = "limiter"
	Register  Kind = "register" // what a fenced lock guards
)

// Call identifies an operation.
type Call string

// Calls.
const (
	Acquire   Call = "acquire"    // a lock or write lock; permits; a limiter's grants
	Release   Call = "release"    // of what Acquire took
	Read      Call = "read"       // a read lock
	ReadEnd   Call = "read end"   // of what Read took
	Extend    Call = "extend"     // a hold or permits
	Set       Call = "set"        // permits, count, rate
	CountDown Call = "count down" //
	Await     Call = "await"      //
	IsLocked  Call = "is locked"  // returns 0 or 1
	HoldCount Call = "hold count" // the owner's count, as far as it knows
	ReadCount Call = "read count" // likewise, of read holds
	Available Call = "available"  // permits, a latch's count
	Write     Call = "write"      // to the register, with the token
)

// NonReentrant is the flavor of locks that cannot be re-entered.
const NonReentrant = "nonreentrant"

// Outcome is how a call ended.
type Outcome string

// Outcomes.
const (
	Done    Outcome = "done"
	Refused Outcome = "refused"
	Lost    Outcome = "lost"
	Unknown Outcome = "unknown"
	// Failed is an error that no fault explains.
	Failed Outcome = "failed"
	// Open is a call whose end was not recorded.
	Open Outcome = ""
)

// Op is one call.
type Op struct {
	Process int   `json:"process"` // from 1 on
	ID      int64 `json:"id"`      // unique in its process
	Worker  int   `json:"worker"`

	Kind   Kind     `json:"kind"`
	Flavor string   `json:"flavor,omitempty"` // plain, spin, multi, …: for display
	Name   string   `json:"name,omitempty"`
	Names  []string `json:"names,omitempty"` // of a multi lock, instead of Name
	Call   Call     `json:"call"`
	Owner  string   `json:"owner,omitempty"`

	N     int64         `json:"n,omitempty"`     // permits, count
	Hold  int64         `json:"hold,omitempty"`  // ID of the acquisition that this call refers to or resumes
	Lease time.Duration `json:"lease,omitempty"` // of what is acquired or extended; of a rate: its interval
	Fixed bool          `json:"fixed,omitempty"` // the lease isn't renewed
	// AtLeast is the minimum hold time, counted from the grant.
	AtLeast time.Duration `json:"atLeast,omitempty"`
	Of      []string      `json:"of,omitempty"`    // IDs of the permits that the call refers to
	Token   int64         `json:"token,omitempty"` // that a Write carries

	// Bound is how long the call may take without faults. Zero means that it waits as long as others hold the name.
	Bound time.Duration `json:"bound,omitempty"`
	// Deadline is that of a lock call's context, or 0 if it has none. A call that is canceled or has a wait limit has only a Bound.
	Deadline int64 `json:"deadline,omitempty"`

	Start int64 `json:"start"`
	Result

	// Seen is the last time at which the acquisition was certainly held, or 0 if there is none. Told is when its
	// holder first knew of its loss, or 0 if no loss is known.
	Seen  int64  `json:"-"`
	Queue int64  `json:"-"` // when it was seen in the queue of a fair lock
	Told  int64  `json:"-"`
	Cause string `json:"-"` // of the loss
}

// String describes the call.
func (op Op) String() string {
	text := fmt.Sprintf("process %d worker %d call %d: %s %s %s", op.Process, op.Worker, op.ID, op.Flavor, op.Kind, op.Call)
	if op.Owner != "" {
		text += " by " + op.Owner
	}
	if op.Granted != 0 {
		text += fmt.Sprintf(" token %d", op.Granted)
	}
	return fmt.Sprintf("%s, from %d to %d: %s", text, op.Start, op.End, op.Outcome)
}

// Result is the end of a call.
type Result struct {
	End     int64    `json:"end,omitempty"`
	Outcome Outcome  `json:"outcome,omitempty"`
	Granted int64    `json:"granted,omitempty"` // fencing token
	IDs     []string `json:"ids,omitempty"`     // of permits that were granted
	Value   int64    `json:"value,omitempty"`   // that was read
	Error   string   `json:"error,omitempty"`

	// Left reports that the caller's context was done, or that the call had a wait limit. The last attempt of a wait
	// has 250 ms for its reply, which is short on a busy machine.
	Left bool `json:"left,omitempty"`
}

// Stall is a Harmless Event in which a process or server got no CPU time. It excuses no late or wrong result, but it
// does excuse a missing reply: in its process, or in all processes if it has none.
const Stall = "stall"

// Event is a fault of servers, links or clients, from Begin to End. End is 0 while it is in progress.
type Event struct {
	ID   int64  `json:"id"`
	What string `json:"what"` // for people

	// Loses reports that keys in Scope may vanish or revert at any time during the event. Such events are: a killed
	// server, until it is back empty; a failover, from the death or isolation of the old master until only the new one
	// serves; deleted keys; and eviction.
	Loses bool  `json:"loses,omitempty"`
	Scope Scope `json:"scope,omitzero"`
	// Restarts reports that the loss is a restart of the only server, which the clients must notice.
	Restarts bool `json:"restarts,omitempty"`

	// Process is the client process that is paused (from before SIGSTOP until after SIGCONT) or, with Killed, dead
	// from the event on. It is nil for faults of servers or links.
	Process *int `json:"process,omitempty"`
	Killed  bool `json:"killed,omitempty"`

	// Harmless marks an informational event, which neither slows calls nor makes them fail.
	Harmless bool `json:"harmless,omitempty"`

	Begin int64 `json:"begin,omitempty"`
	End   int64 `json:"end,omitempty"`
}

// Scope is the names that an event affects: all, those listed, or those in the listed ranges of hash slots.
type Scope struct {
	Names []string `json:"names,omitempty"`
	Slots [][2]int `json:"slots,omitempty"` // first and last
}

// Judge is the process that checks the final state after all others have exited.
const Judge = 0

// Report is the final record of a process that exited normally.
type Report struct {
	Process int            `json:"process"`
	At      int64          `json:"at"`
	Calls   map[string]int `json:"calls"`           // by outcome
	Leaks   string         `json:"leaks,omitempty"` // description of leaked goroutines or connections
	Error   string         `json:"error,omitempty"` // description of an unexpected error
}
