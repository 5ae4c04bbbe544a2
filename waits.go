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

// Waits returns the calls that are blocked, the holds that block them, and the deadlocks among them, each with its age
// and source line. It covers all clients that have this client's prefix or name mapper, and takes one round trip.
//
// The result comes from the reports that clients publish of waits and holds that are older than a second. That of a
// killed process disappears after 20 s. Redisson and clients with [WithoutReports] publish none. A report has room for
// about 100 waits and 150 holds, and Redis keeps the waits of 100 clients and the holds of 300. Waits that can be part
// of a deadlock have priority.
//
// Anybody who can read the key "holdfast:waits" under the prefix sees lock names, labels and source file names.
//
// Errors: [ErrInvalid] if that key holds other data, [ErrUnavailable], [ErrDenied], [ErrClosed], or the context's
// error.
func (c *Client) Waits(ctx context.Context) (Waits, error) { return inspect.ReadWaits(ctx, c.services) }

// WithoutReports keeps the client from publishing its slow waits and long holds (see [Client.Waits]). It then doesn't
// log slow waits or detect deadlocks either, and can't have [WithDeadlockBreaking]. It can still read the reports of
// others. Reports cost at most one command per second, and locks never depend on them.
func WithoutReports() Option {
	return validOption(func(s *settings) { s.withoutReports = true })
}

// WithDeadlockBreaking lets a call of this client fail with [ErrDeadlock] if it is part of a deadlock. By default a
// deadlock is only logged, and emitted as [DeadlockFound].
//
// The victim is usually the call that began to wait last, among those whose clients have this option. It fails after 2
// to 5 s, with any other calls that wait at the same line inside the same hold. A wait for a semaphore, a quorum or an
// election is never the victim. No lock is revoked: the victim's caller must release its holds. With spin locks, pause
// for longer than the maximum backoff before a retry.
//
// Pass Hold.Context to nested calls, or a cycle isn't broken. A goroutine with that context counts as part of the hold,
// so give it its own [WithOwner] if the holder doesn't wait for it.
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
