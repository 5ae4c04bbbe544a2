package primitives

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// retryReadTimeout leaves time for two retries within the command timeout.
const retryReadTimeout = 1200 * time.Millisecond

// longLease keeps renewals and expiry out of a test.
var longLease = holdfast.WithLease(time.Hour)

// via returns a client with a proxy of its own, which notices a lost reply after retryReadTimeout.
func (s scene) via(opts ...holdfast.Option) (*faultproxy.Proxy, *holdfast.Client) {
	p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = retryReadTimeout })
	return p, s.Client(rdb, opts...)
}

// disconnect breaks the connections of a client, and refuses new ones.
func (s scene) disconnect(c *holdfast.Client) {
	s.Link(c).Refuse(true)
	s.Link(c).Cut(false)
}

// ended blocks until a context of a hold or permit is done, and returns the cause.
func (s scene) ended(ctx context.Context) error {
	s.Helper()
	redistest.Receive(s, ctx.Done(), "the context ends")
	return context.Cause(ctx)
}

// detach acquires l and returns a handle of the hold.
func (s scene) detach(l holdfast.Locker) string {
	s.Helper()
	handle, err := s.must(l.Lock(s.Ctx)).Detach()
	require.NoError(s, err)
	return handle
}

// timeout returns a context that expires after d.
func (s scene) timeout(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.Ctx, d)
	s.Cleanup(cancel)
	return ctx
}

// holders returns the fields of a lock's key.
func (s scene) holders(name string) map[string]string {
	s.Helper()
	fields, err := s.Admin.HGetAll(s.Ctx, name).Result()
	require.NoError(s, err)
	return fields
}

// deliver lets the requests run that the proxy holds until arrives is closed.
func (s scene) deliver(arrives chan struct{}) {
	s.Helper()
	var ran atomic.Bool
	s.Servers[0].AfterCommand(func(cmd []string) { ran.CompareAndSwap(false, anyScript(cmd)) })
	close(arrives)
	time.Sleep(bubble.Moment)
	require.True(s, ran.Load(), "the delayed command has run")
}

// naming matches the commands that have key as an argument.
func naming(key string) faultproxy.Match {
	return func(cmd []string) bool { return slices.Contains(cmd, key) }
}

// asyncErr is bubble.Async for a call that returns no hold.
func asyncErr(f func() error) <-chan bubble.Result {
	return bubble.Async(func() (*holdfast.Hold, error) { return nil, f() })
}

// blocked is bubble.Async for a call that is still blocked after a moment.
func (s scene) blocked(f func() (*holdfast.Hold, error)) <-chan bubble.Result {
	s.Helper()
	c := bubble.Async(f)
	time.Sleep(bubble.Moment)
	require.Empty(s, c, "the call blocks")
	return c
}

// soon returns the result of a call, which must end within a moment.
func (s scene) soon(c <-chan bubble.Result) (*holdfast.Hold, error) {
	s.Helper()
	select {
	case r := <-c:
		return r.Hold, r.Err
	case <-time.After(bubble.Moment):
		s.Fatal("the call is still blocked")
		return nil, nil
	}
}

// lockers return a lock of each kind.
var lockers = map[string]func(c *holdfast.Client) holdfast.Locker{
	"plain":  func(c *holdfast.Client) holdfast.Locker { return c.Lock("n") },
	"fair":   func(c *holdfast.Client) holdfast.Locker { return c.FairLock("n") },
	"fenced": func(c *holdfast.Client) holdfast.Locker { return c.FencedLock("n") },
	"spin":   func(c *holdfast.Client) holdfast.Locker { return c.SpinLock("n", nil) },
	"read":   func(c *holdfast.Client) holdfast.Locker { return c.RWLock("n").Read() },
	"write":  func(c *holdfast.Client) holdfast.Locker { return c.RWLock("n").Write() },
	"multi":  func(c *holdfast.Client) holdfast.Locker { return c.MultiLock(c.Lock("n"), c.Lock("o")) },
}
