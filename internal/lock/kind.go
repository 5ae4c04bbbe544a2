package lock

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Mode is how a name is held.
type Mode int

// The two modes. An exclusive lock writes.
const (
	Write Mode = iota
	Read
)

// Kind is one kind of lock: its scripts, and what it needs besides.
type Kind struct {
	// ID names the kind in handles and events.
	ID   string
	Mode Mode
	// Layout tells hashes that are laid out differently apart: locks of one key and
	// family are one lock.
	Layout string
	// Channel is where a release is published; "": nowhere.
	Channel func(key string) string

	// Acquire asks for the name, or for one hold more beside those that there are.
	Acquire func(Args) script.Call
	// Update says how the name is held now. It never makes the key.
	Update func(Args) script.Call
	// Release gives the name back, whatever this client has of it. Until Stays it goes to nobody.
	Release func(Args) script.Call
	// ForceRelease opens the name if Holders, and nobody else, still hold it.
	ForceRelease func(Args) script.Call
	// Transfer gives the name from Holder to Other.
	Transfer func(Args) script.Call
	// Renewal gives holds of many names a fresh lease. Kinds that share a script share it.
	Renewal *lease.Renewal

	// Holders says who is in: {done, now, field, …}.
	Holders func(key string) script.Call
	// IsHeld asks whether a holder holds the name in this mode; "": whether anybody does.
	IsHeld func(ctx context.Context, rdb redis.Cmdable, key, holder string) (bool, error)

	// ExtraKeys are the further keys of its scripts, for errors.
	ExtraKeys func(key string) []string

	// Backoff stands in for the channel: how long a waiter sleeps after so many refusals.
	Backoff func(refusals int) time.Duration
	// TokenKey is where a fenced lock's last token stands.
	TokenKey func(key string) string
	// HolderReleases: a holder surely releases once its context has ended, so Shutdown does no more
	// than end that.
	HolderReleases bool
	// Queue is what a kind has whose waiters stand in line in Redis.
	Queue *Queue
}

// Queue is a line in Redis, in which each waiter has a place of its own. It asks for the lock
// three times a Beat, to show that it lives.
type Queue struct {
	// TicketTimeout is by how much its place is kept longer than the one before; limit is how long
	// it waits, 0 if it doesn't say.
	TicketTimeout    func(limit time.Duration) time.Duration
	HeartbeatTimeout time.Duration
	// Channel tells a waiter that it is next.
	Channel func(key, place string) string
	// HeadOnly: of the waiters of a client only the first asks.
	HeadOnly bool
	// SharedHolderID: all holds of a client have one holder in Redis, that of the first.
	SharedHolderID bool
	// Dequeue gives up a Place, and what was granted to who stood there.
	Dequeue func(Args) script.Call
}

// Args is what a script is told: how this client holds a name, or wants to.
type Args struct {
	Key     string
	Channel string // ""; nobody is told
	// HolderID is the holder in Redis: <client id>:<owner id>:<number>. The number grows
	// with every acquisition of a client and never comes back, so that a copy of a
	// command that comes late finds nothing of its own.
	HolderID string
	// Seq is that of a Keep. It is given out like those of holders.
	Seq uint64
	// Deadline is when the request ends, by the server's clock in ms.
	Deadline      int64
	Lease         time.Duration
	ReservedUntil int64 // until then the name stays taken, by the server's clock in ms; see rlock.AtLeast
	// Reads and Writes are how many holds there are then. An exclusive lock writes.
	Reads, Writes int
	// ReadLease and WriteLease are how long the longest of each lasts.
	ReadLease, WriteLease time.Duration
	// TicketTimeout and Beat are those of a Queue. Zero: the caller doesn't stand in it.
	TicketTimeout, HeartbeatTimeout time.Duration
	// TicketID is by what it stands there: a holder that it never becomes, since each of its
	// requests has a number of its own.
	TicketID string
	// CurrentHolderID is who gets the name by a Pass. For a Queue it is who of this client is in, if somebody is.
	CurrentHolderID string
	// FirstSeq is the number of the first try of a Pass back, also when that is undone: a holder of
	// this client with a smaller one is another hold. 0: Holder alone counts.
	FirstSeq uint64
	// Holders are those for whom Force opens the lock.
	Holders []string
}

// add counts holds of a mode, and has them last for d at least.
func (s *Args) add(mode Mode, holds int, d time.Duration) {
	if mode == Read {
		s.Reads, s.ReadLease = s.Reads+holds, max(s.ReadLease, d)
	} else {
		s.Writes, s.WriteLease = s.Writes+holds, max(s.WriteLease, d)
	}
	s.Lease = max(s.ReadLease, s.WriteLease)
}

// counts are its Reads and Writes.
func (s *Args) counts() counts { return counts{Read: s.Reads, Write: s.Writes} }

// lasts has the name stay taken for so long at least, as it is held.
func (s *Args) lasts(d time.Duration) {
	if s.Writes > 0 {
		s.add(Write, 0, d)
	} else if s.Reads > 0 {
		s.add(Read, 0, d)
	}
}
