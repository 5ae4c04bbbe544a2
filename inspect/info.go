// Package inspect reads the state of a primitive from Redis: its kind, holders, waiters and remaining lease. The state
// includes the holders and waiters of Redisson clients. The reports of holdfast clients add ages, source lines and
// deadlocks. Use the package through the methods Inspect, Locks, Watch and Waits of holdfast.Client.
// [Reader] is for this module only.
package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Kind is the kind of a primitive, as far as its keys reveal it.
type Kind string

// Values of [Kind]. Primitives that look the same in Redis share a value.
const (
	// Free means that the name doesn't exist, and no other key reveals its kind. A job between runs is Free too.
	Free Kind = "free"
	// Lock is a reentrant, non-reentrant or spin lock, or a fair lock without waiters.
	Lock Kind = "lock"
	// FairLock is a lock with a queue of waiters.
	FairLock Kind = "fair lock"
	// FencedLock is a lock with a fencing token. It may be free, because the token outlives the hold.
	FencedLock Kind = "fenced lock"
	// RWLock is a read-write lock.
	RWLock Kind = "read-write lock"
	// Semaphore is an integer that is below 1, or has queued clients or a subscriber on its semaphore channel.
	Semaphore Kind = "semaphore"
	// ExpirableSemaphore is a semaphore whose permits have leases.
	ExpirableSemaphore Kind = "expirable semaphore"
	// Latch is an integer that has a subscriber on its latch channel, or a latch that was open recently.
	Latch Kind = "latch"
	// Counter is any other integer: a semaphore, a latch, or unrelated data.
	Counter Kind = "counter"
	// RateLimiter is a rate limiter.
	RateLimiter Kind = "rate limiter"
	// Quota is a quota that is in use or paused. An idle quota is Free.
	Quota Kind = "quota"
	// Unknown is any other data.
	Unknown Kind = "unknown"
)

// Info is a snapshot of a primitive. Its JSON form has times in RFC 3339 and durations in milliseconds.
type Info struct {
	// Name is the name of the primitive, and Key is its Redis key.
	Name, Key string
	Kind      Kind
	// Type is the Redis type of the key: none, string, hash, ….
	Type string
	// At is the time of the snapshot. All times in an Info are by the server's clock.
	At time.Time
	// TTL is the time until the key expires. It is 0 if the key doesn't exist, and negative if it has no expiry.
	TTL time.Duration
	// Mode is "read" or "write" for a held read-write lock.
	Mode string
	// Holders lists up to Limit holders. HolderCount is their total number.
	Holders     []Holder
	HolderCount int
	// Token is the last fencing token, or 0 if there is none.
	Token int64
	// Queue lists up to Limit waiters for a fair lock, in queue order. QueueLen is their total number.
	Queue    []Waiter
	QueueLen int
	// QueuedClients is the number of clients that are queued for a plain, fenced or write lock, a semaphore, a rate
	// limiter or a quota. A client counts once, however many of its calls are waiting. A client that has died counts for
	// up to three of its poll intervals. Some waiters don't queue and appear only in Listeners: Redisson, versions of
	// holdfast without the queue, and clients without the ACL permissions for it.
	QueuedClients int
	// Writers and Readers list the waiters for a read-write lock. All waiting writers of a client share one element, and
	// so do its readers. Redisson's waiters are not included. Both are sorted by Owner, which isn't the order of service.
	Writers, Readers []Waiter
	// Value is the count of a semaphore, latch or counter. Expired permits count as free. An expirable semaphore that is
	// used only with WithLimit stores no count: its Type is "none", and its Value is 0.
	Value int64
	// Permits lists up to Limit acquired permits of an expirable semaphore. PermitCount is their total number.
	Permits     []Permit
	PermitCount int
	// Rate is the configuration of a rate limiter. It is nil for other kinds.
	Rate *Rate
	// Usage lists the usage of each limit of a quota, sorted by name. PausedUntil is the end of the quota's pause, or
	// zero.
	Usage       []Usage
	PausedUntil time.Time
	// Job is the status of the job with this name, whatever the Kind of its lock. It is nil if the name has no record of
	// a job, or if the ACL user may not read the record.
	Job *Job
	// Listeners is the number of connections subscribed to the primitive's channel on the server that replied. They belong
	// to clients that watch the primitive, or that wait without queuing, such as Redisson. Of the QueuedClients, at most
	// the first is subscribed. Waiters for a fair lock are counted in Queue instead.
	Listeners int64

	// LongHolds, SlowWaits and Deadlocks are what the clients have reported about this name; see [Waits]. They may be a
	// second or two behind the other fields. LongHolds has only holders and permits that are listed above.
	LongHolds []LongHold
	SlowWaits []SlowWait
	Deadlocks []Deadlock
	// ReportsErr is why the reports couldn't be read, or nil.
	ReportsErr error

	// Watchers estimates how many of the Listeners are watching the primitive rather than waiting for it.
	Watchers int64
	// HoldEnded means that a client's report still lists a hold that has since ended in Redis.
	HoldEnded bool

	isElection bool
}

