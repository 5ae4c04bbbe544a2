package primitives

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// permitFixture is the test of one kind, on a name of its own.
type permitFixture struct {
	*testing.T
	permittest.Kind
	name  string
	admin *redis.Client
}

// eachPermitKind runs test for one kind after the other, on one server.
func eachPermitKind(t *testing.T, kinds []permittest.Kind, test func(f *permitFixture)) {
	t.Helper()
	t.Parallel()
	admin := redistest.For(t).Client(t)
	for _, k := range kinds {
		t.Run(k.Name, func(t *testing.T) { test(&permitFixture{t, k, t.Name(), admin}) })
	}
}

// Name implements testing.TB.
func (f *permitFixture) Name() string { return f.name }

// connectVia returns a client behind a proxy. It repeats a command only after a fault, however slow the reply is.
func (f *permitFixture) connectVia(mod ...func(*redis.Options)) (*faultproxy.Proxy, *holdfast.Client) {
	proxy := faultproxy.New(f, redistest.For(f).Addr())
	rdb := redistest.For(f).Client(f, append(mod, func(o *redis.Options) {
		o.Addr, o.ReadTimeout, o.ContextTimeoutEnabled = proxy.Addr(), redistest.Hang, false
	})...)
	return proxy, clienttest.New(f, rdb)
}

// isWaitedFor reports whether a client has a ticket or a subscription for the name.
func (f *permitFixture) isWaitedFor() bool {
	tickets, err := f.admin.ZCard(f.Context(), sched.QueueKey(f.name)).Result()
	require.NoError(f, err)
	channels, err := redistest.Channels(f.Context(), f.admin, f.name)
	require.NoError(f, err)
	return tickets > 0 || len(channels) > 0
}

func (f *permitFixture) eventuallyTaken(g permittest.Gate, want int) {
	f.Helper()
	redistest.Eventually(f, func() bool { return g.Count(f) == want }, "%d are taken", want)
}

var scripts = faultproxy.Cmd("evalsha", "eval")

// Each permit serves one waiter, and a latch serves all at its last count-down.
func TestReleasesWakeWaiters(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		const size = 3
		holder := f.Full(f, clienttest.Connect(f), f.name, size)
		done := make(chan error, size)
		for range size {
			waiter := f.New(clienttest.Connect(f), f.name, size)
			go func() { done <- waiter.Wait(f.Context()) }()
		}
		redistest.Eventually(f, f.isWaitedFor, "they wait")
		for range size {
			require.Empty(f, done)
			require.NoError(f, holder.Release(f.Context()))
			if f.HasPermits {
				require.NoError(f, redistest.Receive(f, done, "one waiter passes"))
				require.Equal(f, size, holder.Count(f))
			}
		}
		for i := 0; !f.HasPermits && i < size; i++ {
			require.NoError(f, redistest.Receive(f, done, "all waiters pass"))
		}
		redistest.Eventually(f, func() bool { return !f.isWaitedFor() }, "tickets and subscriptions are removed")
	})
}

func TestWaiterThatGivesUpLeavesNothing(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		holder := f.Full(f, clienttest.Connect(f), f.name, 1)
		waiter := f.New(clienttest.Connect(f), f.name, 1)
		require.ErrorIs(f, waiter.Try(f.Context()), holdfast.ErrNotAcquired)
		require.False(f, f.isWaitedFor())

		ctx, cancel := context.WithCancelCause(f.Context())
		done := permittest.Start(ctx, waiter.Wait)
		redistest.Eventually(f, f.isWaitedFor, "it waits")
		cause := errors.New("enough")
		cancel(cause)
		err := redistest.Receive(f, done, "it gives up")
		require.ErrorIs(f, err, context.Canceled)
		require.ErrorIs(f, err, cause)
		redistest.Eventually(f, func() bool { return !f.isWaitedFor() }, "its ticket and subscriptions are removed")

		require.NoError(f, holder.Release(f.Context()))
		require.Zero(f, holder.Count(f))
	})
}

func TestCloseEndsWaitsAndReleasesNothing(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		c := clienttest.Connect(f)
		g := f.Full(f, c, f.name, 1)
		done := permittest.Start(f.Context(), g.Wait)
		redistest.Eventually(f, f.isWaitedFor, "it waits")
		require.NoError(f, c.Close())
		require.ErrorIs(f, redistest.Receive(f, done, "the wait ends"), holdfast.ErrClosed)
		for i, call := range g.Calls() {
			require.ErrorIs(f, call(f.Context()), holdfast.ErrClosed, "call %d", i)
		}
		require.Equal(f, 1, f.New(clienttest.Connect(f), f.name, 1).Count(f))
		redistest.Eventually(f, func() bool {
			channels, err := redistest.Channels(f.Context(), f.admin, f.name)
			require.NoError(f, err)
			return len(channels) == 0
		}, "its subscriptions are removed")
	})
}

func TestCallWhoseReplyIsLostCountsOnce(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		proxy, c := f.connectVia()
		g := f.Full(f, c, f.name, 5)
		lose := func(call permittest.Call, taken int) {
			f.Helper()
			proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.CloseAfterForward})
			require.NoError(f, call(f.Context()))
			require.Equal(f, taken, g.Count(f))
		}
		lose(g.Release, 4)
		require.NoError(f, f.admin.ScriptFlush(f.Context()).Err())
		lose(g.Release, 3)
		if f.HasPermits {
			lose(g.Wait, 4)
		}
	})
}

