package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestDeniedRenewalIsNoLoss(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	rdb, ctx := redistest.Start(t).Client(t), t.Context()
	outcomes := map[string]chan error{}
	for _, name := range []string{"lock", "fenced", "fair", "read", "write", "permit"} {
		outcomes[name] = make(chan error, 1)
	}
	report := func(name string, err error) {
		select {
		case outcomes[name] <- err:
		default: // only the first counts
		}
	}
	c := clienttest.New(t, rdb, holdfast.WithLease(12*time.Second), holdfast.WithObserver(func(e holdfast.Event) {
		if failed, ok := e.(holdfast.RenewalFailed); ok {
			report(failed.Name, failed.Err)
		}
	}))
	releases := map[string]func(context.Context) error{}
	watch := func(held context.Context, name string, release func(context.Context) error) {
		context.AfterFunc(held, func() { report(name, context.Cause(held)) })
		releases[name] = release
	}
	for _, l := range []rlock.Locker{c.Lock("lock"), c.FencedLock("fenced"), c.FairLock("fair"), c.RWLock("read").Read(), c.RWLock("write").Write()} {
		h, err := l.Lock(ctx)
		require.NoError(t, err)
		watch(h.Context(), h.Name(), h.Unlock)
	}
	p, err := c.ExpirableSemaphore("permit").WithLimit(1).Acquire(ctx)
	require.NoError(t, err)
	watch(p.Context(), p.Name(), p.Release)

	require.NoError(t, rdb.Do(ctx, "acl", "setuser", "default", "-hexists", "-zscore").Err())
	for name, outcome := range outcomes {
		t.Run(name, func(t *testing.T) {
			require.ErrorIs(t, redistest.Receive(t, outcome, "the renewal"), holdfast.ErrDenied)
		})
	}
	require.NoError(t, rdb.Do(ctx, "acl", "setuser", "default", "+@all").Err())
	for name, release := range releases {
		require.NoError(t, release(ctx), name)
	}
}