// Limit is the maximum length of each list in an Info.
const Limit = 1000

// Holder describes a holder of a lock.
type Holder struct {
	// Owner is the holder ID: <client ID>:<owner ID>:<sequence number>. Redisson's holder IDs have no sequence number.
	Owner string
	// Count is its number of holds. It follows re-entries, and reads inside a write, about 10 ms late.
	Count int64
	// Mode is "read" or "write" for a read-write lock.
	Mode string
	// Done reports that the holder has released the lock, which stays reserved for its minimum hold time.
	Done bool
	// TTL is the remaining lease, or negative if there is no expiry. It is 0 for a reader that has expired but
	// hasn't been removed yet.
	TTL time.Duration
}

// Label returns the human-readable name of the holder's client (see holdfast.WithLabel). It is empty for a client
// without a label, such as Redisson.
func (h Holder) Label() string { return label(h.Owner) }

// Waiter describes a waiter for a lock.
type Waiter struct {
	Owner string
	// Until is when the waiter's ticket expires, or zero if no expiry is stored.
	Until time.Time
	// Alive reports whether the waiter still counts. A waiter counts while its heartbeat is current.
	// Before 4.9.0, a Redisson waiter sends no heartbeat, and counts until its ticket expires.
	Alive bool
}

// Label returns the human-readable name of the waiter's client, like [Holder.Label].
func (w Waiter) Label() string { return label(w.Owner) }

// label returns the first part of <label>/<uuid>:<owner ID>:<sequence number>.
func label(owner string) string {
	client, _, _ := strings.Cut(owner, ":")
	l, _, ok := strings.Cut(client, "/")
	if !ok {
		return ""
	}
	return l
}

// Permit describes an acquired permit of an expirable semaphore.
type Permit struct {
	// ID is the permit's ID in hexadecimal (32 digits).
	ID string
	// Expires is when the permit expires, or zero if it never does.
	Expires time.Time
}

// Rate is the configuration of a rate limiter.
type Rate struct {
	Permits  int64
	Interval time.Duration
	// PerClient reports that each client has its own window. Available is then unknown.
	PerClient bool
	// KeepAlive is how long the limiter is kept while unused. Zero means forever.
	KeepAlive time.Duration
	// Available is the number of permits left in the window, or negative if that is unknown.
	Available int64
}

// Held reports whether a lock or an expirable permit is held. A lock that is only reserved for its minimum hold time
// counts as held (see Holder.Done).
func (i Info) Held() bool { return i.HolderCount > 0 || i.PermitCount > 0 }

// KindName returns a human-readable name of the kind. For an election it returns "election", although the Kind is
// FencedLock.
func (i Info) KindName() string {
	if i.isElection && i.Kind == FencedLock {
		return "election"
	}
	return string(i.Kind)
}

// IsLock reports whether i describes a lock of any kind.
func (i Info) IsLock() bool {
	switch i.Kind {
	case Lock, FairLock, FencedLock, RWLock:
		return true
	}
	return false
}

// hasCount reports whether Value applies.
func (i Info) hasCount() bool {
	switch i.Kind {
	case Semaphore, ExpirableSemaphore, Latch, Counter:
		return i.Type != "none"
	}
	return false
}

