package primitives

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// With an unresponsive server, no call outlasts its timeout, even if the read timeout of go-redis is longer. Close
// and Shutdown return, and no call continues after them.
func TestUnresponsiveServerBlocksNoCall(t *testing.T) {
	type variant struct{ deadlines, shutdown bool }
	playEach(t, 1, map[string]variant{
		"Close": {false, false}, "Shutdown": {false, true}, "Close with deadlines": {true, false}, "Shutdown with deadlines": {true, true},
	}, func(s scene, v variant) {
		const timeout, closeTimeout = time.Second, 2100 * time.Millisecond
		p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ContextTimeoutEnabled = v.deadlines })
		c, err := holdfast.New(rdb, holdfast.WithCommandTimeout(timeout))
		require.NoError(s, err)
		h := s.lock(c.Lock("n"))
		p.Blackhole(true)

		for what, call := range map[string]func() error{
			"TryLock":     func() error { return bubble.ErrOf(c.Lock("other").TryLock(s.Ctx)) },
			"IsLocked":    func() error { return bubble.ErrOf(c.Lock("other").IsLocked(s.Ctx)) },
			"ForceUnlock": func() error { return bubble.ErrOf(c.Lock("other").ForceUnlock(s.Ctx)) },
			"Extend":      func() error { return h.Extend(s.Ctx, time.Minute) },
		} {
			start := time.Now()
			require.ErrorIs(s, call(), holdfast.ErrUnavailable, what)
			s.RequireElapsed(start, timeout, 0, what+" failed")
		}
		waiter := s.waiter(c.Lock("other"))
		synctest.Wait()

		start := time.Now()
		if v.shutdown {
			ctx, cancel := context.WithTimeout(s.Ctx, timeout)
			defer cancel()
			require.ErrorIs(s, c.Shutdown(ctx), holdfast.ErrUncertain)
			require.LessOrEqual(s, time.Since(start), timeout+200*time.Millisecond)
		} else {
			require.NoError(s, c.Close())
			require.LessOrEqual(s, time.Since(start), closeTimeout)
		}
		synctest.Wait()
		require.Len(s, waiter, 1, "a call outlives its client")
		require.ErrorIs(s, (<-waiter).Err, holdfast.ErrClosed)
	})
}
