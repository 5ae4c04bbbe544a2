package holdfast

import "github.com/holdfast-go/holdfast/internal/hold"

// What an observer is told; see WithObserver.
type (
	// Event is one of Wanted, Acquired, Refused, Released, HoldLost, Renewed and
	// RenewalFailed. About says what it happened to.
	Event = hold.Event
	// Subject is what an event is about. Each event embeds one. Fields: the strings Name;
	// Kind, such as "lock", "fenced" or "limiter"; Owner, the holder as it stands in Redis, or
	// the id of a permit, empty where there is none. Permits int64, 1 for a lock. Context, that
	// of the call, for traces; it may have ended.
	Subject = hold.Subject

	// Wanted says: a call asks for a hold or permits, and may wait. Acquired or Refused
	// follows.
	Wanted = hold.Wanted

	// Acquired says: a hold or permit was granted. Waited time.Duration is
	// the time from the call to the grant.
	Acquired = hold.Acquired
	// Refused says: an acquisition ended without a grant. Waited time.Duration is the
	// time from the call to its end; Err error is what the caller is told.
	Refused = hold.Refused
	// Released says: a hold or permit was released. Held time.Duration is the time
	// from the grant; Err error says why it isn't certain that Redis knows, nil if it
	// does. Detach counts as well.
	Released = hold.Released
	// HoldLost says: a hold or permit ended without its holder's doing. Held
	// time.Duration is the time from the grant; Cause error is that of Hold.Context:
	// ErrLost, or ErrClosed where Close left it to expire.
	HoldLost = hold.HoldLost
	// Renewed says: a lease was renewed. Until time.Time is when it ends unless it is
	// renewed again.
	Renewed = hold.Renewed
	// RenewalFailed says: a renewal got no answer, was refused, or wasn't confirmed by
	// replicas; Err error says which. It is tried again until Until time.Time; then the
	// hold is lost.
	RenewalFailed = hold.RenewalFailed
)

// WithObserver has f told what becomes of holds and permits: for metrics and
// traces. Default: nobody is told, at no cost.
//
//	switch e := e.(type) {
//	case holdfast.Wanted:        a call begins, and may wait
//	case holdfast.Acquired:      e.Waited, from the call to the grant
//	case holdfast.Refused:       e.Waited, e.Err; nothing is held
//	case holdfast.Released:      e.Held; e.Err if it isn't certain that Redis knows
//	case holdfast.HoldLost:      e.Held, e.Cause
//	case holdfast.Renewed:       e.Until, when the lease ends
//	case holdfast.RenewalFailed: e.Err, e.Until; it is tried again until then
//	}
//	e.About() // Name, Kind, Owner, Permits, Context
//
// The Permits of Wanted less those of Acquired and Refused are wanted now. Each Acquired is
// followed by one Released or one HoldLost, at the latest at Close. Locks of a MultiLock are
// told of one by one, and so are permits that expire. Those of a plain semaphore and of a
// limiter have no holder: their Released has no Held, and who takes them may never release them.
//
// For a span that lasted as long as the wait, take e.Context as its parent, and begin it
// e.Waited ago. What happens in no call, as a renewal, or has none, as Hold.Detach, has
// context.Background.
//
// f is called from several goroutines at once, under no lock of holdfast. The events of a call run on
// the caller's goroutine, so that call waits for f. Renewals and losses in the background are queued
// and delivered in order, so f never delays a renewal or the end of a hold. If f falls 65,536 events
// behind, Renewed and RenewalFailed are dropped. Close waits up to 2 s for the queue. f must not lock or
// unlock anything through the client. A panic in f is logged and recovered.
func WithObserver(f func(Event)) Option {
	if f == nil {
		return refuse("WithObserver(nil): omit the option instead")
	}
	return accept(func(s *settings) { s.Observe = f })
}
