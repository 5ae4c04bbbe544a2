// Package timeouts decides how long a client waits for a reply. New and Open resolve a Set once, and packages dial,
// transport, checkup and core read it. [Timeouts] has the advice for users.
//
// A timeout of a reply closes the connection, and the command is retried on another. A call ends independently of that, at
// its command timeout or its deadline.
//
// Two limits apply to each read, and the shorter one wins:
//
//   - Set.Socket, the ReadTimeout of go-redis.
//   - The deadline of the attempt's context, from Set.Attempt. go-redis ignores it without ContextTimeoutEnabled.
//
// With the default command timeout, a call, a query or Extend waits this long for one reply:
//
//	Open                                    1.5 s, or 5 s with the stall timeout
//	Open with WithCommandTimeout(d)         d/2, at least 0.5 s
//	a read timeout r, of Open or of New     half of the command timeout, at least 1.5 s, but at most r
//	New without ContextTimeoutEnabled       its ReadTimeout, whose default of 5 s leaves no time for a retry
//
// With the default lease and command timeout, a renewal of Open waits 1.5 s, which is Socket. With TLS, Socket is the
// stall timeout, and a renewal waits for half of its remaining lease, but between 1.5 and 5 s; it ends after 1.5 s
// if its packets go unacknowledged.
//
// With a read_timeout, or with New and ContextTimeoutEnabled, a renewal waits as long as a call or for half of its remaining
// lease, whichever is longer, but at most Socket.
//
// WithReplicas raises each wait that is half of the command timeout to at least the replicas' timeout plus 0.5 s. The replicas'
// timeout is also added to the attempt's deadline, so it lengthens a wait that Socket doesn't already limit.
//
// Two kinds of command may give up sooner: one that is sent inline, and an early retry; see script.ShortTimeout. Either may be
// retried after as little as 50 ms, but never if grants wait for replicas. A command is sent inline only on a single server without TLS,
// if no other command is in flight and the server has been replying quickly.
//
// # The stall timeout
//
// With TLS, a fleet that has closed its connections in a stall needs handshakes. Those make further replies late, which
// closes further connections. A frozen Redis still acknowledges packets, and a dropped connection doesn't. So if the kernel
// reports acknowledgments, a connection waits for Set.Stall, and package dial ends it after Set.Overdue only if its data is
// unacknowledged. A subscriber's ping gets the stall timeout too. These don't:
//
//   - Dials, the slot map and the sentinels, because another server may answer.
//   - Writes, and the wait for a connection of the pool.
//   - Renewals, if half of their remaining lease is shorter.
//   - Callers, for whom the server is unavailable once it has been silent for Set.Overdue.
//
// [Timeouts]: https://github.com/holdfast-go/holdfast/blob/main/docs/setup.md#timeouts
package timeouts

import (
	"cmp"
	"time"
)

const (
	// Connect is how long one attempt waits for a connection, and the least that its context allows for a reply. On its own
	// go-redis dials five times for 5 s each, which is longer than callers or Close wait. It keeps dialing in the background,
	// and the next command uses that connection.
	Connect = 1500 * time.Millisecond
	// DefaultStall is Set.Stall where that applies. It is the default ReadTimeout of go-redis.
	DefaultStall = 5 * time.Second

	// leastOverdue keeps a short command timeout from closing connections to a busy server.
	leastOverdue = 500 * time.Millisecond
	// leastLeaseOfLimitedPool leaves a renewal the time for several stall timeouts. Stalled commands can take all
	// connections of a limited pool, and the renewal must wait for them.
	leastLeaseOfLimitedPool = 30 * time.Second
)

// Set is the timeouts of one client. The zero value allows Connect for each reply.
type Set struct {
	// Overdue is when a reply is late. It is half of the command timeout, which leaves time for one retry. But it is
	// at least leastOverdue more than Replicas, because WAIT may block for its whole timeout.
	Overdue time.Duration
	// Stall, unless it is 0, is how long a connection whose data was acknowledged awaits an overdue reply.
	Stall time.Duration
	// Replicas is how long WAIT may block, in addition to the time of a reply.
	Replicas time.Duration
	// Socket is the ReadTimeout of the go-redis client. It isn't positive if there is none, or if a wrapper hides it.
	Socket time.Duration
	// IgnoresContext means that the go-redis client lacks ContextTimeoutEnabled, so only Socket applies.
	IgnoresContext bool
	// LacksAcks means that Stall is 0 only because the kernel doesn't report acknowledgments.
	LacksAcks bool
}

