package security

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
)

// odd lists names that would be dangerous if spliced into a command or script.
var odd = []string{
	"plain", "with space", `"quoted"`, `it's`, "back`tick", "line\nbreak", "crlf\r\n*1\r\n$8\r\nFLUSHALL\r\n", "nul\x00nul", "\x00", "\xff\xfe\xfd",
	"{tag}", "a{tag}b", "{", "}", "{}", "a}b{c", "]] redis.call('FLUSHALL') --[[", "' .. redis.call('FLUSHALL') .. '", "KEYS[1]", "%s%d%n", "*", "?", "[a-z]",
	"\\", "\\n", "$(id)", "; SHUTDOWN", "redisson_lock__channel:{x}", "x:holdfast:{x}:last:y", ":", "::", "a:b:write", "ünïcödé", "\u202e", strings.Repeat("n", 1<<10),
	strings.Repeat("n", 32<<10), strings.Repeat("n", 64<<10), "", "EVAL \"return 1\" 0", "mode", "0", "-1", "9223372036854775808", "nan",
}

// FuzzNames uses all primitives with a given name on a real server. Only keys derived from the name may change,
// whatever it contains. An invalid name is rejected before anything is sent.
func FuzzNames(f *testing.F) {
	for _, name := range odd {
		f.Add(name)
	}
	srv := redistest.Start(f)
	rdb := srv.Client(f)
	f.Fuzz(func(t *testing.T, name string) {
		ctx := bounded(t)
		require.NoError(t, rdb.FlushDB(ctx).Err())
		require.NoError(t, rdb.Set(ctx, "bystander", "untouched", 0).Err())
		for _, work := range works {
			c, err := holdfast.Open(srv.URL(), clienttest.Options(holdfast.WithoutReports())...) // the last one believes that it holds the name
			require.NoError(t, err)
			if err = work(ctx, c, name); err != nil {
				require.ErrorIs(t, err, holdfast.ErrInvalid)
			}
			for _, key := range allKeys(t, ctx, rdb) {
				require.NotErrorIs(t, err, holdfast.ErrInvalid, "refused, but it left %q", key)
				require.True(t, madeOf(key, name), "%q is not made of %q", key, name)
			}
			require.NoError(t, c.Close())
			// One kind at a time, because a name has only one kind.
			require.Equal(t, "untouched", rdb.Get(ctx, "bystander").Val())
			require.NoError(t, rdb.FlushDB(ctx).Err())
			require.NoError(t, rdb.Set(ctx, "bystander", "untouched", 0).Err())
		}
	})
}

// madeOf reports whether a key is one that the wire layouts derive from a name.
func madeOf(key, name string) bool {
	wrapped := "{" + name + "}"
	if strings.Contains(name, "{") {
		wrapped = name
	}
	if key == name || strings.HasPrefix(key, wrapped+":") || strings.HasPrefix(key, name+":holdfast:"+wrapped+":") {
		return true
	}
	return slices.Contains([]string{
		"redisson_lock_token:" + wrapped, "redisson_lock_queue:" + wrapped, "redisson_lock_timeout:" + wrapped, "redisson_lock_alive:" + wrapped,
	}, key)
}

func allKeys(t *testing.T, ctx context.Context, rdb *redis.Client) (keys []string) {
	all := rdb.Scan(ctx, 0, "*", 1000).Iterator()
	for key := range all.Vals(ctx) {
		if key != "bystander" {
			keys = append(keys, key)
		}
	}
	require.NoError(t, all.Err())
	return keys
}

// works has one function per kind, which leaves state under a name.
var works = []func(ctx context.Context, c *holdfast.Client, name string) error{
	func(ctx context.Context, c *holdfast.Client, name string) error { return hold(ctx, c.Lock(name)) },
	func(ctx context.Context, c *holdfast.Client, name string) error { return hold(ctx, c.FairLock(name)) },
	func(ctx context.Context, c *holdfast.Client, name string) error { return hold(ctx, c.FencedLock(name)) },
	func(ctx context.Context, c *holdfast.Client, name string) error {
		return hold(ctx, c.SpinLock(name, nil))
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		return hold(ctx, c.MultiLock(c.Lock(name)))
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		return hold(ctx, c.RWLock(name).Read())
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		return hold(ctx, c.RWLock(name).Write())
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		s := c.Semaphore(name)
		_, err := s.TrySetPermits(ctx, 3)
		return errors.Join(err, s.Acquire(ctx, 1))
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		e := c.ExpirableSemaphore(name)
		_, err := e.TrySetPermits(ctx, 3)
		p, err2 := e.Acquire(ctx)
		if err = errors.Join(err, err2); err == nil {
			err = errors.Join(e.Extend(ctx, p.ID(), time.Hour), p.Release(ctx))
		}
		return err
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		l := c.Latch(name)
		_, err := l.TrySetCount(ctx, 2)
		return errors.Join(err, l.CountDown(ctx))
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		l := c.RateLimiter(name)
		_, err := l.TrySetRate(ctx, rlimiter.PerClient, 5, time.Hour)
		return errors.Join(err, l.Acquire(ctx, 1))
	},
	func(ctx context.Context, c *holdfast.Client, name string) error {
		info, err := c.Inspect(ctx, name)
		if err == nil && info.Name != name {
			err = errors.New("another name was inspected")
		}
		return err
	},
}

// hold acquires a lock, checks that it is busy for another owner, and leaves it held.
func hold(ctx context.Context, l rlock.Locker) error {
	h, err := l.Lock(ctx)
	if err != nil {
		return err
	}
	inner, err := l.Lock(h.Context())
	if err != nil {
		return err
	}
	return errors.Join(inner.Extend(ctx, 2*redistest.Never), inner.Unlock(ctx))
}

// An owner's ID is also treated as data.
func TestOwnersAreData(t *testing.T) {
	c := open(t, redistest.For(t).URL())
	rdb := redistest.For(t).Client(t)
	for _, id := range odd {
		ctx := holdfast.WithOwnerID(bounded(t), id)
		h, err := c.Lock("owned").Lock(ctx)
		if err != nil {
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			continue
		}
		fields, err := rdb.HKeys(ctx, "owned").Result()
		require.NoError(t, err)
		require.Len(t, fields, 1)
		require.Equal(t, c.ID()+":"+id, fields[0][:strings.LastIndexByte(fields[0], ':')]) // a number follows
		require.NoError(t, h.Unlock(ctx))
	}
	n, err := rdb.Exists(t.Context(), "owned").Result()
	require.NoError(t, err)
	require.Zero(t, n)
}
