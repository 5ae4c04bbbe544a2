package wait

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	poll           = 5 * time.Second
	commandTimeout = 3 * time.Second
	name           = "n"
)

// sub is a subscription of the bench's bus.
type sub struct {
	b           *bench
	ready, wake chan struct{}
	closed      bool // guarded by b.mu
}

func (s *sub) Ready() <-chan struct{} { return s.ready }
func (s *sub) Wake() <-chan struct{}  { return s.wake }

func (s *sub) Close() {
	s.b.mu.Lock()
	defer s.b.mu.Unlock()
	s.closed = true
}

// attemptLog is one question that reached the server.
type attemptLog struct {
	who string
	at  time.Duration
}

// bench is a loop in a bubble, on a server made of a function and a bus that
// the test rings.
type bench struct {
	*Loop
	created time.Time
	closed  chan struct{}

	mu          sync.Mutex
	unconfirmed bool // subscriptions aren't confirmed until the test does it
	subs        []*sub
	log         []attemptLog
	handler     func(ctx context.Context, who string, until time.Time) (Outcome, error)
}

func newBench(handler func(ctx context.Context, who string, until time.Time) (Outcome, error)) *bench {
	b := &bench{created: time.Now(), closed: make(chan struct{}), handler: handler}
	b.Loop = &Loop{Subscribe: b.subscribe, Poll: poll, CommandTimeout: commandTimeout, Closed: b.closed}
	return b
}

// replies answers every try the same.
func replies(out Outcome, err error) func(context.Context, string, time.Time) (Outcome, error) {
	return func(context.Context, string, time.Time) (Outcome, error) { return out, err }
}

func (b *bench) subscribe(string) Subscription {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &sub{b: b, ready: make(chan struct{}), wake: make(chan struct{}, 1)}
	if !b.unconfirmed {
		close(s.ready)
	}
	b.subs = append(b.subs, s)
	return s
}

// publish wakes whoever is subscribed.
func (b *bench) publish() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.subs {
		if s.closed {
			continue
		}
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// confirm confirms all subscriptions made while the bench was deaf.
func (b *bench) confirm() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unconfirmed = false
	for _, s := range b.subs {
		close(s.ready)
	}
}

func (b *bench) subscriptions() (open, made int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.subs {
		if !s.closed {
			open++
		}
	}
	return open, len(b.subs)
}

// attempts takes the questions asked since the last call.
func (b *bench) attempts() []attemptLog {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := b.log
	b.log = nil
	return out
}

func (b *bench) now() time.Duration { return time.Since(b.created) }

// tryFunc makes the way in which one waiter asks.
func (b *bench) tryFunc(who string) func(context.Context, time.Time) (Outcome, error) {
	return func(ctx context.Context, until time.Time) (Outcome, error) {
		b.mu.Lock()
		b.log = append(b.log, attemptLog{who, b.now()})
		handler := b.handler
		b.mu.Unlock()
		return handler(ctx, who, until)
	}
}

// call is one acquisition in flight.
type call struct {
	b        *bench
	err      error         // once it is over
	at       time.Duration // likewise: when that was
	finished bool          // guarded by b.mu
}

func (c *call) done() bool {
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	return c.finished
}

// blocking and within are acquisitions that stand in line.
func (b *bench) blocking(who string) Spec {
	return Spec{Name: name, QueueKey: name, Channel: "c", Blocking: true, Try: b.tryFunc(who)}
}

func (b *bench) within(who string, d time.Duration) Spec {
	return Spec{Name: name, QueueKey: name, Channel: "c", Wait: d, Try: b.tryFunc(who)}
}

// start begins an acquisition and returns when it sleeps or is over.
func (b *bench) start(ctx context.Context, s Spec) *call {
	c := &call{b: b}
	go func() {
		err := b.Acquire(ctx, s)
		b.mu.Lock()
		defer b.mu.Unlock()
		c.err, c.at, c.finished = err, b.now(), true
	}()
	synctest.Wait()
	return c
}

func (b *bench) requireIdle(t *testing.T) {
	t.Helper()
	open, _ := b.subscriptions()
	require.Zero(t, open, "subscriptions are left")
	require.Empty(t, b.queues, "lines are left")
}

// lock is a server with one lock.
type lock struct {
	mu    sync.Mutex
	held  bool
	ttl   time.Duration // of a refusal
	lease time.Duration // of a grant
}

func (l *lock) try(context.Context, string, time.Time) (Outcome, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held {
		return Outcome{TTL: l.ttl}, nil
	}
	l.held = true
	return Outcome{Granted: true, TTL: l.lease}, nil
}

func (l *lock) free() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = false
}

func heldLock() *lock { return &lock{held: true, ttl: -1, lease: time.Hour} }

// release frees l, tells it, and returns when everybody has reacted.
func (b *bench) release(l *lock) {
	l.free()
	b.publish()
	synctest.Wait()
}

func times(attempts []attemptLog) []time.Duration {
	var ts []time.Duration
	for _, a := range attempts {
		ts = append(ts, a.at)
	}
	return ts
}

func waiterNames(attempts []attemptLog) []string {
	var ws []string
	for _, a := range attempts {
		ws = append(ws, a.who)
	}
	return slices.Compact(ws)
}
