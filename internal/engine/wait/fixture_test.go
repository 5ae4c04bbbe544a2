package wait

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

const (
	poll           = 5 * time.Second
	commandTimeout = 3 * time.Second
	name           = "n"
)

// sub is a fake subscription.
type sub struct {
	b           *fixture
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

// attemptLog records one attempt that reached the fake server.
type attemptLog struct {
	who string
	at  time.Duration
}

// fixture is a Loop for a synctest bubble. A function plays the server, and the test publishes the messages.
type fixture struct {
	*Loop
	created time.Time
	closed  chan struct{}

	mu          sync.Mutex
	unconfirmed bool // new subscriptions stay unconfirmed until confirm
	subs        []*sub
	log         []attemptLog
	handler     func(ctx context.Context, who string, until time.Time) (Outcome, error)
}

func newFixture(handler func(ctx context.Context, who string, until time.Time) (Outcome, error)) *fixture {
	b := &fixture{created: time.Now(), closed: make(chan struct{}), handler: handler}
	b.Loop = &Loop{Poll: poll, CommandTimeout: commandTimeout, Drain: drain.New(drain.Config{}), ReplyTime: func() time.Duration { return 0 }}
	b.Drain.Stopped, b.Drain.Closed = b.closed, b.closed
	b.Scheduler = &sched.Scheduler{
		ClientID:          "client",
		Poll:              poll,
		Subscribe:         b.subscribe,
		RoundTrip:         func() time.Duration { return roundTrip },
		CountsSubscribers: func() bool { return true },
		Go:                func(f func()) bool { go f(); return true },
		Done:              b.closed,
	}
	return b
}

// replies returns a handler with the same reply to every attempt.
func replies(out Outcome, err error) func(context.Context, string, time.Time) (Outcome, error) {
	return func(context.Context, string, time.Time) (Outcome, error) { return out, err }
}

func (b *fixture) subscribe(string) sched.Subscription {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &sub{b: b, ready: make(chan struct{}), wake: make(chan struct{}, 1)}
	if !b.unconfirmed {
		close(s.ready)
	}
	b.subs = append(b.subs, s)
	return s
}

// publish wakes all subscribers.
func (b *fixture) publish() {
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

// confirm confirms the subscriptions that were made while unconfirmed was set.
func (b *fixture) confirm() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unconfirmed = false
	for _, s := range b.subs {
		close(s.ready)
	}
}

func (b *fixture) subscriptions() (open, made int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.subs {
		if !s.closed {
			open++
		}
	}
	return open, len(b.subs)
}

// attempts returns the attempts since the last call.
func (b *fixture) attempts() []attemptLog {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := b.log
	b.log = nil
	return out
}

func (b *fixture) now() time.Duration { return time.Since(b.created) }

// tryFunc returns the Spec.Try of one waiter.
func (b *fixture) tryFunc(who string) func(context.Context, time.Time) (Outcome, error) {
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
	b        *fixture
	err      error         // set when it finishes
	at       time.Duration // when it finished
	finished bool          // guarded by b.mu
}

func (c *call) done() bool {
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	return c.finished
}

// blocking and within return specs with and without a limit.
func (b *fixture) blocking(who string) Spec {
	return Spec{Name: name, Channel: "c", Blocking: true, Try: b.tryFunc(who)}
}

func (b *fixture) within(who string, d time.Duration) Spec {
	return Spec{Name: name, Channel: "c", Wait: d, Try: b.tryFunc(who)}
}

// start begins an acquisition, and returns when it blocks or finishes.
func (b *fixture) start(ctx context.Context, s Spec) *call {
	return b.run(func() error { return b.Acquire(ctx, s) })
}

// run calls f on a goroutine, and returns when it blocks or finishes.
func (b *fixture) run(f func() error) *call {
	c := &call{b: b}
	go func() {
		err := f()
		b.mu.Lock()
		defer b.mu.Unlock()
		c.err, c.at, c.finished = err, b.now(), true
	}()
	synctest.Wait()
	return c
}

func (b *fixture) requireIdle(t *testing.T) {
	t.Helper()
	synctest.Wait()
	open, _ := b.subscriptions()
	require.Zero(t, open, "subscriptions leaked")
	require.Empty(t, b.queues, "queues leaked")
}

// lock is a server with one lock.
type lock struct {
	mu    sync.Mutex
	held  bool
	ttl   time.Duration // of a busy reply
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

// release frees l, publishes a message, and waits until all waiters have reacted.
func (b *fixture) release(l *lock) {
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
