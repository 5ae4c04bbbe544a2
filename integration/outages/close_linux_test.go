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
)

const (
	closeLimit = 2 * time.Second
	// grace is how long a call that Close interrupts may take to return.
	grace = 100 * time.Millisecond
	// inFlight is how long calls have been waiting for a reply when their client is closed.
	inFlight = 500 * time.Millisecond
)

// opened makes a client with a connection of its own.
func opened(t *testing.T, l *wire.Link) *holdfast.Client {
	t.Helper()
	c, err := holdfast.Open("redis://" + l.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() }) // closed by the test
	return c
}

// clients are made in both ways: on a go-redis client with default options, and by Open.
func clients(t *testing.T, l *wire.Link) map[string]*holdfast.Client {
	t.Helper()
	c, _ := plain(t, l)
	return map[string]*holdfast.Client{"New": c, "Open": opened(t, l)}
}

// Close returns in time while packets are dropped, even with holds and calls in flight. No call outlives it.
func TestLimitsOfClose(t *testing.T) {
	t.Parallel()
	l := newLink(t)
	var wg sync.WaitGroup
	var trials []func()
	for how, c := range clients(t, l) {
		_, err := c.Lock("close-idle-" + how).Lock(t.Context())
		require.NoError(t, err)
		trials = append(trials, func() { closeInTime(t, how+", idle", c) })
	}
	for how, c := range clients(t, l) {
		h, err := c.Lock("close-busy-" + how).Lock(t.Context())
		require.NoError(t, err)
		trials = append(trials, func() {
			calls := endless(c, h)
			ended := make([]time.Time, len(calls))
			var running sync.WaitGroup
			for i, f := range calls {
				running.Go(func() {
					f.call(context.Background())
					ended[i] = time.Now()
				})
			}
			pause(inFlight)
			closed := closeInTime(t, how+", with calls in flight", c)
			running.Wait()
			for i, f := range calls {
				if late := ended[i].Sub(closed); late > grace {
					t.Errorf("%s: %s returned %.1f s after Close", how, f.name, late.Seconds())
				}
			}
		})
	}
	require.NoError(t, l.Break())
	for _, f := range trials {
		wg.Go(f)
	}
	allReturn(t, l, &wg)
}

func closeInTime(t *testing.T, how string, c *holdfast.Client) (closed time.Time) {
	from := time.Now()
	err := c.Close()
	closed = time.Now()
	if took := closed.Sub(from); took > closeLimit+slack {
		t.Errorf("%s: Close returned after %.1f s: %v", how, took.Seconds(), err)
	}
	return closed
}

// endless returns calls that get no reply before their client, which holds h, is closed.
func endless(c *holdfast.Client, h *holdfast.Hold) []namedCall {
	name := h.Name()
	return []namedCall{
		{"Lock.Lock", func(ctx context.Context) { _, _ = c.Lock(name).Lock(ctx) }},
		{"Lock.TryLock", func(ctx context.Context) { _, _ = c.Lock(name).TryLock(ctx) }},
		{"Lock.IsLocked", func(ctx context.Context) { _, _ = c.Lock(name).IsLocked(ctx) }},
		{"Hold.Unlock", func(ctx context.Context) { _ = h.Unlock(ctx) }},
		{"Semaphore.Acquire", func(ctx context.Context) { _ = c.Semaphore(name+":permits").Acquire(ctx, 1) }},
		{"Semaphore.Release", func(ctx context.Context) { _ = c.Semaphore(name+":permits").Release(ctx, 1) }},
		{"ExpirableSemaphore.Acquire", func(ctx context.Context) { _, _ = c.ExpirableSemaphore(name + ":leases").Acquire(ctx) }},
		{"Latch.CountDown", func(ctx context.Context) { _ = c.Latch(name + ":latch").CountDown(ctx) }},
		{"Latch.Await", func(ctx context.Context) { _ = c.Latch(name + ":latch").Await(ctx) }},
		{"RateLimiter.Acquire", func(ctx context.Context) { _ = c.RateLimiter(name+":rate").Acquire(ctx, 1) }},
	}
}

type namedCall struct {
	name string
	call func(context.Context)
}

// Shutdown returns soon after its context is done, and reports the releases that got no reply.
func TestLimitsOfShutdown(t *testing.T) {
	t.Parallel()
	l := newLink(t)
	type trial struct {
		how  string
		c    *holdfast.Client
		name string
	}
	var trials []trial
	for how, c := range clients(t, l) {
		name := "shutdown-" + how
		for i := range 3 {
			h, err := c.Lock(fmt.Sprint(name, i)).Lock(t.Context())
			require.NoError(t, err)
			context.AfterFunc(h.Context(), func() { _ = h.Unlock(h.Context()) }) // Shutdown reports the failure
		}
		trials = append(trials, trial{how, c, name})
	}
	require.NoError(t, l.Break())

	var wg sync.WaitGroup
	for _, tr := range trials {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			defer cancel()
			from := time.Now()
			err := tr.c.Shutdown(ctx)
			if took := time.Since(from); took > 2*time.Second+closeLimit+slack {
				t.Errorf("%s: Shutdown with 2 s returned after %.1f s: %v", tr.how, took.Seconds(), err)
			}
			if err == nil {
				t.Errorf("%s: Shutdown reports that everything was released", tr.how)
			}
		})
	}
	allReturn(t, l, &wg)
}
