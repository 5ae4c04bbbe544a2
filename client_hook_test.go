package holdfast_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

// keyHook replaces each key of a script, before and after the next hook. A nil function keeps the keys.
type keyHook struct{ before, after func(key string) any }

func (keyHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h keyHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		replaceKeys(h.before, cmd)
		defer replaceKeys(h.after, cmd)
		return next(ctx, cmd)
	}
}

func (h keyHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		replaceKeys(h.before, cmds...)
		defer replaceKeys(h.after, cmds...)
		return next(ctx, cmds)
	}
}

func replaceKeys(with func(key string) any, cmds ...redis.Cmder) {
	for _, cmd := range cmds {
		if args := cmd.Args(); with != nil && strings.HasPrefix(cmd.Name(), "eval") {
			for i := range args[2].(int) {
				args[3+i] = with(fmt.Sprint(args[3+i]))
			}
		}
	}
}

func TestHookThatChangesKeysIsRefused(t *testing.T) {
	t.Parallel()
	prefix := func(key string) any { return "app:" + key }
	for name, tc := range map[string]struct {
		hook keyHook
		want error
	}{
		"a prefix":           {keyHook{before: prefix}, holdfast.ErrInvalid},
		"a prefix, restored": {keyHook{before: prefix, after: func(key string) any { return strings.TrimPrefix(key, "app:") }}, holdfast.ErrInvalid},
		"a prefixed pointer": {keyHook{before: func(key string) any { return new("app:" + key) }}, holdfast.ErrInvalid},
		"bytes":              {keyHook{before: func(key string) any { return []byte(key) }}, nil},
		"a pointer":          {keyHook{before: func(key string) any { return &key }}, nil},
		"masked afterwards":  {keyHook{after: func(string) any { return "?" }}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, rdb := t.Context(), redistest.Start(t).Client(t)
			rdb.AddHook(tc.hook)
			for what, first := range map[string]func(*holdfast.Client) error{
				"Ping":      func(c *holdfast.Client) error { return c.Ping(ctx) },
				"lock":      func(c *holdfast.Client) error { return c.Lock("a").Do(ctx, nothing) },
				"semaphore": func(c *holdfast.Client) error { return c.Semaphore("b").WithDefault(1).Acquire(ctx, 1) },
				"quota": func(c *holdfast.Client) error {
					_, err := c.Quota("c", rquota.Rate("r", 1, time.Hour)).Allow(ctx)
					return err
				},
			} {
				err := first(clienttest.New(t, rdb))
				require.ErrorIs(t, err, tc.want, what)
				if tc.want != nil {
					require.ErrorContains(t, err, "without the hook, and WithPrefix", what)
					require.NotErrorIs(t, err, holdfast.ErrUncertain, what)
					require.Zero(t, rdb.DBSize(ctx).Val(), what)
				}
			}
		})
	}
}

func TestHookOfAClusterClientThatChangesKeysIsRefusedBeforeTheFirstGrant(t *testing.T) {
	t.Parallel()
	rdb := redistest.StartCluster(t, 3).Client(t)
	rdb.AddHook(keyHook{before: func(key string) any { return "app:" + key }})
	_, err := clienttest.New(t, rdb).Lock("a").TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.Zero(t, rdb.DBSize(t.Context()).Val())
}

func TestHookThatChangesOneKeyStopsAcquisitionsButNoRelease(t *testing.T) {
	t.Parallel()
	ctx, rdb := t.Context(), redistest.Start(t).Client(t)
	rdb.AddHook(keyHook{before: func(key string) any { return strings.ReplaceAll(key, "changed", "other") }})
	c := clienttest.New(t, rdb, holdfast.WithoutReports())
	var calls errgroup.Group
	var holds []*holdfast.Hold
	for i := range 50 {
		h, err := c.Lock(fmt.Sprint(i)).Lock(ctx)
		require.NoError(t, err)
		holds = append(holds, h)
	}
	for i, h := range holds { // so that they share batches
		calls.Go(func() error { return cmp.Or(h.Extend(ctx, time.Hour), h.Unlock(ctx)) })
		calls.Go(func() error {
			assert.ErrorIs(t, c.Lock(fmt.Sprint("changed", i)).Do(ctx, nothing), holdfast.ErrInvalid)
			return nil
		})
	}
	require.NoError(t, calls.Wait())
	require.Empty(t, rdb.Keys(ctx, "*").Val())
	require.ErrorIs(t, c.Lock("a").Do(ctx, nothing), holdfast.ErrInvalid)
	require.ErrorIs(t, c.Semaphore("b").WithDefault(1).Acquire(ctx, 1), holdfast.ErrInvalid)
}

func nothing(context.Context) error { return nil }

// spaceHook fails the test for a command that prints without a space, at which Datadog's hook would panic.
type spaceHook struct {
	keyHook
	t    *testing.T
	seen *sync.Map // the names of the commands
}

func (h spaceHook) check(cmds ...redis.Cmder) {
	for _, cmd := range cmds {
		h.seen.Store(cmd.Name(), true)
		assert.Contains(h.t, cmd.String(), " ")
	}
}

func (h spaceHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		h.check(cmd)
		return next(ctx, cmd)
	}
}

func (h spaceHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		h.check(cmds...)
		return next(ctx, cmds)
	}
}

func TestEveryCommandPrintsWithASpace(t *testing.T) {
	t.Parallel()
	ctx, rdb := t.Context(), redistest.Start(t).Client(t, clienttest.NoTimeouts)
	hook := spaceHook{t: t, seen: new(sync.Map)}
	rdb.AddHook(hook)
	c, err := holdfast.New(rdb, clienttest.Options()...)
	require.NoError(t, err)
	require.NoError(t, c.Lock("n").Do(ctx, func(ctx context.Context) error {
		for _, err := range c.Locks(ctx, "n*") {
			require.NoError(t, err)
		}
		_, err := c.Lock("n").IsLocked(ctx)
		return errors.Join(err, c.Ping(ctx))
	}))
	require.NoError(t, c.Shutdown(ctx))
	_, hasSeen := hook.seen.Load("hello")
	require.True(t, hasSeen)
}
