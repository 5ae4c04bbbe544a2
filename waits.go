package holdfast

import (
	"context"
	"sync"

	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/report"
)

// Results of [Client.Waits].
type (
	// Waits is what all clients have reported. See [inspect.Waits].
	Waits = inspect.Waits
	// SlowWait describes calls that are blocked. See [inspect.SlowWait].
	SlowWait = inspect.SlowWait
	// LongHold describes a hold or permit that is older than a second. See [inspect.LongHold].
	LongHold = inspect.LongHold
	// Deadlock is a cycle of waits. See [inspect.Deadlock].
	Deadlock = inspect.Deadlock
)

// Waits returns the calls that are blocked, the holds that block them, and the deadlocks among them. Each call and hold
// comes with its age and source line. It covers all clients that have this client's prefix or name mapper. It takes one
// round trip and changes nothing.
//
// The result comes from reports. A client publishes a report while it has a wait or hold that is older than a second,
// and updates the report within a second of a change. The report of a killed process disappears after 20 s. Redisson
// and clients with [WithoutReports] publish none.
//
// One report has room for about 100 waits and 150 holds, and calls for the same name from the same line count as one
// entry. Redis keeps the waits of 100 clients and the holds of 300 clients. If there are more, waits that can be part
// of a deadlock have priority.
//
// The reports are in the hash "holdfast:waits", to which the prefix or name mapper applies. The command holdfast finds
// them with --prefix, but can't apply any other name mapper. Anybody who can read the key sees lock names, labels and
// source file names.
//
// Errors:
//
//   - [ErrInvalid] if the key of the reports holds other data.
//   - [ErrUnavailable] if Redis doesn't reply within the command timeout.
//   - [ErrDenied], [ErrClosed], or the context's error.
func (c *Client) Waits(ctx context.Context) (Waits, error) { return inspect.ReadWaits(ctx, c.services) }

// WithoutReports keeps the client from publishing its slow waits and long holds (see [Client.Waits]). It then doesn't
// log slow waits or detect deadlocks either. It can still read the reports of others.
//
// By default a client sends at most one command per second for its report, and none while all its waits and holds are
// younger than a second. An uncontended lock keeps 99.9 % of its speed ("make bench RUN=CostOfReports"). If Redis
// refuses that command, the client logs a warning and backs off; docs/acl.md lists the permissions. Locks never depend
// on reports.
//
// The option can't be combined with [WithDeadlockBreaking].
func WithoutReports() Option {
	return validOption(func(s *settings) { s.withoutReports = true })
}

// WithDeadlockBreaking lets a call of this client fail with [ErrDeadlock] if it is part of a deadlock. By default a
// deadlock is only logged, and emitted as [DeadlockFound].
//
// The victim is the call that began to wait last, among the calls in the cycle whose clients have this option. It fails
// 2 to 5 s after it began to wait, together with any other calls that wait at the same source line inside the same
// hold. Sometimes a writer is part of a cycle only because a reader is queued behind it. Such a writer is the victim
// only if no other call can be, and no other writer is waiting.
//
// No lock is revoked: the deadlock ends when the victim's caller releases its holds, as it does after any error. With
// spin locks, pause for longer than the maximum backoff before a retry. Otherwise the same cycle forms again.
//
// The client learns from a call's context which locks the caller holds, so pass Hold.Context to nested calls. Otherwise
// a cycle is not broken. A wait for a semaphore, a quorum or an election is never the victim. A goroutine that uses a
// hold's context counts as part of that hold even if the holder doesn't wait for it; give it its own [WithOwner] to
// prevent that. Likewise, goroutines that share an explicit owner count as one caller.
func WithDeadlockBreaking() Option {
	return validOption(func(s *settings) { s.breakDeadlocks = true })
}

// newReporter returns the reporter of a new client, or nil if it has none.
func (s *settings) newReporter() *report.Reporter {
	if s.withoutReports {
		return nil
	}
	svc := s.svc
	return report.New(report.Config{
		Client:     svc.ClientID,
		Key:        sync.OnceValues(svc.ReportsKey),
		Runner:     svc.Runner,
		Tasks:      svc.Tasks,
		Log:        svc.Log,
		Sources:    svc.ReportSources,
		Break:      s.breakDeadlocks,
		OnDeadlock: func(c report.Cycle, now int64) error { return inspect.Announce(svc, c, now) },
	})
}
