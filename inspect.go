package holdfast

import (
	"context"
	"iter"
	"strings"
	"sync"

	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// Results of [Client.Inspect], [Client.Locks] and [Client.Watch].
type (
	// Info is a snapshot of a lock or another primitive. See [inspect.Info].
	Info = inspect.Info
	// Kind is the kind of primitive that an Info describes. See [inspect.Kind].
	Kind = inspect.Kind
	// Holder describes a holder of a lock. See [inspect.Holder].
	Holder = inspect.Holder
	// Waiter describes a waiter for a lock. See [inspect.Waiter].
	Waiter = inspect.Waiter
	// HeldPermit describes an acquired permit of an expirable semaphore. See [inspect.Permit].
	HeldPermit = inspect.Permit
	// Rate is the configuration of a rate limiter. See [inspect.Rate].
	Rate = inspect.Rate
	// QuotaUsage is the usage of one limit of a quota. See [inspect.Usage].
	QuotaUsage = inspect.Usage
)

// Values of [Kind]. Primitives that look the same in Redis share a value. KindLock covers plain, non-reentrant and
// spin locks, and fair locks without waiters.
const (
	KindFree        Kind = inspect.Free
	KindLock        Kind = inspect.Lock
	KindFairLock    Kind = inspect.FairLock
	KindFencedLock  Kind = inspect.FencedLock
	KindRWLock      Kind = inspect.RWLock
	KindSemaphore   Kind = inspect.Semaphore
	KindExpirable   Kind = inspect.ExpirableSemaphore
	KindLatch       Kind = inspect.Latch
	KindCounter     Kind = inspect.Counter // a semaphore, a latch, or an unrelated integer
	KindRateLimiter Kind = inspect.RateLimiter
	KindQuota       Kind = inspect.Quota
	KindUnknown     Kind = inspect.Unknown
)

// Inspect returns a snapshot of the primitive with the given name: its kind, holders, waiters and remaining lease. It
// reads them atomically in one round trip and changes nothing. If the primitive has holders or waiters, or is a rate
// limiter or a quota, a second round trip adds the ages, source lines and deadlocks from [Client.Waits]. If only the
// second read fails, Inspect succeeds and sets Info.ReportsErr.
//
// If the name doesn't exist, the Kind is KindFree. If its key holds unrelated data, the Kind is KindUnknown. Neither is
// an error. If the name belongs to a job, the Kind describes the job's lock, and Info.Job has the job's status.
//
// Errors:
//
//   - [ErrInvalid] if the name is invalid.
//   - [ErrUnavailable] if Redis doesn't reply within the command timeout.
//   - [ErrDenied], [ErrClosed], or the context's error.
func (c *Client) Inspect(ctx context.Context, name string) (Info, error) {
	return c.reader().One(ctx, name)
}

// Locks iterates over the locks, semaphores, latches, rate limiters, quotas and jobs whose names match a Redis glob
// pattern. It yields each name once.
//
//	for info, err := range client.Locks(ctx, "order:*") { … }
//
// Free locks aren't listed, except for fenced locks and jobs, so use Info.Held to find what is held. A key of another
// application that holds an integer is listed as KindCounter. The pattern and the names in the results don't include
// the client's prefix. But if a name mapper does more than add a prefix or a suffix, the pattern is matched against
// Redis keys, and the names in the results are Redis keys.
//
// Locks scans every key of every primary, so its result is not a snapshot of one moment. A name that exists throughout
// the scan is found, unless its cluster slot migrates. Memory use grows with the number of names. See also
// [inspect.WithProgress], [inspect.WithOnlyJobs] and [inspect.WithoutIdleTokens].
//
// If an error concerns a single name, such as a key that the ACL user may not read, Info.Name is set and the iteration
// continues. These errors end it:
//
//   - [ErrInvalid] if the pattern is empty.
//   - [ErrUnavailable]. If one or two primaries have failed in a cluster that has cluster-require-full-coverage set to
//     no, Locks first yields the names on the other primaries, and then this error. But it can fail before any name if
//     several nodes hang, or if one hangs and a client from [New] has a ReadTimeout above the command timeout.
//   - [ErrDenied], [ErrClosed], or the context's error.
func (c *Client) Locks(ctx context.Context, pattern string) iter.Seq2[Info, error] {
	return c.reader().All(ctx, pattern)
}

// Watch yields the current state of the primitive with the given name, and then blocks and yields the state after each
// change. The state changes when a holder arrives or leaves, or when a waiter of a fair lock or a read-write lock
// arrives or leaves. It also changes when the count, Info.Kind or Info.Job changes. A lease that runs down or is
// renewed is not a change. Neither is a difference in Info.QueuedClients, in Info.Listeners, or in the fields that come
// from [Client.Waits]. A name whose Kind is KindCounter can briefly appear as KindSemaphore or KindLatch while a Watch
// call is subscribing to that name's channels.
//
// Watch reads the state after each pub/sub notification and at least once per second. It misses states that begin and
// end between two reads.
//
// When Redis becomes unavailable, Watch yields [ErrUnavailable] once, with Info.Name set, and keeps retrying.
// After its first successful read it treats [ErrDenied] in the same way. The following errors end the iteration:
//
//   - [ErrInvalid] if the name is invalid.
//   - [ErrDenied] before the first successful read.
//   - [ErrClosed], or the context's error.
func (c *Client) Watch(ctx context.Context, name string) iter.Seq2[Info, error] {
	return c.reader().Watch(ctx, name)
}

// HeldLock describes a hold of this client. See [Client.Holds]. Its fields are:
//
//	Name  string     name of the lock
//	Kind  string     "lock", "fair", "read", …
//	Owner string     holder ID (see Subject)
//	Since time.Time  when the hold was granted
//	Where string     file and line of the call that acquired it
//
// Where is "an unknown location" if the call was made directly by a go statement.
type HeldLock = lock.HeldLock

// Holds returns the locks that this client currently holds, oldest first. Use it to debug a call that blocks
// unexpectedly. It doesn't contact Redis. The members of a MultiLock are listed separately, and permits are not
// listed.
func (c *Client) Holds() []HeldLock { return lock.Holds(c.services) }

// Location describes the server and the key prefix that a client uses. It contains no credentials.
type Location struct {
	// Server is a human-readable description of the server, such as "redis:6379, database 2" or "cluster a:6379, b:6379".
	Server string
	// Prefix is what the client puts before each name; see [WithPrefix].
	Prefix string
	// Mapped reports that a name mapper does more than add a prefix. Prefix is then empty.
	Mapped bool
}

// Location returns the server and the prefix that the client was configured with. It doesn't contact Redis.
func (c *Client) Location() Location {
	l := Location{Server: c.server}
	key, err := c.services.ReportsKey()
	if prefix, ok := strings.CutSuffix(key, inspect.ReportsName); ok && err == nil {
		l.Prefix = prefix
	} else {
		l.Mapped = true
	}
	return l
}

// ReportedPrefixes returns the prefixes of all clients that currently report slow waits or long holds, in sorted order.
// Use it when a lock is unexpectedly free: its holder may use a different prefix. ReportedPrefixes blocks while it
// scans all keys.
//
// After an error it also returns what it has found so far. The errors are [ErrUnavailable], [ErrDenied], [ErrClosed],
// and the context's error.
func (c *Client) ReportedPrefixes(ctx context.Context) ([]string, error) {
	return c.reader().ReportedPrefixes(ctx)
}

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
// The result comes from reports: each client publishes a report of its waits and holds that are older than a second.
// The report of a killed process disappears after 20 s. Redisson and clients with [WithoutReports] publish no reports.
// A report has room for about 100 waits and 150 holds. Redis keeps the waits of up to 100 clients and the holds of up
// to 300 clients. Waits that can be part of a deadlock have priority.
//
// Anybody who can read the key "holdfast:waits" under the prefix sees lock names, labels and source file names.
//
// Errors: [ErrInvalid] if that key holds other data, [ErrUnavailable], [ErrDenied], [ErrClosed], or the context's
// error.
func (c *Client) Waits(ctx context.Context) (Waits, error) { return c.reader().ReadWaits(ctx) }

// WithoutReports keeps the client from publishing its slow waits and long holds (see [Client.Waits]). It then doesn't
// log slow waits or detect deadlocks either, and the option can't be combined with [WithDeadlockBreaking]. The client
// can still read the reports of other clients. Reports cost at most one command per second, and locks never depend on
// them.
func WithoutReports() Option {
	return validOption(func(s *settings) { s.withoutReports = true })
}

// WithDeadlockBreaking lets a call of this client fail with [ErrDeadlock] if it is part of a deadlock. By default a
// deadlock is only logged, and emitted as [DeadlockFound].
//
// The call that fails is the victim. Among the calls whose clients have this option, it is usually the call that began
// to wait last. The victim fails after 2 to 5 s, together with any other calls that wait at the same source line inside
// the same hold. A wait for a semaphore, a quorum or an election is never the victim. No lock is revoked: the victim's
// caller must release its holds. With spin locks, pause for longer than the maximum backoff before a retry.
//
// Pass Hold.Context to nested calls; otherwise the deadlock isn't broken. A goroutine that uses that context counts as
// part of the hold, as if the holder were waiting for it. If the holder doesn't wait for the goroutine, give the
// goroutine its own owner, as [WithOwner] describes.
func WithDeadlockBreaking() Option {
	return validOption(func(s *settings) { s.breakDeadlocks = true })
}

// newReporter returns the reporter of a new client, or nil if it has none.
func (s *settings) newReporter(svc *core.Services) *report.Reporter {
	if s.withoutReports {
		return nil
	}
	return report.New(report.Config{
		Client:     svc.ClientID,
		Key:        sync.OnceValues(svc.ReportsKey),
		Runner:     svc.Runner,
		Tasks:      svc.Tasks,
		Log:        svc.Notify.Log,
		HasLogger:  svc.Notify.HasLogger(),
		Repeats:    &svc.Notify.Repeats,
		Sources:    func() []report.Source { return core.StatesOf[report.Source](svc) },
		Permits:    &svc.Permits,
		Break:      s.breakDeadlocks,
		OnDeadlock: func(c report.Cycle, now int64) error { return inspect.Reader{Services: svc}.Announce(c, now) },
	})
}

func (c *Client) reader() inspect.Reader { return inspect.Reader{Services: c.services} }
