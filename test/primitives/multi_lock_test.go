package primitives

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// multiWays lists the kinds of members: a client's locks, and opaque wrappers around them.
var multiWays = map[string]func(l rlock.Locker) rlock.Locker{
	"plain":   func(l rlock.Locker) rlock.Locker { return l },
	"wrapped": func(l rlock.Locker) rlock.Locker { return opaque{l} },
}

// members returns locks of c with names unique to the test.
func members(t testing.TB, c *holdfast.Client, way func(rlock.Locker) rlock.Locker, n int) (ls []rlock.Locker) {
	for i := range n {
		ls = append(ls, way(c.Lock(fmt.Sprintf("%s-%d", t.Name(), i))))
	}
	return ls
}

// Unlock and ForceUnlock with the hold's own context are not cut short when the first member's reply cancels that
// context. The caller's own cancellation does end them.
func TestMultiReleaseWithTheHoldsContext(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	setup := func(t *testing.T) (*faultproxy.Proxy, rlock.Locker, *holdfast.Hold) {
		p, c := connectVia(t, redistest.For(t), nil)
		l := c.MultiLock(members(t, c, multiWays["wrapped"], 3)...)
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		return p, l, h
	}
	t.Run("unlock", func(t *testing.T) {
		_, l, h := setup(t)
		require.NoError(t, l.Unlock(h.Context()))
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrReleased)
		require.Empty(t, remainingKeys(t, rdb, t.Name()))
	})
	t.Run("force unlock", func(t *testing.T) {
		_, l, h := setup(t)
		opened, err := l.ForceUnlock(h.Context())
		require.NoError(t, err)
		require.True(t, opened)
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
		require.Empty(t, remainingKeys(t, rdb, t.Name()))
	})
	t.Run("its caller's cancellation", func(t *testing.T) {
		p, l, h := setup(t)
		_, err := l.Lock(h.Context(), holdfast.Lease(redistest.Never)) // its release needs a round trip
		require.NoError(t, err)
		arrives := make(chan struct{})
		held := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldReply(arrives)})
		ctx, cancel := context.WithCancel(h.Context())
		call := async(func() (*holdfast.Hold, error) { return nil, l.Unlock(ctx) })
		redistest.Receive(t, held.Done(), "the release runs")
		cancel()
		err = redistest.Receive(t, call, "the canceled call returns").err
		close(arrives)
		require.ErrorIs(t, err, holdfast.ErrUncertain)
		require.ErrorIs(t, err, context.Canceled)
		require.NoError(t, h.Unlock(t.Context()))
		requireNoKeys(t, rdb, t.Name())
	})
}

// Releasing a member through its own Locker cancels the hold's context.
func TestReleasingAMemberEndsTheMultiHold(t *testing.T) {
	t.Parallel()
	c := connect(t)
	ls := members(t, c, multiWays["plain"], 3)
	h, err := c.MultiLock(ls...).Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, ls[1].Unlock(h.Context()))
	require.Error(t, h.Context().Err())
	require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrReleased)
	require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
	require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), t.Name()))
}

// Invalid multi locks return a descriptive error at the first call.
func TestMultiInvalid(t *testing.T) {
	t.Parallel()
	c, sibling := connect(t), connect(t)
	elsewhere := newClient(t, redistest.Start(t).Client(t))
	var none *rlock.Lock
	n := t.Name()
	for what, ls := range map[string][]rlock.Locker{
		"no members": {}, "nil": {c.Lock(n), nil}, "typed nil": {none, c.Lock(n)}, "bad name": {c.Lock(n), c.Lock("a{")},
		"one name by two clients": {c.Lock(n), sibling.Lock(n)},
		"no hold":                 {c.Lock(n), noHold{c.Lock(n + "2")}},
	} {
		l := c.MultiLock(ls...)
		_, err := l.TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid, what)
		require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), n), what)
		_ = l.Name() // must not panic
	}
	_, err := c.MultiLock(c.Lock(n)).Lock(nil) //nolint:staticcheck // a caller's mistake
	require.ErrorIs(t, err, holdfast.ErrInvalid)

	for what, ls := range map[string][]rlock.Locker{
		"one name twice":          {c.Lock(n), c.Lock(n + "2"), c.Lock(n)},
		"one name on two servers": {c.Lock(n), elsewhere.Lock(n)},
		"twice, in two ways":      {c.Lock(n), opaque{c.Lock(n)}, c.Lock(n + "2")},
	} {
		l := c.MultiLock(ls...)
		h, err := l.TryLock(t.Context())
		require.NoError(t, err, what)
		require.Equal(t, strings.Join([]string{ls[0].Name(), ls[1].Name()}, ","), strings.Join(strings.Split(l.Name(), ",")[:2], ","))
		_, err = c.MultiLock(ls[0]).TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		require.NoError(t, h.Unlock(t.Context()), what)
		require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), n), what)
	}

	// A handle is resumed by one client.
	h, err := c.MultiLock(c.Lock(n), elsewhere.Lock(n)).Lock(t.Context())
	require.NoError(t, err)
	_, err = h.Detach()
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.NoError(t, h.Context().Err(), "it is held as before")
	require.NoError(t, h.Unlock(t.Context()))

	// A non-reentrant member returns its error, and the other members are released.
	ctx := holdfast.WithOwner(t.Context())
	_, err = c.Lock(n + "2").Lock(ctx)
	require.NoError(t, err)
	_, err = c.MultiLock(c.Lock(n), c.Lock(n+"2", rlock.NonReentrant())).Lock(ctx)
	require.ErrorIs(t, err, holdfast.ErrReentry)
	require.NoError(t, c.Lock(n+"2").Unlock(ctx))
	require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), n))
}

