package primitives

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlock"
)

// logged captures a client's log records.
type logged struct {
	mu      sync.Mutex
	records []string
}

func (l *logged) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, string(line))
	return len(line), nil
}

// logger writes to l.
func (l *logged) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// about counts the records that contain all of parts.
func (l *logged) about(parts ...string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for _, r := range l.records {
		all := true
		for _, p := range parts {
			all = all && strings.Contains(r, p)
		}
		if all {
			n++
		}
	}
	return n
}

// logging returns a client on the test's server, and its log.
func logging(t testing.TB) (*logged, *holdfast.Client) {
	l := &logged{}
	return l, connect(t, holdfast.WithLogger(l.logger()))
}

// collected runs the garbage collector until cond is true.
func collected(t testing.TB, what string, cond func() bool) {
	t.Helper()
	redistest.Eventually(t, func() bool {
		runtime.GC()
		return cond()
	}, "%s", what)
}

// acquireAndDrop takes the lock in a frame of its own, so that nothing of the hold is left on the caller's stack. It
// extends the hold, which starts the leak check as a renewal does.
//
//go:noinline
func acquireAndDrop(t testing.TB, ctx context.Context, l rlock.Locker) {
	t.Helper()
	h, err := l.Lock(ctx)
	require.NoError(t, err)
	require.NoError(t, h.Extend(t.Context(), redistest.Never))
}

// A leaked hold stays held, which is a common way to run a single instance. The log names its call site.
func TestLeakedHoldStaysHeld(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	log, renewed := &logged{}, make(chan struct{})
	report := sync.OnceFunc(func() { close(renewed) })
	c := connect(t, holdfast.WithLease(safeLease), holdfast.WithLogger(log.logger()), holdfast.WithObserver(func(e holdfast.Event) {
		if _, ok := e.(holdfast.Renewed); ok {
			report()
		}
	}))
	require.NoError(t, errOf(c.Lock(t.Name()).Lock(t.Context())))
	redistest.Receive(t, renewed, "a renewal starts the leak check")
	collected(t, "it is logged", func() bool { return log.about("dropped without Unlock", t.Name(), "lock_leaked_hold_test.go:") > 0 })
	_, err := connect(t).Lock(t.Name()).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	held := c.Holds()
	require.Len(t, held, 1)
	require.Equal(t, t.Name(), held[0].Name)
	require.Contains(t, held[0].Where, "lock_leaked_hold_test.go:")
}

// A lease that is extended repeatedly is never due for renewal.
func TestLeakedReaderIsLoggedWhileAnotherExtends(t *testing.T) {
	t.Parallel()
	log, c := logging(t)
	l := c.RWLock(t.Name()).Read()
	require.NoError(t, errOf(l.Lock(t.Context())))
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Extend(t.Context(), redistest.Never))
	collected(t, "it is logged", func() bool { return log.about("dropped without Unlock", t.Name()) > 0 })
	require.NoError(t, h.Unlock(t.Context()))
}

// collectDropped returns once all unreachable holds have been reported. It leaks two holds in turn and waits until
// each is logged.
func collectDropped(t testing.TB, log *logged, c *holdfast.Client) {
	t.Helper()
	for range 2 {
		name := uuid.NewString()
		acquireAndDrop(t, t.Context(), c.Lock(name))
		collected(t, "a dropped hold is logged", func() bool { return log.about("dropped without Unlock", name) > 0 })
	}
}

// Ported code keeps no Hold: it unlocks with its owner's context.
func TestHoldOfAnOwnerIsNotDropped(t *testing.T) {
	t.Parallel()
	log, c := logging(t)
	ctx, l := holdfast.WithOwner(t.Context()), c.Lock(t.Name())
	acquireAndDrop(t, ctx, l)
	collectDropped(t, log, c)
	require.NoError(t, l.Unlock(ctx))
	require.Zero(t, log.about("dropped", t.Name()))
}

// errHookContext calls a function whenever Err is called.
type errHookContext struct {
	context.Context
	onErr func()
}

func (c errHookContext) Err() error {
	c.onErr()
	return c.Context.Err()
}

// Unlock is the last use of a hold, and the collector may run in the middle of it.
func TestHoldIsNotDroppedInItsUnlock(t *testing.T) {
	t.Parallel()
	log, c := logging(t)
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Extend(t.Context(), redistest.Never)) // starts the leak check
	require.NoError(t, h.Unlock(errHookContext{t.Context(), func() { collectDropped(t, log, c) }}))
	require.Zero(t, log.about("dropped", t.Name()))
}

// A quorum has an internal owner, with which the user can't unlock.
func TestLeakedQuorumIsLogged(t *testing.T) {
	t.Parallel()
	log := &logged{}
	var members []rlock.Locker
	for range 3 {
		c := newClient(t, redistest.Start(t).Client(t), holdfast.WithLogger(log.logger()))
		members = append(members, c.Lock(t.Name()))
	}
	acquireAndDrop(t, context.Background(), rlock.Quorum(members...))
	collected(t, "it is logged", func() bool { return log.about("dropped without Unlock", t.Name()) > 0 })
}