// String returns a one-line summary.
func (i Info) String() string {
	return fmt.Sprintf("%s: %s", errs.Quote(i.Name), strings.Join(append([]string{i.KindName()}, i.Details()...), ", "))
}

// Details returns the parts of the summary that follow the kind in [Info.String].
func (i Info) Details() []string { return append(i.primitiveDetails(), i.Job.details()...) }

func (i Info) primitiveDetails() []string {
	var d []string
	add := func(format string, args ...any) { d = append(d, fmt.Sprintf(format, args...)) }
	switch i.Kind {
	case Free:
		if i.QueuedClients == 0 {
			return nil
		}
	case Unknown:
		add("a Redis %s", i.Type)
		return d
	case Semaphore, ExpirableSemaphore:
		if i.hasCount() {
			add("%d free", i.Value)
		} else if i.PermitCount == 0 {
			add("no permits in use")
		}
	case Latch, Counter:
		add("%d", i.Value)
	case RateLimiter:
		d = append(d, i.Rate.String())
	case Quota:
		d = append(d, i.quotaSummary())
	default:
		switch {
		case i.HolderCount == 0:
			add("free")
		case i.HolderCount == 1 && len(i.Holders) == 1:
			d = append(d, i.Holders[0].String())
		case i.HolderCount == 2 && len(i.Holders) == 2 && i.Holders[0].Owner == i.Holders[1].Owner:
			d = append(d, i.Holders[0].String(), "who reads too")
		case i.Mode == "read": // the readers of one client are one holder
			holds := int64(i.HolderCount - len(i.Holders)) // at least one for each holder that isn't listed
			for _, h := range i.Holders {
				holds += h.Count
			}
			add("%d read holds", holds)
		default:
			add("%d %sers", i.HolderCount, strings.TrimSuffix(i.Mode, "e"))
		}
	}
	if i.PermitCount == 1 {
		add("1 permit in use")
	} else if i.PermitCount > 1 {
		add("%d permits in use", i.PermitCount)
	}
	if len(i.LongHolds) > 0 && i.HolderCount == 1 {
		add("age %v", roundAge(i.Age()))
		add("taken at %s", text(i.LongHolds[0].Where))
	} else if len(i.LongHolds) > 0 {
		add("oldest held by %v", i.LongHolds[0])
	}
	if i.Token > 0 {
		add("token %d", i.Token)
	}
	if i.QueuedClients == 1 {
		add("1 client queued")
	} else if i.QueuedClients > 1 {
		add("%d clients queued", i.QueuedClients)
	}
	if n := i.waitingCalls(); n > 0 && i.isElection {
		add("%d campaigning", n)
	} else if n > 0 {
		add("%d waiting", n)
	}
	if i.IsDeadlocked() {
		add("DEADLOCK")
	} else if len(i.Deadlocks) > 0 {
		add("possible deadlock")
	} else if slices.ContainsFunc(i.SlowWaits, SlowWait.mayWaitForItself) {
		add("may be waiting for itself")
	}
	switch {
	case i.Kind == Quota: // its key expires with the last usage, which says nothing about a limit
	case i.TTL > 0:
		add("expires in %v", i.TTL.Round(100*time.Millisecond))
	case i.TTL < 0 && i.IsLock():
		add("without expiry")
	}
	return d
}

// String returns a short description. It identifies the holder by its label if it has one.
func (h Holder) String() string {
	who := text(cmp.Or(h.Label(), h.Owner))
	if h.Done {
		return "released by " + who + ", stays taken"
	}
	s := "held by " + who
	switch h.Mode {
	case read:
		s = "read by " + who
	case write:
		s = "written by " + who
	}
	if h.Count > 1 {
		s += fmt.Sprintf(" (%d times)", h.Count)
	}
	return s
}

// String returns a short description.
func (r *Rate) String() string {
	s := fmt.Sprintf("%d per %v", r.Permits, r.Interval)
	if r.PerClient {
		return s + " and client"
	}
	if r.Available >= 0 {
		s += fmt.Sprintf(", %d left", r.Available)
	}
	return s
}
