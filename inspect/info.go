// Package inspect reads what stands at a name in Redis: which primitive, who
// holds it, who waits, until when. It reads the keys alone, so that it tells of
// Java processes as well. Users call Client.Inspect, Client.Locks and Client.Watch.
package inspect

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Kind says which primitive stands at a name, as far as its keys show.
type Kind string

// Kinds. What looks the same in Redis has one name here.
const (
	// Free: nothing stands there, and nobody waits.
	Free Kind = "free"
	// Lock: a re-entrant, non-reentrant or spin lock; or a fair one for which
	// nobody waits.
	Lock Kind = "lock"
	// FairLock: a lock for which somebody waits in line.
	FairLock Kind = "fair lock"
	// FencedLock: a lock with a fencing token. It may be free: tokens stay.
	FencedLock Kind = "fenced lock"
	// RWLock: a read-write lock.
	RWLock Kind = "read-write lock"
	// Semaphore: a number below 1, or one on whose channel somebody waits.
	Semaphore Kind = "semaphore"
	// ExpirableSemaphore: a number with permits that expire.
	ExpirableSemaphore Kind = "expirable semaphore"
	// Latch: a number on whose channel somebody waits, or a latch that was open
	// a moment ago.
	Latch Kind = "latch"
	// Counter: a number: a semaphore, a latch, or one of somebody's own.
	Counter Kind = "counter"
	// RateLimiter: a rate limiter.
	RateLimiter Kind = "rate limiter"
	// Unknown: something that is none of these.
	Unknown Kind = "unknown"
)

// Info is what stood at a name at one moment. As JSON it has times in RFC 3339 and durations in
// milliseconds.
type Info struct {
	// Name is the name that was asked for; Key is it as it stands in Redis.
	Name, Key string
	Kind      Kind
	// Type is Redis' word for the key's type: none, string, hash, ….
	Type string
	// At is the moment, by the server's clock, as are all times here.
	At time.Time
	// TTL is how long the key lives unless it is renewed: 0 if it isn't there,
	// negative if it has no expiry.
	TTL time.Duration
	// Mode of a read-write lock: read or write.
	Mode string
	// Holders are who is in, up to Limit of them; HolderCount is how many.
	Holders     []Holder
	HolderCount int
	// Token is the last fencing token; 0 without one.
	Token int64
	// Queue is who waits in line for a fair lock, the next first, up to Limit;
	// QueueLen is how many do.
	Queue    []Waiter
	QueueLen int
	// Writers and Readers are who waits for a read-write lock, as far as Go
	// processes say so.
	Writers, Readers []Waiter
	// Value is the number of a semaphore, a latch or a counter. Of the permits
	// that expire those that have are free, and counted.
	Value int64
	// Permits are those that are out and expire, up to Limit; PermitCount is how
	// many are.
	Permits     []Permit
	PermitCount int
	// Rate of a rate limiter; nil of all else.
	Rate *Rate
	// Listeners is how many connections listen for news, on the server that was
	// asked: one for each process that waits or watches. Processes that wait for a
	// fair lock aren't counted here, but in Queue.
	Listeners int64
}

// Limit is the length of the longest list in an Info.
const Limit = 1000

// Holder is an owner that is in.
type Holder struct {
	// Owner is <client id>:<owner id>:<number>; those of Redisson have no number.
	Owner string
	// Count is its number of holds.
	Count int64
	// Mode, of a read-write lock: read or write.
	Mode string
	// Done says that it has released the lock, which stays taken for its minimum time.
	Done bool
	// TTL is how long it lasts unless it is renewed; negative if it has no expiry.
	// A reader whose time is over is still named until the next one looks: 0.
	TTL time.Duration
}

// Label is by what name people know the holder's client: see holdfast.WithLabel. It is empty if
// the client has none, as those of Redisson.
func (h Holder) Label() string { return label(h.Owner) }

// Waiter is an owner that waits.
type Waiter struct {
	Owner string
	// Until is the time up to which its place is kept, zero if none is noted.
	Until time.Time
	// Alive says that it counts: a Go process by its own word, a Java process,
	// which gives none, as long as its place is kept.
	Alive bool
}

// Label is as that of a Holder.
func (w Waiter) Label() string { return label(w.Owner) }

// label is the first part of <label>/<uuid>:<owner id>:<number>.
func label(owner string) string {
	client, _, _ := strings.Cut(owner, ":")
	l, _, ok := strings.Cut(client, "/")
	if !ok {
		return ""
	}
	return l
}

// Permit is one that is out and expires.
type Permit struct {
	// ID as callers know it: 32 hex digits.
	ID string
	// Expires is when; zero: never.
	Expires time.Time
}

// Rate is the setting of a rate limiter.
type Rate struct {
	Permits  int64
	Interval time.Duration
	// PerClient: each client has a window of its own, and Available isn't known.
	PerClient bool
	// KeepAlive is how long it stays without use; 0: forever.
	KeepAlive time.Duration
	// Available is how many permits the window has; negative if that isn't known.
	Available int64
}

// Held reports whether something is taken: a lock, also one that only stays taken for its minimum
// time (see Holder.Done), or a permit.
func (i Info) Held() bool { return i.HolderCount > 0 || i.PermitCount > 0 }

// IsLock reports whether a lock stands there, of whichever kind.
func (i Info) IsLock() bool {
	switch i.Kind {
	case Lock, FairLock, FencedLock, RWLock:
		return true
	}
	return false
}

// String is one line for people.
func (i Info) String() string {
	return fmt.Sprintf("%s: %s", errs.Quote(i.Name), strings.Join(append([]string{string(i.Kind)}, i.Details()...), ", "))
}

// Details are what String says behind the kind, part by part.
func (i Info) Details() []string {
	var d []string
	add := func(format string, args ...any) { d = append(d, fmt.Sprintf(format, args...)) }
	switch i.Kind {
	case Free:
		return nil
	case Unknown:
		add("a Redis %s", i.Type)
		return d
	case Semaphore, ExpirableSemaphore:
		add("%d free", i.Value)
	case Latch, Counter:
		add("%d", i.Value)
	case RateLimiter:
		d = append(d, i.Rate.String())
	default:
		switch {
		case i.HolderCount == 0:
			add("free")
		case i.HolderCount == 1 && len(i.Holders) == 1:
			d = append(d, i.Holders[0].String())
		case i.HolderCount == 2 && len(i.Holders) == 2 && i.Holders[0].Owner == i.Holders[1].Owner:
			d = append(d, i.Holders[0].String(), "who reads too")
		default:
			add("%d %sers", i.HolderCount, strings.TrimSuffix(i.Mode, "e"))
		}
	}
	if i.PermitCount > 0 {
		add("%d permits out", i.PermitCount)
	}
	if i.Token > 0 {
		add("token %d", i.Token)
	}
	if n := i.QueueLen + len(i.Writers) + len(i.Readers); n > 0 {
		add("%d waiting", n)
	}
	switch {
	case i.TTL > 0:
		add("for %v", i.TTL.Round(100*time.Millisecond))
	case i.TTL < 0 && i.IsLock():
		add("without expiry")
	}
	return d
}

// String is one phrase for people. It names the holder by its label if there is one.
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

// String is one phrase for people.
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
