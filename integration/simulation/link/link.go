// Package link is the way between a client process and a server within a
// testing/synctest bubble: connections in memory whose bytes take time to arrive, and
// whose faults are made to order.
//
// It behaves as TCP does. Bytes arrive in order. What was written before a Close still
// arrives, also after an outage: a command that its client has long given up then runs
// late. Nobody is told that a link is silent.
//
// No method sleeps: go-redis holds a mutex while it writes, and a bubble's clock stands
// still while a goroutine waits for one. Bytes are queued, and a timer delivers them.
package link

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"
)

// Times that a packet takes where nothing is broken. They are drawn to the nanosecond,
// so that hardly two things happen at one moment, and a seed runs again as it ran before.
const (
	fastest = 50 * time.Microsecond
	spread  = 500 * time.Microsecond
)

// Fate is what becomes of one command. Its zero value is that nothing happens to it.
type Fate struct {
	// Late is by how much longer it travels. What follows on its connection waits behind it.
	Late time.Duration
	// AnswerLate is the same for its answer.
	AnswerLate time.Duration
	// Cut ends the connection: Before the command arrives, or After it ran.
	Cut Cut
}

// Cut says when a connection ends.
type Cut int

// Cuts.
const (
	Never Cut = iota
	Before
	After
)

// Link is what all connections of one client process go through.
type Link struct {
	// AnswersLate is how much longer everything takes on its way back. It is set before the
	// first Dial.
	AnswersLate time.Duration
	// RoundTrip is the mean time for a command and its reply. Each direction takes half of it, give or take 5%.
	// If it is zero, each direction takes between 50 and 550 µs. It is set before the first Dial.
	RoundTrip time.Duration

	serve func(net.Conn)
	sent  func(command []byte) Fate

	mu     sync.Mutex
	rand   *rand.Rand
	conns  []*conn
	silent chan struct{} // closed when the link speaks again; nil: it does
	down   bool
}

// New makes a link to a server, which takes its end of each connection. Sent is asked
// what becomes of each command, or of several that were written at once; it must not
// block, nor change them.
func New(r *rand.Rand, serve func(net.Conn), sent func(command []byte) Fate) *Link {
	return &Link{rand: r, serve: serve, sent: sent}
}

// Dial connects. On a silent link it waits until the link speaks again; where nobody
// listens it fails.
func (l *Link) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	for {
		l.mu.Lock()
		silent, down, delay := l.silent, l.down, l.delayLocked()
		l.mu.Unlock()
		if silent == nil {
			if err := sleep(ctx, delay); err != nil {
				return nil, err
			}
			if down || l.isRefusing() { // or it would survive a Cut that came meanwhile
				return nil, &net.OpError{Op: "dial", Net: "simulated", Err: syscall.ECONNREFUSED}
			}
			return l.connect(), nil
		}
		select {
		case <-silent:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "simulated", Err: ctx.Err()}
		}
	}
}

func (l *Link) connect() net.Conn {
	l.mu.Lock()
	c := &conn{link: l}
	c.up.init(rand.New(rand.NewPCG(l.rand.Uint64(), 1)), l.RoundTrip, l.silent != nil)
	c.down.init(rand.New(rand.NewPCG(l.rand.Uint64(), 2)), l.RoundTrip, l.silent != nil)
	c.up.arrived = c.down.slow
	l.conns = append(l.conns, c)
	l.mu.Unlock()
	l.serve((*serverEnd)(c))
	return c
}

// SetRoundTrip changes RoundTrip for all that is sent from now on.
func (l *Link) SetRoundTrip(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.RoundTrip = d
	for _, c := range l.conns {
		c.up.setRoundTrip(d)
		c.down.setRoundTrip(d)
	}
}

// Connections returns how many connections have been opened.
func (l *Link) Connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns)
}

// Silence has nothing arrive any more, on either side, until Speak. Nobody is told.
func (l *Link) Silence() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.silent != nil {
		return
	}
	l.silent = make(chan struct{})
	for _, c := range l.conns {
		c.up.hold(true)
		c.down.hold(true)
	}
}

// Speak ends Silence. What was written meanwhile arrives within late, connection by
// connection, as the kernel's pauses between its attempts grow with an outage.
func (l *Link) Speak(late time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.silent == nil {
		return
	}
	close(l.silent)
	l.silent = nil
	for _, c := range l.conns {
		after := l.delayLocked()
		if late > 0 {
			after += time.Duration(l.rand.Int64N(int64(late)))
		}
		c.up.release(after)
		c.down.release(after)
	}
}

// Drop has nothing arrive any more on the open connections, as if a firewall had forgotten them. New connections work.
func (l *Link) Drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.up.hold(true)
		c.down.hold(true)
	}
}

// Freeze is what a stopped process does: what it has written arrives, what it writes
// from now on is sent, and what it is sent is read, when it goes on.
func (l *Link) Freeze() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.silent != nil {
		return
	}
	l.silent = make(chan struct{})
	for _, c := range l.conns {
		c.up.hold(false)
		c.down.hold(true)
	}
}

// Cut ends all connections. What was on its way to the server arrives all the same, or
// is lost with them.
func (l *Link) Cut(arrives bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.cut(arrives)
	}
}

// Refuse says whether the server's port is closed.
func (l *Link) Refuse(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = down
}

func (l *Link) isRefusing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.down
}

func (l *Link) delayLocked() time.Duration { return delay(l.rand, l.RoundTrip) }

// delay draws the time that a packet takes in one direction.
func delay(r *rand.Rand, roundTrip time.Duration) time.Duration {
	if roundTrip == 0 {
		return fastest + time.Duration(r.Int64N(int64(spread)))
	}
	jitter := roundTrip / 40
	return roundTrip/2 - jitter + time.Duration(r.Int64N(int64(2*jitter)+1))
}

func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
