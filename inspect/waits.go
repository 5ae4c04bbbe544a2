package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// ReportsName is the name under which clients publish their reports. It goes through a client's prefix or name mapper.
const ReportsName = report.Name

// Waits is what all clients have reported. Its JSON form has times in RFC 3339 and durations in milliseconds.
type Waits struct {
	// At is when the reports were read. All times are by the server's clock.
	At time.Time
	// Waits and Holds are ordered by age, the oldest first.
	Waits []SlowWait
	Holds []LongHold
	// Deadlocks lists the certain deadlocks first, and then the possible deadlocks.
	Deadlocks []Deadlock
	// Omitted is the number of waits and holds that didn't fit into their reports. A report has room for about 100 waits
	// and 150 holds. It prefers the holds that other calls wait for and the waits that can be part of a deadlock, and then
	// the oldest entries.
	Omitted int
	// Full means that 100 clients report waits, which is the most that Redis keeps. The waits of further clients may be
	// missing.
	Full bool
	// Unreadable is the number of stored values that could not be parsed as reports.
	Unreadable int
}

// Call describes the calls of one client that wait for or hold one name, and were made at the same source line.
type Call struct {
	// Client is the client's ID.
	Client string
	// Name is the name that the caller used, and Key its Redis key. Beyond 200 bytes both are abbreviated.
	Name, Key string
	// Kind is "lock", "spin", "fair", "fenced", "read", "write", "semaphore", "permit", "limiter", "quota", "latch" or "ensure".
	Kind string
	// Count is the number of calls.
	Count int
	// Since is when the oldest of the calls began to wait or was granted, and Age is how long ago that is.
	Since time.Time
	Age   time.Duration
	// ReportAge is how long ago the client wrote its report. A live client rewrites its report at least every 5 s.
	ReportAge time.Duration
	// Where is the file and line of the call.
	Where string
	// Quorum reports that the lock is a member of a quorum.
	Quorum bool
	// Expected reports that a long wait or hold is normal. That is so for elections, the shards of groups and scheduled
	// jobs, and for the waiters of a latch, a rate limiter or a quota.
	Expected bool
}

// Label returns the human-readable name of the client (see holdfast.WithLabel).
func (c Call) Label() string { return cmp.Or(label(c.Client), c.Client) }

// LongHold describes a hold or permit that is older than a second, or that encloses a slow wait.
type LongHold struct {
	Call
	// Owner is the holder ID, or the ID of a permit.
	Owner string

	// Youngest is the age of the newest of these holds. The client's holds of the same name that are too young to be
	// reported count too.
	Youngest time.Duration
}

// String returns a short description, such as: orders-1 for 5m2s at shop/pay.go:42.
func (h LongHold) String() string {
	return fmt.Sprintf("%s for %v at %s%s", text(h.Label()), roundAge(h.Age), text(h.Where), h.Staleness())
}

// staleAfter is the age of a report that suggests that its client has died.
const staleAfter = 7 * time.Second

// Staleness returns a note such as " (last reported 16s ago)" if the client has stopped reporting, and otherwise "".
func (c Call) Staleness() string {
	if c.ReportAge < staleAfter {
		return ""
	}
	return fmt.Sprintf(" (last reported %v ago)", c.ReportAge.Round(time.Second))
}

// roundAge rounds an age for display.
func roundAge(d time.Duration) time.Duration {
	if d < time.Minute {
		return d.Round(100 * time.Millisecond)
	}
	return d.Round(time.Second)
}

// SlowWait describes calls that are blocked. A wait is reported once it is older than a second, or earlier if its
// client already has a slow wait for the same name or a long hold of that name.
type SlowWait struct {
	Call
	// Inside lists the holds from which the context of the waiting call derives, up to 16.
	Inside []LongHold
	// BlockedBy lists the reported holds that it waits for, the oldest first, up to 16.
	BlockedBy []LongHold
	// Blocker is the holder ID that Redis last named, if any. It identifies a holder that has no report, such as Redisson.
	Blocker string
	// BehindWriter reports that the calls are readers that must let a waiting writer go first.
	BehindWriter bool
}

// Holder describes the holder that blocks w, as far as that is known.
func (w SlowWait) Holder() string {
	switch {
	case w.mayWaitForItself():
		return w.BlockedBy[0].String() + ", in the same process: it may be waiting for itself"
	case slices.ContainsFunc(w.BlockedBy, func(h LongHold) bool { return h.Client != w.BlockedBy[0].Client }):
		return w.BlockedBy[0].String() + ", and other processes"
	case len(w.BlockedBy) > 0:
		return w.BlockedBy[0].String()
	case w.BehindWriter:
		return "readers; this reader is behind a waiting writer"
	case w.Blocker != "":
		return text(cmp.Or(label(strings.TrimPrefix(w.Blocker, "done.")), w.Blocker)) + " (no report)"
	}
	return "unknown"
}

// mayWaitForItself reports whether one hold of the same client, from another line, has blocked w for its whole wait.
// A call that lacks its own hold's context looks like this. Under ordinary contention, the blocking hold changes.
func (w SlowWait) mayWaitForItself() bool {
	if len(w.BlockedBy) != 1 || w.Expected {
		return false
	}
	h := w.BlockedBy[0]
	return h.Client == w.Client && h.Where != w.Where && h.Age >= w.Age
}

// Deadlock is a cycle of waits.
type Deadlock struct {
	// Possible reports that the cycle is only suspected. Each process in it holds something that the previous process
	// waits for. That is a deadlock only if the waiting calls were made by the holders themselves, and their contexts
	// don't show that.
	//
	// To limit false alarms, a hold that no context links to a wait counts only after [StalledAfter], and waits at the
	// hold's own source line are ignored. A semaphore counts only when none of its permits has changed hands for
	// StalledAfter.
	Possible bool
	// Steps are the waits. Each step is blocked by the client of the next step, and the last step by the client of the
	// first. A step's BlockedBy is the one hold that is part of the cycle. It is empty for a reader that waits behind the
	// next step's writer.
	Steps []SlowWait
}

// Lines describes each step in one line.
func (d Deadlock) Lines() []string {
	lines := make([]string, len(d.Steps))
	for i, w := range d.Steps {
		reason := "behind the waiting writer of " + text(d.Steps[(i+1)%len(d.Steps)].Label())
		if len(w.BlockedBy) > 0 {
			reason = "held by " + w.BlockedBy[0].String()
		}
		lines[i] = fmt.Sprintf("%s waits at %s for %q, %s", text(w.Label()), text(w.Where), w.Name, reason) // a long name is abbreviated already
	}
	return lines
}

// String describes the cycle in one line.
func (d Deadlock) String() string { return strings.Join(d.Lines(), "; ") }

// DeadlockFound is the event for a confirmed deadlock. Each client that has a wait in the cycle emits it once, unless
// the cycle ends before that client has confirmed it. Its Subject is the lock that this client waits for.
type DeadlockFound struct {
	hold.Subject
	Deadlock Deadlock
	// Victim reports that the wait of this client fails with ErrDeadlock.
	Victim bool
}
