package primitives

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// The tests of this file are about an application that writes into the key of its own lock.

const javaHolder = "0b9c1f6e-58a3-4f0c-9a55-3d2f6a1c7e42:31"

// dataScene is a lock whose name is its key.
type dataScene struct {
	*testing.T
	ctx  context.Context
	rdb  *redis.Client
	key  string
	lock holdfast.Locker
}

func eachKindWithData(t *testing.T, test func(dataScene)) {
	t.Parallel()
	for kind, of := range map[string]func(*holdfast.Client, string) holdfast.Locker{
		"plain":  func(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) },
		"fair":   func(c *holdfast.Client, n string) holdfast.Locker { return c.FairLock(n) },
		"fenced": func(c *holdfast.Client, n string) holdfast.Locker { return c.FencedLock(n) },
		"spin":   func(c *holdfast.Client, n string) holdfast.Locker { return c.SpinLock(n, nil) },
		"read":   func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Read() },
		"write":  func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() },
		"multi":  func(c *holdfast.Client, n string) holdfast.Locker { return c.MultiLock(c.Lock(n), c.Lock(n+"2")) },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			rdb := redistest.For(t).Client(t)
			test(dataScene{t, t.Context(), rdb, t.Name(), of(clienttest.New(t, rdb, holdfast.WithLease(time.Hour)), t.Name())})
		})
	}
}

// write stores fields inside the lock. It returns the error of Do.
func (s dataScene) write(fields []any, opts ...rlock.Option) error {
	return s.lock.Do(s.ctx, func(ctx context.Context) error { return s.rdb.HSet(ctx, s.key, fields...).Err() }, opts...)
}

func (s dataScene) requireSpared(want map[string]string) {
	s.Helper()
	require.Equal(s, want, s.rdb.HGetAll(s.ctx, s.key).Val())
	require.EqualValues(s, -1, s.rdb.PTTL(s.ctx, s.key).Val())
	_, err := s.lock.TryLock(s.ctx)
	require.ErrorIs(s, err, holdfast.ErrInvalid)
}

func TestReleaseSparesTheApplicationsFields(t *testing.T) {
	eachKindWithData(t, func(s dataScene) {
		for _, opts := range [][]rlock.Option{nil, {holdfast.Lease(2 * time.Hour)}, {holdfast.AtLeast(3 * time.Hour)}} {
			for _, want := range []map[string]string{
				{"status": "paid"},
				{"total": "3", "address:city": "Oslo"},
				{"count:apples": "1", "count:pears": "2"},
				{"sku-012345678905:qty": "2", "f5562899-1f32-4610-a4b8-76195b59990e:qty": "1"},
			} {
				var fields []any
				for _, name := range slices.Sorted(maps.Keys(want)) {
					fields = append(fields, name, want[name])
				}
				require.NoError(s, s.write(fields, opts...))
				s.requireSpared(want)
				require.NoError(s, s.rdb.Del(s.ctx, s.key, s.key+"2").Err())
			}
		}
	})
}

func TestContendedLockSparesTheApplicationsFields(t *testing.T) {
	eachKindWithData(t, func(s dataScene) {
		for _, opts := range [][]rlock.Option{nil, {holdfast.Lease(time.Hour)}} {
			var callers errgroup.Group
			for range 20 {
				callers.Go(func() error {
					if err := s.write([]any{"status", "paid"}, opts...); err != nil {
						assert.ErrorIs(s, err, holdfast.ErrInvalid)
					}
					return nil
				})
			}
			require.NoError(s, callers.Wait())
			redistest.Eventually(s, func() bool { return s.rdb.PTTL(s.ctx, s.key).Val() == -1 }, "the last holder has released the lock")
			s.requireSpared(map[string]string{"status": "paid"})
			require.NoError(s, s.rdb.Del(s.ctx, s.key).Err())
		}
	})
}

func TestKeyThatMayBeALockKeepsItsExpiry(t *testing.T) {
	eachKindWithData(t, func(s dataScene) {
		for _, fields := range [][]any{
			{"status", "paid", javaHolder + ":write", 1},
			{"status", "paid", "done.app/1:o:1:write", 1},
			{"status", "paid", "item:1", "book"},
			{"status", "paid", "0b9c1f6e-58a3-4f0c-9a55-3d2f6a1c7e42:f5562899-1f32-4610-a4b8-76195b59990e", 1},
			{"address:city", "Oslo"},
			{"mode", "read", javaHolder, 1}, // Redisson's reader joins any hash that has no mode
			{"mode", "read", javaHolder, 1, "status", "paid"},
		} {
			reader := fmt.Sprintf("{%s}:%s:rwlock_timeout:1", s.key, javaHolder)
			require.NoError(s, s.rdb.Set(s.ctx, reader, 1, time.Hour).Err())
			require.NoError(s, s.write(fields))
			require.Positive(s, s.rdb.PTTL(s.ctx, s.key).Val(), fields)
			require.NoError(s, s.rdb.Del(s.ctx, s.key).Err())
		}
	})
}

func TestApplicationsLongerExpiryStays(t *testing.T) {
	eachKindWithData(t, func(s dataScene) {
		require.NoError(s, s.lock.Do(s.ctx, func(ctx context.Context) error {
			return cmp.Or(s.rdb.HSet(ctx, s.key, "status", "paid").Err(), s.rdb.Expire(ctx, s.key, 24*time.Hour).Err())
		}, holdfast.AtLeast(time.Minute)))
		require.Greater(s, s.rdb.PTTL(s.ctx, s.key).Val(), 23*time.Hour)
	})
}

func TestCrashedReaderDelaysSparingOnlyForItsLease(t *testing.T) {
	t.Parallel()
	for _, isExpired := range []bool{false, true} {
		rdb, key := redistest.For(t).Client(t), fmt.Sprint(t.Name(), isExpired)
		s := dataScene{t, t.Context(), rdb, key, clienttest.New(t, rdb, holdfast.WithLease(time.Hour)).RWLock(key).Read()}
		crashed := clienttest.New(t, rdb, holdfast.WithLease(time.Hour))
		h, err := crashed.RWLock(key).Read().Lock(s.ctx)
		require.NoError(t, err)
		require.NoError(t, crashed.Close())
		require.NoError(t, s.lock.Do(s.ctx, func(ctx context.Context) error {
			if isExpired {
				require.EqualValues(t, 1, rdb.Del(ctx, fmt.Sprintf("{%s}:%s:rwlock_timeout:1", key, h.Owner())).Val())
			}
			return rdb.HSet(ctx, key, "status", "paid").Err()
		}))
		if isExpired {
			s.requireSpared(map[string]string{"status": "paid"})
		} else {
			require.Positive(t, rdb.PTTL(s.ctx, key).Val())
		}
	}
}
