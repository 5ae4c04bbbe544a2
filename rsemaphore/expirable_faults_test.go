package rsemaphore_test

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// A request whose reply is lost takes effect once, and the retry returns its result.
func TestLostRepliesCountOnceExpirable(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t)
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 10)
	lose := func(call func() error) {
		t.Helper()
		loseReply(proxy)
		require.NoError(t, call())
	}
	ctx := t.Context()
	for range 2 { // with the script loaded and without
		var ps []*rsemaphore.Permit
		lose(func() (err error) { ps, err = e.AcquireN(ctx, 4); return err })
		require.EqualValues(t, 6, available(t, e))
		require.EqualValues(t, 4, acquired(t, e))
		lose(func() error { return ps[0].Release(ctx) })
		lose(func() error { return e.Release(ctx, ps[1].ID()) })
		lose(func() error {
			n, err := e.TryRelease(ctx, ps[2].ID(), strings.Repeat("0", 32))
			require.Equal(t, 1, n)
			return err
		})
		require.EqualValues(t, 9, available(t, e))
		lose(func() error { return e.Extend(ctx, ps[3].ID(), time.Hour) })
		lose(func() error { return e.SetPermits(ctx, 12) })
		require.EqualValues(t, 11, available(t, e))
		lose(func() error { return e.AddPermits(ctx, -2) })
		require.NoError(t, ps[3].Release(ctx))
		require.EqualValues(t, 10, available(t, e))
	}
}

func TestExpirableReleaseSucceedsWithCanceledContext(t *testing.T) {
	t.Parallel()
	e := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 2)
	ctx, cancel := context.WithCancel(t.Context())
	ps, err := e.AcquireN(ctx, 2)
	require.NoError(t, err)
	cancel()
	require.ErrorIs(t, ps[0].Context().Err(), context.Canceled)
	require.EqualValues(t, 2, acquired(t, e), "the end of the context gives nothing back")
	for _, err := range []error{ps[0].Release(ctx), e.Release(ctx, ps[1].ID())} {
		if !errors.Is(err, holdfast.ErrUncertain) { // the caller may return before the reply
			require.NoError(t, err)
		}
	}
	redistest.Eventually(t, func() bool { return available(t, e) == 2 }, "both are released")
}

func TestCloseLeavesPermitsToExpire(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	look := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	set(t, look, 10)
	c := clienttest.Connect(t)
	ps, err := c.ExpirableSemaphore(t.Name()).AcquireN(ctx, 4)
	require.NoError(t, err)
	permit := ps[0].Context()
	require.NoError(t, c.Close())
	require.ErrorIs(t, context.Cause(permit), holdfast.ErrClosed)
	require.ErrorIs(t, ps[0].Release(ctx), holdfast.ErrClosed)
	require.EqualValues(t, 6, available(t, look))
}

// logBuffer collects log output for a test to read.
type logBuffer struct{ redistest.Diary }

func (b *logBuffer) has(text string) bool { return strings.Contains(b.String(), text) }

// A leaked permit stays acquired, and the leak is logged.
func TestLeakedPermitStaysAcquired(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context()) // a parent that outlives them
	defer cancel()
	log := &logBuffer{}
	e := clienttest.Connect(t, holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil)))).ExpirableSemaphore(t.Name())
	set(t, e, 3)
	var used, dropped, released string
	kept := func() context.Context {
		ps, err := e.AcquireN(ctx, 3)
		require.NoError(t, err)
		_ = ps[1].Context()
		used, dropped, released = ps[0].ID(), ps[1].ID(), ps[2].ID()
		require.NoError(t, ps[2].Release(ctx))
		return ps[0].Context()
	}()
	redistest.Eventually(t, func() bool {
		runtime.GC()
		return log.has(dropped)
	}, "it is logged")
	require.EqualValues(t, 1, available(t, e))
	require.NoError(t, kept.Err())
	require.False(t, log.has(used), "its context is in use")
	require.False(t, log.has(released))
	runtime.KeepAlive(kept)
}
