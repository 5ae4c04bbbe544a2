package lock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// entry is this client's state for one lock. At most one of its commands is in flight.
type entry struct {
	table *table
	svc   *core.Services
	id    entryKey
	name  string       // as the user wrote it
	refs  atomic.Int32 // keep it in the table; the methods of Hold take none

	mu sync.Mutex

	abandoned bool // Close left the holds to expire; send no more releases
	sending   bool // a goroutine, or a caller, is the sender
	served    bool // Redis has granted an acquire, or replied that the lock is busy

	unwatched int32 // grants whose leakCheck has yet to start

	// Desired state, together with active.waiters.
	grants   grantSet     // live holds
	leases   leaseSet     // of the grants
	lapsed   *lapsedSet   // expired holds within their safety margin; nil if there are none
	limits   *limitHeap   // of the grants that have a maximum hold time; nil if there are none
	pending  []*pendingOp // shared with the command in flight, so never modified in place
	transfer *transfer    // set during Detach, or while a Resume is undone; its command is sent first

	// Known state of Redis.
	claim   claim
	orphans []script.Call // releases for handles that no caller received

	active  *activity   // nil while the lock is merely held
	timer   *entryTimer // nil unless it is set
	effects effects
}

// activity exists only while there are waiters or commands. An idle hold doesn't pay for it.
type activity struct {
	entry         *entry
	wake          chan struct{} // one slot; wakes the sender
	runSender     func()        // calls that of the entry, with firstCommand
	firstCommand  *command
	onlyWaiter    *waiter // nil if there was none, or more than one; see spares
	waiters       waiterSet
	attempts      uint64        // number of acquires sent
	awaitsReply   bool          // a command is in flight
	updateAt      time.Time     // no update is sent before then
	justUpdated   bool          // the last command was an update, so an attempt may go before the next one
	turn          throttle.Turn // of the attempt that is due or in flight, if that is new work
	wantsTurn     bool          // the latest decision was such an attempt
	retry         retryState
	contention    contention
	holdTime      sched.HoldTime // of exclusive holds
	fair          *fairQueue     // nil until the fair line has a ticket
	tickets       ticketCleanup
	closedCheckAt time.Time // of the last checkClosed
}

// effects are what must not run under the mutex. unlock runs them.
type effects struct {
	cancels   []cancellation
	callbacks []func() // everything else
}

// cancellation ends the context of a hold.
type cancellation struct {
	cancel context.CancelCauseFunc
	cause  error
}

func (e *entry) lock() { e.mu.Lock() }

// unlock releases the mutex and then runs the deferred effects. Contexts end first.
func (e *entry) unlock() {
	if invariantChecks.Load() {
		e.mustBeConsistentLocked()
	}
	due := e.effects
	e.effects = effects{}
	e.mu.Unlock()
	for _, c := range due.cancels {
		c.cancel(c.cause)
	}
	for _, callback := range due.callbacks {
		callback()
	}
}

// afterUnlockLocked defers f until the mutex is released.
func (e *entry) afterUnlockLocked(f func()) { e.effects.callbacks = append(e.effects.callbacks, f) }

// isHeldLocked reports whether a grant is live, or expired but within its safety margin.
func (e *entry) isHeldLocked() bool { return e.grants.len() > 0 || e.lapsed != nil }

func (e *entry) isHeld() bool {
	e.lock()
	defer e.unlock()
	return e.isHeldLocked()
}

// holdsLocked returns the number of live and lapsed grants.
func (e *entry) holdsLocked() counts { return e.grants.live.plus(e.lapsed.counts()) }

// isClosing reports whether Close has begun, or Shutdown has reached its last step. No acquire or handoff grants a hold from then on.
func (e *entry) isClosing() bool { return task.IsClosed(e.svc.Drain.Closed) }

// String describes the entry in one line, for tests and failed invariants. The caller holds the mutex.
func (e *entry) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "claim=%v", &e.claim)
	writeList(&b, "grants", e.grants.list())
	writeList(&b, "lapsed", e.lapsed.grants())
	if e.active != nil {
		writeList(&b, "waiters", e.active.waiters.list())
	}
	writeList(&b, "pending", e.pending)
	if e.active != nil {
		writeList(&b, "dequeue", slices.Concat(e.active.tickets.toDequeue, e.active.tickets.withAcquire))
	}
	if e.transfer != nil {
		fmt.Fprintf(&b, " transfer=%v", e.transfer)
	}
	if e.abandoned {
		b.WriteString(" abandoned")
	}
	return b.String()
}

func writeList[T fmt.Stringer](b *strings.Builder, label string, list []T) {
	if len(list) > 0 {
		fmt.Fprintf(b, " %s=%v", label, list)
	}
}
