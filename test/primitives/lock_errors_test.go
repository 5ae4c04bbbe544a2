package primitives

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// everywhere runs a test on a single server and on a cluster.
func everywhere(t *testing.T, test func(t *testing.T, connect func(...holdfast.Option) *holdfast.Client, nodes []*redis.Client)) {
	t.Run("single", func(t *testing.T) {
		t.Parallel()
		srv := redistest.Start(t)
		test(t, func(o ...holdfast.Option) *holdfast.Client { return newClient(t, srv.Client(t), o...) }, []*redis.Client{srv.Client(t)})
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		c := redistest.StartCluster(t, 3)
		var nodes []*redis.Client
		for _, n := range c.Nodes() {
			nodes = append(nodes, n.Client(t))
		}
		test(t, func(o ...holdfast.Option) *holdfast.Client { return newClient(t, c.Client(t), o...) }, nodes)
	})
}

// Repeated SCRIPT FLUSH causes no errors.
func TestScriptFlushCausesNoErrors(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	everywhere(t, func(t *testing.T, connect func(...holdfast.Option) *holdfast.Client, nodes []*redis.Client) {
		ctx, log := t.Context(), &logged{}
		flush := func() (err error) {
			for _, n := range nodes {
				err = errors.Join(err, n.ScriptFlush(ctx).Err())
			}
			return err
		}
		renewing := connect(holdfast.WithLease(safeLease), holdfast.WithLogger(log.logger()))
		kept := make(map[*holdfast.Hold]time.Time) // renewed in one pipeline
		for i := range 30 {
			h, err := renewing.Lock("kept" + strconv.Itoa(i)).Lock(ctx)
			require.NoError(t, err)
			kept[h] = h.ExpiresAt()
		}
		clients := []*holdfast.Client{connect(), connect()}
		var workers errgroup.Group
		for i := range 12 {
			l := clients[i%2].Lock("busy" + strconv.Itoa(i%3))
			workers.Go(func() error {
				for range 3 {
					h, err := l.Lock(ctx, holdfast.Wait(redistest.Hang))
					if err != nil {
						return err
					}
					err = errors.Join(flush(), errOf(l.HoldCount(h.Context())), h.Extend(ctx, redistest.Never), h.Unlock(ctx), flush())
					if err != nil {
						return err
					}
				}
				return nil
			})
		}
		require.NoError(t, workers.Wait())
		for h, deadline := range kept {
			requireRenewal(t, h, deadline)
		}
		require.NoError(t, errors.Join(flush(), renewing.Close())) // flushes the log
		require.Zero(t, log.about("NOSCRIPT"), "a renewal logged NOSCRIPT")
	})
}

// requireError requires that err matches all of want, and none of the other sentinels that callers branch on.
func requireError(t testing.TB, err error, want ...error) {
	t.Helper()
	for _, target := range []error{
		holdfast.ErrNotAcquired, holdfast.ErrNotHeld, holdfast.ErrLost, holdfast.ErrUnavailable, holdfast.ErrDenied,
		holdfast.ErrUncertain, holdfast.ErrClosed, holdfast.ErrInvalid, context.Canceled, context.DeadlineExceeded,
	} {
		require.Equal(t, slices.Contains(want, target), errors.Is(err, target), "%q, against %q", err, target)
	}
}

// A server that demands a password fails every call at once.
func TestMissingPasswordIsDenied(t *testing.T) {
	t.Parallel()
	const secret = "s3:cr/e@t"
	srv := redistest.For(t)
	p, c := connectVia(t, srv, unhurried)
	h, err := c.Lock("held").Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, srv.Client(t).ConfigSet(t.Context(), "requirepass", secret).Err())
	p.Cut() // new connections must authenticate
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	l := c.Lock("n")
	for _, err := range []error{
		errOf(l.TryLock(ctx)), errOf(l.TryLock(ctx, holdfast.Wait(redistest.Never))), errOf(l.Lock(ctx)), errOf(l.IsLocked(ctx)),
		h.Extend(ctx, redistest.Never), h.Unlock(ctx),
	} {
		requireError(t, err, holdfast.ErrDenied)
		require.ErrorContains(t, err, "requires a password")
		require.NotContains(t, err.Error(), secret)
	}
	wrong := newClient(t, srv.Client(t, func(o *redis.Options) { o.Password = "wrong" }))
	_, err = wrong.Lock("n").Lock(ctx)
	requireError(t, err, holdfast.ErrDenied)
	require.ErrorContains(t, err, "WRONGPASS")
}

// ForceUnlock cancels the hold's context, but still reports success to a caller that passed that context.
func TestForceUnlockWithTheHoldsContextSucceeds(t *testing.T) {
	t.Parallel()
	l := connect(t).Lock(t.Name())
	for range 20 {
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		opened, err := l.ForceUnlock(h.Context())
		require.NoError(t, err)
		require.True(t, opened)
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
	}
}

// A nil function or lock is ErrInvalid, and nothing is acquired.
func TestNilFunctionOrLockIsInvalid(t *testing.T) {
	t.Parallel()
	c := connect(t, holdfast.WithObserver(func(e holdfast.Event) { t.Errorf("%T", e) }))
	l, permits := c.Lock(t.Name()), c.ExpirableSemaphore(t.Name()+"-permits")
	require.NoError(t, permits.SetPermits(t.Context(), 1))
	guarded := func(l rlock.Locker) error {
		run := func(context.Context, int) (int, error) { return 0, nil }
		_, err := holdfast.GuardWith(func(int) rlock.Locker { return l }, run)(t.Context(), 0)
		return err
	}
	for what, call := range map[string]func() error{
		"lock":          func() error { return l.Do(t.Context(), nil) },
		"multi lock":    func() error { return c.MultiLock(l).Do(t.Context(), nil) },
		"quorum":        func() error { return rlock.Quorum(l).Do(t.Context(), nil) },
		"permit":        func() error { return permits.Do(t.Context(), nil) },
		"no lock":       func() error { return guarded(nil) },
		"a nil pointer": func() error { return guarded((*rlock.Lock)(nil)) },
	} {
		t.Run(what, func(t *testing.T) {
			require.NotPanics(t, func() { require.ErrorIs(t, call(), holdfast.ErrInvalid) })
		})
	}
}

// An error from Redis names the lock.
func TestRejectionNamesTheLock(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	l := newClient(t, rdb).Lock("order:17")
	other := newClient(t, rdb).Lock("order:17")
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, rdb.Do(t.Context(), "acl", "setuser", "default", "-@scripting").Err())
	for _, l := range []rlock.Locker{other, l} { // the second is a re-entry
		_, err := l.TryLock(h.Context(), holdfast.Lease(redistest.Never))
		require.ErrorIs(t, err, holdfast.ErrDenied)
		require.ErrorContains(t, err, `lock "order:17"`)
	}
}
