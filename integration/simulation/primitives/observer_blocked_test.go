package primitives

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// blockedCallbacks are a logger and an observer that block until unblock is called. The observer lets
// the events of a call pass, which run on the caller's goroutine.
type blockedCallbacks struct {
	gate    chan struct{}
	unblock func()
	log     redistest.Diary
	losses  atomic.Int64
}

func newBlockedCallbacks() *blockedCallbacks {
	b := &blockedCallbacks{gate: make(chan struct{})}
	b.unblock = sync.OnceFunc(func() { close(b.gate) })
	return b
}

func (b *blockedCallbacks) Write(p []byte) (int, error) {
	<-b.gate
	return b.log.Write(p)
}

func (b *blockedCallbacks) observe(e holdfast.Event) {
	switch e.(type) {
	case holdfast.HoldLost:
		<-b.gate
		b.losses.Add(1)
	case holdfast.Renewed, holdfast.RenewalFailed:
		<-b.gate
	}
}

func (b *blockedCallbacks) options() []holdfast.Option {
	handler := slog.NewTextHandler(b, &slog.HandlerOptions{Level: slog.LevelDebug})
	return []holdfast.Option{holdfast.WithLogger(slog.New(handler)), holdfast.WithObserver(b.observe)}
}

func TestBlockedCallbacksDelayNoLoss(t *testing.T) {
	play(t, func(s scene) {
		const n = 20
		const scanGap = renewal / 64 // the least time between two scans of the watchdog
		callbacks := newBlockedCallbacks()
		defer callbacks.unblock()
		c := s.Connect(callbacks.options()...)
		expirable := c.ExpirableSemaphore("permits")
		require.NoError(s, bubble.ErrOf(expirable.TrySetPermits(s.Ctx, n)))
		var contexts []context.Context
		for i := range n {
			p, err := expirable.Acquire(s.Ctx)
			require.NoError(s, err)
			contexts = append(contexts, p.Context(), s.must(c.Lock(strconv.Itoa(i)).Lock(s.Ctx)).Context())
		}

		require.NoError(s, s.Admin.FlushAll(s.Ctx).Err())
		start := time.Now()
		for _, ctx := range contexts {
			require.ErrorIs(s, s.ended(ctx), holdfast.ErrLost)
		}
		require.Less(s, time.Since(start), renewal+scanGap+bubble.Moment)

		callbacks.unblock()
		require.NoError(s, c.Close()) // delivers what is queued
		require.EqualValues(s, 2*n, callbacks.losses.Load())
		require.Equal(s, n, strings.Count(callbacks.log.String(), `level=ERROR msg="holdfast: hold lost"`))
		require.Equal(s, n, strings.Count(callbacks.log.String(), `msg="holdfast: permit lost"`))
	})
}

// Many readers of one client are partitioned.
func TestBlockedCallbacksDelayNoExpiry(t *testing.T) {
	play(t, func(s scene) {
		callbacks := newBlockedCallbacks()
		defer callbacks.unblock()
		c := s.Connect(callbacks.options()...)
		var holds []*holdfast.Hold
		for range 10 {
			holds = append(holds, s.must(c.RWLock("n").Read().Lock(s.Ctx)))
		}
		time.Sleep(bubble.Moment)
		s.Link(c).Silence()
		deadline := holds[len(holds)-1].ExpiresAt()
		for _, h := range holds {
			require.ErrorIs(s, s.ended(h.Context()), holdfast.ErrLost)
		}
		s.RequireElapsed(deadline, 0, 0, "all contexts ended")
		s.Link(c).Speak(0)
	})
}

func TestBlockedCallbacksDelayNoRenewalOrRelease(t *testing.T) {
	play(t, func(s scene) {
		callbacks := newBlockedCallbacks()
		defer callbacks.unblock()
		p, c := s.via(append(callbacks.options(), holdfast.WithRenewBatch(1))...)
		var holds []*holdfast.Hold
		for i := range 40 { // more batches than may be in flight
			holds = append(holds, s.must(c.Lock(strconv.Itoa(i)).Lock(s.Ctx)))
		}
		loading := faultproxy.Refusal("LOADING Redis is loading the dataset in memory")
		p.Add(faultproxy.Rule{Match: anyScript, Times: 10, Do: loading})
		time.Sleep(2*renewal + 2*time.Second) // with time for the retries
		for _, h := range holds {
			require.Greater(s, time.Until(h.ExpiresAt()), lease-renewal/2, "it was renewed twice")
		}

		p.Add(faultproxy.Rule{Match: s.sending("release.lua"), Times: 1, Do: loading})
		start := time.Now()
		s.unlock(holds[0])
		s.RequireElapsed(start, 0, 3, "Unlock returned")
	})
}

// A handler that panics runs on a goroutine of the client, where nobody else could recover.
func TestPanicOfTheLoggerLosesOneRecord(t *testing.T) {
	play(t, func(s scene) {
		var log redistest.Diary
		var records atomic.Int64
		panicOnce := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.MessageKey && records.Add(1) == 1 {
				panic("broken handler")
			}
			return a
		}
		c := s.Connect(holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{ReplaceAttr: panicOnce}))))
		for range 2 {
			s.must(c.Lock("n").Lock(s.Ctx))
			require.NoError(s, bubble.ErrOf(c.Lock("n").ForceUnlock(s.Ctx)))
		}
		require.NoError(s, c.Close())
		require.Equal(s, 1, strings.Count(log.String(), `msg="holdfast: hold lost"`))
	})
}
