package primitives

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	// lockName is the name of the lock under test.
	lockName = "it"
	// noWait is the Wait of a caller that doesn't give up.
	noWait = time.Hour
)

// connectVia returns a client behind a fault proxy. Its read timeout leaves time for retries.
func connectVia(s scene, opts ...holdfast.Option) (*faultproxy.Proxy, *holdfast.Client) {
	p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = shortReadTimeout })
	return p, s.Client(rdb, opts...)
}

const shortReadTimeout = 500 * time.Millisecond

// once injects a fault into the next call of a script.
func once(s scene, p *faultproxy.Proxy, script string, do faultproxy.Action) *faultproxy.Fault {
	return p.Add(faultproxy.Rule{Match: scripttest.Sends(s, script), Times: 1, Do: do})
}

func as(s scene, owner string) context.Context { return holdfast.WithOwnerID(s.Ctx, owner) }

// take acquires a lock that must be free.
func take(s scene, ctx context.Context, l rlock.Locker, opts ...rlock.Option) *rlock.Hold {
	s.Helper()
	h, err := l.TryLock(ctx, opts...)
	require.NoError(s, err)
	return h
}

func requireBusy(s scene, ctx context.Context, l rlock.Locker, opts ...rlock.Option) {
	s.Helper()
	_, err := l.TryLock(ctx, opts...)
	require.ErrorIs(s, err, holdfast.ErrNotAcquired)
}

// waiter is a call of Lock on its own goroutine.
type waiter struct {
	s    scene
	done chan struct{}
	hold *rlock.Hold
	err  error
}

func start(s scene, ctx context.Context, l rlock.Locker, opts ...rlock.Option) *waiter {
	w := &waiter{s: s, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		w.hold, w.err = l.Lock(ctx, opts...)
	}()
	return w
}

// queue starts a call that must block, and lets it settle.
func queue(s scene, ctx context.Context, l rlock.Locker, opts ...rlock.Option) *waiter {
	s.Helper()
	w := start(s, ctx, l, opts...)
	time.Sleep(settle)
	w.requireBlocked()
	return w
}

func (w *waiter) requireBlocked() {
	w.s.Helper()
	select {
	case <-w.done:
		w.s.Fatalf("the call has returned: %v", w.err)
	default:
	}
}

// result blocks until the call returns.
func (w *waiter) result() error {
	w.s.Helper()
	redistest.Receive(w.s, w.done, "the call returns")
	return w.err
}

// granted blocks until the call returns a hold.
func (w *waiter) granted() *rlock.Hold {
	w.s.Helper()
	require.NoError(w.s, w.result())
	return w.hold
}

// requireNothingLeft requires that no server has a key of the lock, except for a fencing token.
func requireNothingLeft(s scene) {
	s.Helper()
	for _, srv := range s.Servers {
		var keys []string
		srv.Exclusively(func() { keys = srv.DB().Keys() })
		require.Empty(s, slices.DeleteFunc(keys, func(key string) bool {
			return !strings.HasPrefix(key, lockName) && !strings.Contains(key, "{"+lockName) || strings.HasPrefix(key, "redisson_lock_token:")
		}))
	}
}

// record returns a function that reports when the first server has run the script with the given name.
func record(s scene, script string) func() []time.Time {
	var times []time.Time
	srv, matches := s.Servers[0], scripttest.Sends(s, script)
	srv.AfterCommand(func(cmd []string) {
		if matches(cmd) {
			times = append(times, time.Now())
		}
	})
	return func() (at []time.Time) {
		srv.Exclusively(func() { at = slices.Clone(times) })
		return at
	}
}

// giveUp is a way in which a waiter of client c leaves.
type giveUp struct {
	err error
	end func(c *holdfast.Client, cancel context.CancelFunc) error // nil if the wait times out
}

var giveUps = map[string]giveUp{
	"Wait":     {err: holdfast.ErrNotAcquired},
	"deadline": {err: context.DeadlineExceeded},
	"cancel":   {context.Canceled, func(_ *holdfast.Client, cancel context.CancelFunc) error { cancel(); return nil }},
	"Close":    {holdfast.ErrClosed, func(c *holdfast.Client, _ context.CancelFunc) error { return c.Close() }},
	"Shutdown": {holdfast.ErrClosed, func(c *holdfast.Client, _ context.CancelFunc) error { return c.Shutdown(context.Background()) }},
}

// queue starts a waiter for l that gives up after 900 ms, before its client writes a report.
// The result blocks until then, and returns that time.
func (g giveUp) queue(s scene, c *holdfast.Client, l rlock.Locker) (leave func() time.Time) {
	s.Helper()
	const after = 900 * time.Millisecond
	at, wait, timeout := time.Now().Add(after), noWait, noWait
	switch {
	case g.end != nil:
	case errors.Is(g.err, holdfast.ErrNotAcquired):
		wait = after
	default:
		timeout = after
	}
	ctx, cancel := context.WithTimeout(s.Ctx, timeout)
	s.Cleanup(cancel)
	w := queue(s, ctx, l, rlock.Wait(wait))
	return func() time.Time {
		s.Helper()
		time.Sleep(time.Until(at))
		if g.end != nil {
			require.NoError(s, g.end(c, cancel))
		}
		require.ErrorIs(s, w.result(), g.err)
		return at
	}
}
