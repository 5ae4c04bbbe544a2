//go:build verify

package outages

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/rlimiter"
)

const (
	commandTimeout = 3 * time.Second // the default of WithCommandTimeout
	// slack is what a busy machine may add.
	slack = time.Second
	// hangTimeout is how long to wait for a call that exceeds its limit.
	hangTimeout = time.Minute
)

// call is a call that doesn't wait for other holders.
type call struct {
	name string
	// prepare does the setup while the link works, and returns the call.
	prepare func(ctx context.Context, c *holdfast.Client, name string) (func(context.Context) error, error)
}

var calls = []call{
	{"Lock.TryLock", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Lock(name).TryLock(ctx)
		return err
	})},
	{"Lock.TryLock of a name that somebody holds", holding(func(ctx context.Context, c *holdfast.Client, h *holdfast.Hold) error {
		_, err := c.Lock(h.Name()).TryLock(ctx)
		return err
	})},
	{"FairLock.TryLock", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.FairLock(name).TryLock(ctx)
		return err
	})},
	{"RWLock.Read.TryLock", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.RWLock(name).Read().TryLock(ctx)
		return err
	})},
	{"Lock.IsLocked", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Lock(name).IsLocked(ctx)
		return err
	})},
	{"Lock.ForceUnlock", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Lock(name).ForceUnlock(ctx)
		return err
	})},
	{"Hold.Unlock", holding(func(ctx context.Context, _ *holdfast.Client, h *holdfast.Hold) error { return h.Unlock(ctx) })},
	{"Hold.Extend", holding(func(ctx context.Context, _ *holdfast.Client, h *holdfast.Hold) error {
		return h.Extend(ctx, time.Minute)
	})},
	{"Hold.Detach", holding(func(_ context.Context, _ *holdfast.Client, h *holdfast.Hold) error {
		_, err := h.Detach()
		return err
	})},
	{"Client.Resume", func(ctx context.Context, c *holdfast.Client, name string) (func(context.Context) error, error) {
		h, err := c.Lock(name).Lock(ctx)
		if err != nil {
			return nil, err
		}
		handle, err := h.Detach()
		return func(ctx context.Context) error {
			_, err := c.Resume(ctx, handle)
			return err
		}, err
	}},
	{"Client.Inspect", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Inspect(ctx, name)
		return err
	})},
	{"Semaphore.TryAcquire", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Semaphore(name).TryAcquire(ctx, 1)
	})},
	{"Semaphore.Release", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Semaphore(name).Release(ctx, 1)
	})},
	{"Semaphore.Drain", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Semaphore(name).Drain(ctx)
		return err
	})},
	{"Semaphore.AddPermits", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Semaphore(name).AddPermits(ctx, 1)
	})},
	{"ExpirableSemaphore.TryAcquire", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.ExpirableSemaphore(name).TryAcquire(ctx)
		return err
	})},
	{"Latch.CountDown", free(func(ctx context.Context, c *holdfast.Client, name string) error { return c.Latch(name).CountDown(ctx) })},
	{"Latch.TryAwait", free(func(ctx context.Context, c *holdfast.Client, name string) error { return c.Latch(name).TryAwait(ctx) })},
	{"RateLimiter.TryAcquire", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.RateLimiter(name).TryAcquire(ctx, 1)
	})},
	{"RateLimiter.SetRate", free(func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.RateLimiter(name).SetRate(ctx, rlimiter.Overall, 1, time.Second)
	})},
}

// free is a call that needs no setup.
func free(f func(context.Context, *holdfast.Client, string) error) func(context.Context, *holdfast.Client, string) (func(context.Context) error, error) {
	return func(_ context.Context, c *holdfast.Client, name string) (func(context.Context) error, error) {
		return func(ctx context.Context) error { return f(ctx, c, name) }, nil
	}
}

// holding is a call that needs the lock to be held.
func holding(f func(context.Context, *holdfast.Client, *holdfast.Hold) error) func(context.Context, *holdfast.Client, string) (func(context.Context) error, error) {
	return func(ctx context.Context, c *holdfast.Client, name string) (func(context.Context) error, error) {
		h, err := c.Lock(name).Lock(ctx)
		return func(ctx context.Context) error { return f(ctx, c, h) }, err
	}
}

// While packets are dropped, a non-waiting call returns within the command timeout, even if its context has no
// deadline. That holds whether it has a connection or must dial.
func TestLimitsOfCalls(t *testing.T) {
	t.Parallel()
	l := newLink(t)
	type trial struct {
		name   string
		client *holdfast.Client
		call   func(context.Context) error
	}
	var trials []trial
	for i, call := range calls {
		for _, how := range []string{"on an open connection", "has to dial"} {
			c, rdb := plain(t, l)
			f, err := call.prepare(t.Context(), c, fmt.Sprintf("limits-%d-%s", i, how))
			require.NoError(t, err, call.name)
			connection := rdb.Conn() // makes one, or takes the only one
			defer connection.Close()
			require.NoError(t, connection.Ping(t.Context()).Err())
			if how != "has to dial" {
				require.NoError(t, connection.Close())
			}
			trials = append(trials, trial{call.name + ", " + how, c, f})
		}
	}
	require.NoError(t, l.Break())

	var wg sync.WaitGroup
	for _, tr := range trials {
		wg.Go(func() {
			from := time.Now()
			err := tr.call(context.Background())
			if took := time.Since(from); took > commandTimeout+slack {
				t.Errorf("%s: returned after %.1f s: %v", tr.name, took.Seconds(), err)
			}
			_ = tr.client.Close() // here, since each takes a while
		})
	}
	allReturn(t, l, &wg)
}

// allReturn waits for calls. If they hang, it restores the link so that they can finish.
func allReturn(t *testing.T, l *wire.Link, calls *sync.WaitGroup) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		calls.Wait()
		close(done)
	}()
	select {
	case <-done:
		return
	case <-time.After(hangTimeout):
		t.Errorf("some calls hang for %v, until the link is back", hangTimeout)
	}
	require.NoError(t, l.Mend())
	<-done
}