func TestCanceledAcquireIsUndone(t *testing.T) {
	eachPermitKind(t, permittest.WithPermits, func(f *permitFixture) {
		proxy, c := f.connectVia()
		g, watcher := f.New(c, f.name, 5), f.New(clienttest.Connect(f), f.name, 5)
		require.NoError(f, g.Create(f.Context()))
		require.NoError(f, g.Wait(f.Context()))
		deliver := make(chan struct{})
		proxy.Add(faultproxy.Rule{Match: scripts, Times: 1, Do: faultproxy.HoldReply(deliver)})
		ctx, cancel := context.WithCancel(f.Context())
		done := permittest.Start(ctx, g.Wait)
		f.eventuallyTaken(watcher, 2)
		cancel()
		require.ErrorIs(f, redistest.Receive(f, done, "it gives up"), context.Canceled)
		close(deliver)
		f.eventuallyTaken(watcher, 1)
	})
}

func TestReleaseSucceedsAtMaxmemory(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		g := f.Full(f, clienttest.Connect(f), f.name, 2)
		require.NoError(f, f.admin.ConfigSet(f.Context(), "maxmemory", "1").Err())
		assert.ErrorContains(f, f.admin.Incr(f.Context(), "other").Err(), "OOM")
		assert.NoError(f, g.Release(f.Context()))
		require.NoError(f, f.admin.ConfigSet(f.Context(), "maxmemory", "0").Err())
		require.Equal(f, 1, g.Count(f))
	})
}

// If the ACL denies the channels, a release succeeds, and still wakes the callers that wait for permits in its client.
func TestReleaseSucceedsWithoutPublish(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		require.NoError(f, f.admin.Do(f.Context(), "acl", "setuser", "mute", "on", ">pw", "~*", "resetchannels", "+@all").Err())
		proxy, c := f.connectVia(func(o *redis.Options) { o.Username, o.Password = "mute", "pw" })
		g := f.Full(f, c, f.name, 1)
		if f.HasPermits {
			attempts := proxy.Add(faultproxy.Rule{Match: scripts})
			done := permittest.Start(f.Context(), g.Wait)
			redistest.Receive(f, attempts.Done(), "it makes an attempt")
			require.NoError(f, g.Release(f.Context()))
			require.NoError(f, redistest.Receive(f, done, "it is woken"))
		}
		require.NoError(f, g.Release(f.Context()))
		require.Zero(f, g.Count(f))
		require.NoError(f, g.Create(f.Context()))
		require.NoError(f, g.Delete(f.Context()))
	})
}

// A key with another kind of value is left unchanged, and the error says what it holds.
func TestForeignValueIsReportedAndKept(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		c, ctx := clienttest.Connect(f), f.Context()
		for _, foreign := range []struct {
			is  string
			put []any
		}{
			{"a list", []any{"rpush", f.name, "x"}},
			{"a hash", []any{"hset", f.name, "owner", 1}},
			{"a hash", []any{"hset", f.name, "rate", "many", "interval", "long"}},
			{"a string", []any{"set", f.name, `{"a": 1}`}},
			{"a string", []any{"set", f.name, "1.5"}},
		} {
			require.NoError(f, f.admin.Do(ctx, foreign.put...).Err())
			before := f.admin.Dump(ctx, f.name).Val()
			if strings.HasPrefix(f.BadValue, foreign.is) {
				foreign.is = f.BadValue
			}
			for i, call := range f.New(c, f.name, 1).Calls() {
				err := call(ctx)
				require.ErrorIs(f, err, holdfast.ErrInvalid, "call %d after %v", i, foreign.put)
				require.ErrorContains(f, err, foreign.is, "call %d after %v", i, foreign.put)
				require.ErrorContains(f, err, f.name)
			}
			require.Equal(f, before, f.admin.Dump(ctx, f.name).Val())
			require.NoError(f, f.admin.Del(ctx, f.name).Err())
		}

		g := f.Full(f, c, f.name, 1)
		_, err := c.Lock(f.name).TryLock(ctx)
		require.ErrorIs(f, err, holdfast.ErrInvalid, "a lock doesn't take the name")
		require.Equal(f, 1, g.Count(f))
	})
}

func TestBadArgumentsAreRejected(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		c, ctx := clienttest.Connect(f), f.Context()
		for _, name := range []string{"", "a{b", "a}b", "}{", "{}", strings.Repeat("n", 1<<20)} {
			for i, call := range f.New(c, name, 1).Calls() {
				require.ErrorIs(f, call(ctx), holdfast.ErrInvalid, "call %d on %.10q", i, name)
			}
		}
		for _, size := range []int64{-1, math.MinInt64, 1<<53 + 1, math.MaxInt64} {
			require.ErrorIs(f, f.New(c, f.name, size).Create(ctx), holdfast.ErrInvalid, size)
		}

		g := f.Full(f, c, f.name, 2)
		require.ErrorIs(f, g.Try(ctx, holdfast.Wait(-1)), holdfast.ErrNotAcquired)
		require.ErrorIs(f, g.Try(ctx, holdfast.Lease(0)), holdfast.ErrInvalid)
		if !f.HasLeases {
			require.ErrorIs(f, g.Try(ctx, holdfast.Lease(time.Second)), holdfast.ErrInvalid)
		}
		var none context.Context
		_, err := g.Taken(none)
		for _, err := range []error{err, g.Create(none), g.Wait(none), g.Try(none), g.Delete(none)} {
			require.ErrorIs(f, err, holdfast.ErrInvalid)
		}
		require.NoError(f, g.Release(none), "a release isn't lost over a nil context")
		require.Equal(f, 1, g.Count(f))
	})
}