func TestLeakIsLoggedAfterHoldOf(t *testing.T) {
	t.Parallel()
	log := &logged{}
	c := connect(t, holdfast.WithLogger(log.logger()))
	h, err := c.MultiLock(c.Lock(t.Name()+"a"), c.Lock(t.Name()+"b")).Lock(t.Context())
	require.NoError(t, err)
	_, ok := holdfast.HoldOf(h.Context(), t.Name()+"a")
	require.True(t, ok)
	require.NoError(t, h.Extend(t.Context(), redistest.Never)) // starts the leak check
	collected(t, "it is logged", func() bool { return log.about("dropped without Unlock", t.Name()) > 0 })
}

// The JSON handler doesn't call a value's String method.
func TestJSONLogHasTheCallSite(t *testing.T) {
	t.Parallel()
	log := &logged{}
	c := connect(t, holdfast.WithLogger(slog.New(slog.NewJSONHandler(log, nil))))
	acquireAndDrop(t, t.Context(), c.Lock(t.Name()))
	collected(t, "it is logged", func() bool { return log.about("dropped without Unlock") > 0 })
	require.Equal(t, 1, log.about(`"taken":"primitives/lock_leaked_hold_test.go:`))
}

// The call site is the user's line, whichever wrapper acquires the lock.
func TestHoldsReportTheUsersCallSite(t *testing.T) {
	t.Parallel()
	type work = func(context.Context) error
	for how, run := range map[string]func(context.Context, *holdfast.Client, string, work) error{
		"Do": func(ctx context.Context, c *holdfast.Client, name string, f work) error {
			return c.Lock(name).Do(ctx, f)
		},
		"TryLock of a multi lock": func(ctx context.Context, c *holdfast.Client, name string, f work) error {
			h, err := c.MultiLock(c.Lock(name)).TryLock(ctx)
			if err != nil {
				return err
			}
			return errors.Join(f(ctx), h.Unlock(ctx))
		},
		"multi lock": func(ctx context.Context, c *holdfast.Client, name string, f work) error {
			return c.MultiLock(c.FairLock(name)).Do(ctx, f)
		},
		"quorum": func(ctx context.Context, c *holdfast.Client, name string, f work) error {
			return rlock.Quorum(c.Lock(name)).Do(ctx, f, holdfast.Wait(redistest.Hang))
		},
		"guard of a quorum in a multi lock": func(ctx context.Context, c *holdfast.Client, name string, f work) error {
			lock := func(name string) rlock.Locker { return c.MultiLock(rlock.Quorum(c.Lock(name))) }
			_, err := holdfast.GuardWith(lock, func(ctx context.Context, _ string) (int, error) { return 0, f(ctx) }, holdfast.Wait(redistest.Hang))(ctx, name)
			return err
		},
		"resumed multi lock": func(ctx context.Context, c *holdfast.Client, name string, f work) error {
			h, err := c.MultiLock(c.MultiLock(c.Lock(name))).Lock(ctx)
			if err != nil {
				return err
			}
			handle, err := h.Detach()
			if err != nil {
				return err
			}
			if h, err = c.Resume(ctx, handle); err != nil {
				return err
			}
			return errors.Join(f(ctx), h.Unlock(ctx))
		},
		"election": func(ctx context.Context, c *holdfast.Client, name string, f work) error {
			return c.Election(name).Run(ctx, func(ctx context.Context, _ relection.Term) error { return f(ctx) })
		},
	} {
		t.Run(how, func(t *testing.T) {
			c, enough := connect(t), errors.New("enough")
			_, _, here, _ := runtime.Caller(0)
			var held []holdfast.HeldLock
			require.ErrorIs(t, run(t.Context(), c, t.Name(), func(context.Context) error {
				held = c.Holds()
				return enough
			}), enough)
			require.Len(t, held, 1)
			line, err := strconv.Atoi(strings.TrimPrefix(held[0].Where, "primitives/lock_leaked_hold_test.go:"))
			require.NoError(t, err)
			require.Less(t, line, here, "it is a caller further out")
		})
	}
}

// A permit's context references the permit. If the client referenced that context, no permit would ever be
// collected.
func TestLeakedPermitWithAContextIsLogged(t *testing.T) {
	t.Parallel()
	log, c := logging(t)
	e := c.ExpirableSemaphore(t.Name())
	require.NoError(t, e.SetPermits(t.Context(), 1))
	func() {
		p, err := e.Acquire(t.Context())
		require.NoError(t, err)
		require.NoError(t, p.Context().Err())
	}()
	collected(t, "it is logged", func() bool { return log.about("dropped without Release", t.Name()) > 0 })
}
