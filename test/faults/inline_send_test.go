package faults

import (
	"context"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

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

func quickServer(t *testing.T, mod func(*redis.Options)) (*onCaller, holdfast.Locker) {
	h := &onCaller{}
	rdb := redistest.For(t).Client(t, mod)
	rdb.AddHook(h)
	l := newClient(t, rdb, holdfast.WithLease(never)).Lock(t.Name())
	require.NoError(t, l.Do(t.Context(), func(context.Context) error { return nil })) // records a fast reply
	h.own.Store(0)
	h.others.Store(0)
	return h, l
}

// With a fast server, a lone caller sends its commands inline, because switching goroutines would take as long as
// the round trip. This requires a go-redis client whose reads respect context deadlines.
func TestLoneCallerSendsInline(t *testing.T) {
	pairs := func(l holdfast.Locker) {
		for range 20 {
			require.NoError(t, l.Do(t.Context(), func(context.Context) error { return nil }))
		}
	}
	h, l := quickServer(t, func(*redis.Options) {})
	redistest.Eventually(t, func() bool { // a slow reply, as on a busy machine, turns it off for a while
		h.own.Store(0)
		h.others.Store(0)
		pairs(l)
		return h.own.Load() > h.others.Load()
	}, "most commands are sent inline")
	h, l = quickServer(t, func(o *redis.Options) { o.ContextTimeoutEnabled = false })
	pairs(l)
	require.Zero(t, h.own.Load())
	require.EqualValues(t, 40, h.others.Load())
}

// A caller may recover from a panic, as net/http does. A panic in a hook counts as a lost reply, and the lock stays
// usable.
func TestPanicInAHookLeavesTheLockUsable(t *testing.T) {
	t.Parallel()
	h, l := quickServer(t, func(*redis.Options) {})
	h.panics.Store(1)
	eventually(t, "a call sends by itself", func() bool {
		require.NoError(t, l.Do(t.Context(), func(context.Context) error { return nil }))
		return h.panics.Load() == 0
	})
}

// If a fast server becomes unresponsive, a lone caller can cancel like any other.
func TestLoneCallerCanCancelOnAnUnresponsiveServer(t *testing.T) {
	t.Parallel()
	p, c := connectVia(t, redistest.For(t), readTimeout(never), holdfast.WithLease(never), holdfast.WithCommandTimeout(time.Second))
	l := c.Lock(t.Name())
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	silent := p.Add(faultproxy.Rule{Do: faultproxy.HoldReply(make(chan struct{}))})
	defer silent.Remove()
	began := time.Now()
	require.ErrorIs(t, h.Unlock(context.Background()), holdfast.ErrUncertain)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err = c.Lock(t.Name() + "-other").Lock(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Less(t, time.Since(began), prompt) // there is no read timeout
}

// Close waits for a lone caller's inline command and releases what it was granted. Otherwise the lock would be
// blocked until its lease expired.
func TestInlineGrantIsReleasedByClose(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	for i := range 20 {
		p := faultproxy.New(t, redistest.For(t).Addr())
		c, err := holdfast.Open("redis://"+p.Addr(), holdfast.WithLease(never))
		require.NoError(t, err)
		l := c.Lock(t.Name())
		for range 3 { // records fast replies
			require.NoError(t, l.Do(t.Context(), func(context.Context) error { return nil }))
		}
		fault := p.Add(faultproxy.Rule{Match: sending(t, "acquire.lua"), Times: 1, Do: faultproxy.Delay(time.Duration(i) * time.Millisecond)})
		call := async(func() (*holdfast.Hold, error) { return l.TryLock(t.Context()) })
		<-fault.Done()
		require.NoError(t, c.Close())
		if r := await(t, call, prompt, "the client is closed"); r.err == nil { // granted before Close
			require.ErrorIs(t, context.Cause(r.hold.Context()), holdfast.ErrClosed)
			require.NoError(t, rdb.Del(t.Context(), t.Name()).Err())
			continue
		}
		eventually(t, "it is free", func() bool { return !exists(t, rdb, t.Name()) })
	}
}
