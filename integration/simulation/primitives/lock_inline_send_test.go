package primitives

import (
	"context"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// inlineTimeout is the longest that a caller waits for the reply to an inline command.
const inlineTimeout = 50 * time.Millisecond

// onCaller counts the commands sent on the test's goroutine, and can panic in some.
type onCaller struct{ own, others, panics atomic.Int32 }

func (*onCaller) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*onCaller) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *onCaller) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if !strings.Contains(string(debug.Stack()), "testing.tRunner") {
			h.others.Add(1)
		} else if h.own.Add(1); h.panics.CompareAndSwap(1, 0) {
			panic("a hook of the user's")
		}
		return next(ctx, cmd)
	}
}

// pairs acquires and releases l n times. The client then knows that its server is fast.
func (s scene) pairs(l holdfast.Locker, n int) {
	s.Helper()
	for range n {
		require.NoError(s, l.Do(s.Context(), func(context.Context) error { return nil }))
	}
}

// quickServer returns a lock whose server takes no time.
func quickServer(s scene, deadlines bool) (*onCaller, holdfast.Locker) {
	h := &onCaller{}
	rdb := s.Dial(0, bubble.Instant, func(o *redis.Options) { o.ContextTimeoutEnabled = deadlines })
	rdb.AddHook(h)
	l := s.Client(rdb).Lock("n")
	s.pairs(l, 1)
	synctest.Wait()
	h.own.Store(0)
	h.others.Store(0)
	return h, l
}

// With a fast server, a lone caller sends its commands inline, because switching goroutines would take as long as
// the round trip. This requires a go-redis client whose reads respect context deadlines.
func TestLoneCallerSendsInline(t *testing.T) {
	playEach(t, 1, map[string]bool{"with deadlines": true, "without": false}, func(s scene, deadlines bool) {
		h, l := quickServer(s, deadlines)
		s.pairs(l, 5)
		used, unused := &h.own, &h.others
		if !deadlines {
			used, unused = unused, used
		}
		require.EqualValues(s, 10, used.Load())
		require.Zero(s, unused.Load())
	})
}

// A caller may recover from a panic, as net/http does. A panic in a hook counts as a lost reply, and the lock stays
// usable.
func TestPanicInAHookLeavesTheLockUsable(t *testing.T) {
	play(t, func(s scene) {
		h, l := quickServer(s, true)
		h.panics.Store(1)
		s.pairs(l, 2)
		require.Zero(s, h.panics.Load())
	})
}

// If a fast server becomes unresponsive, a lone caller's timeouts hold like those of any other.
func TestLoneCallerCanCancelOnAnUnresponsiveServer(t *testing.T) {
	play(t, func(s scene) {
		p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = 20 * time.Second })
		c := s.Client(rdb)
		s.pairs(c.Lock("n"), 1)
		h := s.must(c.Lock("n").Lock(s.Ctx))
		stall(s, p)
		start := time.Now()
		require.ErrorIs(s, h.Unlock(context.Background()), holdfast.ErrUncertain)
		require.WithinRange(s, time.Now(), start.Add(commandTimeout), start.Add(commandTimeout+inlineTimeout))
		start = time.Now()
		require.ErrorIs(s, bubble.ErrOf(c.Lock("other").Lock(s.timeout(bubble.Moment))), context.DeadlineExceeded)
		s.RequireElapsed(start, bubble.Moment, 0, "Lock returned")
	})
}

// Close waits for a lone caller's inline command and releases what it was granted. Otherwise the lock would be
// blocked until its lease expired.
func TestInlineGrantIsReleasedByClose(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		l := c.Lock("n")
		s.pairs(l, 2)
		time.Sleep(bubble.Moment)
		granted := p.Add(faultproxy.Rule{Match: s.sending("acquire.lua"), Times: 1, Do: faultproxy.Delay(bubble.Moment)})
		call := bubble.Async(func() (*holdfast.Hold, error) { return l.TryLock(s.Context()) })
		<-granted.Done()
		require.NoError(s, c.Close())
		require.Empty(s, s.keys(""))
		require.ErrorIs(s, bubble.ErrOf(s.soon(call)), holdfast.ErrClosed)
	})
}