// Options is what the options of a client contribute.
type Options struct {
	Command    time.Duration // the command timeout
	HasCommand bool          // WithCommandTimeout was given, even with the default's value
	Lease      time.Duration
	Replicas   time.Duration // the timeout of WithReplicas, or 0
}

// Connection is what the URL of Open and the kernel contribute.
type Connection struct {
	ReadTimeout time.Duration // read_timeout: 0 if it is absent, and negative for none
	HasTLS      bool
	LimitsPool  bool
	SeesAcks    bool
}

// ForNew returns the timeouts for a go-redis client with the given ReadTimeout and ContextTimeoutEnabled.
func ForNew(o Options, socket time.Duration, appliesContext bool) Set {
	return Set{Overdue: o.overdue(), Replicas: o.Replicas, Socket: socket, IgnoresContext: !appliesContext}
}

// ForOpen returns the timeouts for a go-redis client that Open is about to create. WithCommandTimeout or a read_timeout
// turns the stall timeout off. A read_timeout replaces only Socket, so it can shorten the wait of a call, but not lengthen it
// beyond the attempt's deadline.
func ForOpen(o Options, c Connection) Set {
	s := Set{Overdue: o.overdue(), Replicas: o.Replicas}
	hasOwnTimeout := o.HasCommand || c.ReadTimeout != 0
	mayStarveRenewals := c.LimitsPool && o.Lease < leastLeaseOfLimitedPool
	switch {
	case !c.HasTLS, hasOwnTimeout, mayStarveRenewals:
	case c.SeesAcks:
		s.Stall = DefaultStall
	default: // a dead connection would outlast its call
		s.LacksAcks = true
	}
	s.Socket = cmp.Or(c.ReadTimeout, s.Stall, s.Overdue)
	return s
}

func (o Options) overdue() time.Duration { return max(o.Command/2, o.Replicas+leastOverdue) }

// Attempt returns how long one attempt may wait for a connection, and how long for each read and write. renewal is the
// timeout of a renewal, or 0 for any other command. It replaces the stall timeout.
func (s *Set) Attempt(renewal time.Duration) (connect, step time.Duration) {
	connect = max(renewal, s.Overdue, Connect)
	step = connect + s.Replicas
	if renewal == 0 {
		step = max(step, s.Stall)
	}
	return connect, step
}

// Unavailable returns the time of a reply from which Diagnose fails. It disregards the stall timeout, as callers do.
func (s *Set) Unavailable() time.Duration {
	limit := max(s.Overdue, Connect)
	switch {
	case s.Socket <= 0:
		return limit
	case s.IgnoresContext:
		return s.Socket
	default:
		return min(s.Socket, limit)
	}
}

// Renewal returns the timeout of a renewal: half of what is left of the lease. The other half is for replacing dead
// connections. The watchdog starts further attempts meanwhile.
func Renewal(leaseLeft time.Duration) time.Duration { return leaseLeft / 2 }

// RenewalInQueue returns how long a renewal may wait for a connection that is in use, or 0 for no limit. With the stall
// timeout, that connection may come free only after the lease has expired. The watchdog limits the attempts in flight, so it
// could make none for the next primary.
func (s *Set) RenewalInQueue(renewal time.Duration) time.Duration {
	if renewal == 0 || renewal >= s.Stall {
		return 0
	}
	return max(renewal, Connect)
}

// RenewalAfterQueue returns the timeout of a renewal that has waited for a connection, and so has less of its lease left.
// With its first timeout, it could keep a connection from the next attempt until that lease ends.
func (s *Set) RenewalAfterQueue(renewal, waited time.Duration) time.Duration {
	if s.Stall == 0 || renewal == 0 {
		return renewal
	}
	return max(renewal-Renewal(waited), Connect)
}
