package primitives

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/reused"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestLockWithReusedNameIsHeldAndReleased(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	for kind, lock := range map[string]func(string) rlock.Locker{
		"plain":  func(name string) rlock.Locker { return c.Lock(name) },
		"fair":   func(name string) rlock.Locker { return c.FairLock(name) },
		"fenced": func(name string) rlock.Locker { return c.FencedLock(name) },
		"spin":   func(name string) rlock.Locker { return c.SpinLock(name, nil) },
		"read":   func(name string) rlock.Locker { return c.RWLock(name).Read() },
		"write":  func(name string) rlock.Locker { return c.RWLock(name).Write() },
		"multi":  func(name string) rlock.Locker { return c.MultiLock(c.Lock(name)) },
		"quorum": func(name string) rlock.Locker { return rlock.Quorum(c.Lock(name)) },
	} {
		t.Run(kind, func(t *testing.T) {
			h := reused.Pass(kind, func(name string) *rlock.Hold {
				h, err := lock(name).Lock(t.Context())
				require.NoError(t, err)
				return h
			})
			require.NoError(t, h.Extend(t.Context(), time.Hour))
			require.NoError(t, h.Unlock(t.Context()))
			require.False(t, exists(t, rdb, kind))
			require.Equal(t, kind, h.Name())
		})
	}
}

func TestPrimitivesKeepReusedNames(t *testing.T) {
	t.Parallel()
	type named interface{ Name() string }
	c := clienttest.Connect(t)
	for _, p := range reused.Pass("n", func(name string) []named {
		fake, _ := rlock.NewFakeHold(t.Context(), name, 1)
		return []named{
			c.Semaphore(name), c.ExpirableSemaphore(name), c.Latch(name), c.RateLimiter(name), c.Quota(name),
			c.Election(name), c.Group(name), fake,
		}
	}) {
		assert.Equal(t, "n", p.Name(), "%T", p)
	}
}

func TestReusedOwnerIDDoesNotAdmitAnotherOwner(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).Lock("n")
	as := func(id string) context.Context { return holdfast.WithOwnerID(t.Context(), id) }
	_, err := l.Lock(reused.Pass("A", as))
	require.NoError(t, err)
	_, err = l.TryLock(as("X"))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NoError(t, l.Unlock(as("A")))
}

func TestNamedLocksKeepReusedNames(t *testing.T) {
	t.Parallel()
	locks, ctx := clienttest.Connect(t).ByName(), t.Context()
	require.NoError(t, reused.Pass("n", func(name string) error { return locks.Lock(ctx, name) }))
	require.NoError(t, locks.Unlock(ctx, "n"))
	require.ErrorContains(t, reused.Pass("n", func(name string) error { return locks.Unlock(ctx, name) }), `"n"`)
}

func TestClientKeepsReusedSettings(t *testing.T) {
	t.Parallel()
	s := redistest.For(t)
	c := reused.Pass(s.URL()+"?client_name=orders", func(url string) *holdfast.Client {
		return clienttest.Open(t, url, reused.Pass("app:", holdfast.WithPrefix), reused.Pass("pod", holdfast.WithLabel))
	})
	_, err := c.Lock("n").TryLock(t.Context())
	require.NoError(t, err)
	assert.True(t, exists(t, s.Client(t), "app:n"))
	assert.True(t, strings.HasPrefix(c.ID(), "pod/"), c.ID())
	assert.Contains(t, s.Client(t).ClientList(t.Context()).Val(), "name=orders")
}

func TestLimitsAndCostsKeepReusedNames(t *testing.T) {
	t.Parallel()
	build := func(name string) []any {
		return []any{
			rquota.Rate(name, 1, time.Hour), rquota.Window(name, 1, time.Hour), rquota.Day(name, 1, time.UTC),
			rquota.Month(name, 1, time.UTC), rquota.Cost(name, 1),
		}
	}
	require.Equal(t, build("n"), reused.Pass("n", build))
}

func TestInspectionKeepsReusedNames(t *testing.T) {
	t.Parallel()
	c, ctx := clienttest.Connect(t), t.Context()
	_, err := c.Lock("n").Lock(ctx)
	require.NoError(t, err)
	var infos []holdfast.Info
	for _, seq := range reused.Pass("n", func(name string) []iter.Seq2[holdfast.Info, error] {
		info, err := c.Inspect(ctx, name)
		require.NoError(t, err)
		infos = append(infos, info)
		return []iter.Seq2[holdfast.Info, error]{c.Locks(ctx, name), c.Watch(ctx, name)}
	}) {
		for info, err := range seq {
			require.NoError(t, err)
			infos = append(infos, info)
			break
		}
	}
	require.Len(t, infos, 3)
	for _, info := range infos {
		require.Equal(t, []string{"n", "n"}, []string{info.Name, info.Key})
	}
}

func TestGroupKeepsReusedShards(t *testing.T) {
	t.Parallel()
	g, started := clienttest.Connect(t).Group("g"), make(chan string, 2)
	var member sync.WaitGroup
	t.Cleanup(member.Wait)
	member.Go(func() {
		assert.ErrorIs(t, g.Serve(t.Context(), []string{"a"}, func(ctx context.Context, s rgroup.Shard) error {
			started <- s.Name
			<-ctx.Done()
			return nil
		}), context.Canceled)
	})
	require.Equal(t, "a", redistest.Receive(t, started, "the first shard"))
	require.NoError(t, reused.Pass("b", func(shard string) error { return g.SetShards([]string{"a", shard}) }))
	require.Equal(t, "b", redistest.Receive(t, started, "the second shard"))
}

// argumentLog is a hook that keeps the arguments of all commands, as go-redis does while a command waits for a connection.
type argumentLog struct {
	mu   sync.Mutex
	args []any
}

func (l *argumentLog) add(cmds ...redis.Cmder) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, cmd := range cmds {
		l.args = append(l.args, cmd.Args()...)
	}
}

func (l *argumentLog) contains(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.args, func(arg any) bool { return fmt.Sprintf("%s", arg) == text })
}

func (*argumentLog) DialHook(next redis.DialHook) redis.DialHook { return next }

func (l *argumentLog) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { l.add(cmd); return next(ctx, cmd) }
}

func (l *argumentLog) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { l.add(cmds...); return next(ctx, cmds) }
}

// A command may be written after its call has timed out or was canceled.
func TestCommandsKeepReusedValues(t *testing.T) {
	t.Parallel()
	rdb, sent := redistest.For(t).Client(t), new(argumentLog)
	rdb.AddHook(sent)
	c := clienttest.New(t, rdb)

	buffer := []byte("receipt")
	_, err := c.Idempotent(t.Context(), "n", time.Hour, func(context.Context) ([]byte, error) { return buffer, nil })
	require.NoError(t, err)
	clear(buffer)
	assert.True(t, sent.contains("receipt"))

	ctx, cancel := context.WithCancel(t.Context())
	require.ErrorIs(t, c.Election("e").Run(ctx, func(ctx context.Context, term relection.Term) error {
		defer cancel()
		return reused.Pass("address", func(value string) error { return term.Proclaim(ctx, value) })
	}), context.Canceled)
	assert.True(t, sent.contains("address"))
}