// noHold is a Locker that returns neither a hold nor an error.
type noHold struct{ rlock.Locker }

func (noHold) TryLock(context.Context, ...rlock.Option) (*rlock.Hold, error) { return nil, nil }

// withoutRetries keeps a slow reply from causing a retry, so that commands can be counted.
func withoutRetries(o *redis.Options) { o.ContextTimeoutEnabled, o.ReadTimeout = false, redistest.Hang }

// Each member costs two commands.
func TestMultiCommands(t *testing.T) {
	t.Parallel()
	count := &redistest.CommandCounter{}
	rdb := redistest.For(t).Client(t, withoutRetries)
	rdb.AddHook(count)
	c := newClient(t, rdb)
	loadScripts(t, redistest.For(t).Client(t))
	for what, unlock := range map[string]func(l *rlock.MultiLock, h *rlock.Hold) error{
		"Hold.Unlock":      func(_ *rlock.MultiLock, h *rlock.Hold) error { return h.Unlock(t.Context()) },
		"MultiLock.Unlock": func(l *rlock.MultiLock, h *rlock.Hold) error { return l.Unlock(h.Context()) },
	} {
		l := c.MultiLock(members(t, c, multiWays["plain"], 5)...)
		count.Reset()
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		require.NoError(t, unlock(l, h))
		require.EqualValues(t, 2*5, count.Total(), what)
	}
}

// A lock that is passed twice is acquired once.
func TestMultiDuplicateMemberIsAcquiredOnce(t *testing.T) {
	t.Parallel()
	c := connect(t)
	n := t.Name()
	l := c.MultiLock(c.Lock(n), c.Lock(n+"2"), c.Lock(n, rlock.NonReentrant()))
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	count, err := c.Lock(n).HoldCount(h.Context())
	require.NoError(t, err)
	require.Equal(t, 1, count)
	require.NoError(t, h.Unlock(t.Context()))
}

// One owner holds all members, whichever clients they belong to.
func TestMultiOneOwner(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	ls := slices.Concat(members(t, c, multiWays["plain"], 2), []rlock.Locker{other.Lock(t.Name() + "-other")})
	l := c.MultiLock(ls...)
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	for _, m := range ls {
		held, err := m.IsHeld(h.Context())
		require.NoError(t, err)
		require.True(t, held)
		inner, err := m.Lock(h.Context()) // re-enters
		require.NoError(t, err)
		require.NoError(t, inner.Unlock(t.Context()))
	}
	require.Zero(t, h.Token())
	require.NoError(t, l.Unlock(h.Context()))
	require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
	_, err = l.HoldCount(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNoOwner)
}

// If the owner has re-entered a member, nothing is detached and it keeps the whole hold.
func TestDetachOfAMultiLockWithAHoldInside(t *testing.T) {
	t.Parallel()
	c := connect(t)
	ls := members(t, c, multiWays["plain"], 3)
	h, err := c.MultiLock(ls[0], c.MultiLock(ls[1:]...)).Lock(t.Context())
	require.NoError(t, err)
	one, err := ls[2].Lock(h.Context())
	require.NoError(t, err)
	_, err = h.Detach()
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.NoError(t, h.Context().Err())
	require.NoError(t, one.Unlock(t.Context()))
	require.NoError(t, h.Unlock(t.Context()))
}
