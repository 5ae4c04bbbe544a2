package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

var errTwoHolders = errors.New("two holders")

// Both libraries saturate one name, until each of their processes has had its turns. holdfast's links lose requests and
// replies. redsync's are only slow, because it doesn't retry a release.
func TestRedsyncSharesNames(t *testing.T) {
	const (
		processes, callers, turns = 2, 2, 20
		name                      = "order:42"
	)
	for kind, c := range map[string]struct {
		servers int
		lock    func([]*holdfast.Client) rlock.Locker
	}{
		"lock":  {1, func(p []*holdfast.Client) rlock.Locker { return p[0].Lock(name) }},
		"multi": {1, func(p []*holdfast.Client) rlock.Locker { return p[0].MultiLock(p[0].Lock("other"), p[0].Lock(name)) }},
		"quorum": {3, func(p []*holdfast.Client) rlock.Locker {
			return rlock.Quorum(p[0].Lock(name), p[1].Lock(name), p[2].Lock(name))
		}},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			var faulty []string
			var faults []*faultproxy.Fault
			var pools []redsyncredis.Pool
			for i := range c.servers {
				addr := redistest.Start(t).Addr()
				slow, lossy := faultproxy.New(t, addr), faultproxy.New(t, addr)
				slow.SetLatency(0, time.Millisecond)
				lossy.SetLatency(0, time.Millisecond)
				for j, action := range []faultproxy.Action{faultproxy.CloseBeforeForward, faultproxy.CloseAfterForward, faultproxy.Delay(20 * time.Millisecond)} {
					faults = append(faults, lossy.Add(faultproxy.Rule{Match: faultproxy.All(faultproxy.Cmd("evalsha"), faultproxy.Prob(0.03, uint64(3*i+j))), Do: action}))
				}
				rdb := redis.NewClient(&redis.Options{Addr: slow.Addr(), ReadTimeout: redistest.Hang})
				t.Cleanup(func() { require.NoError(t, rdb.Close()) })
				faulty, pools = append(faulty, lossy.Addr()), append(pools, goredis.NewPool(rdb))
			}

			ctx, cancel := context.WithTimeout(t.Context(), 3*redistest.Hang)
			defer cancel()
			group, ctx := errgroup.WithContext(ctx)
			var holders, unserved atomic.Int32
			unserved.Store(2*processes + 1) // the test also lasts until every fault has struck
			group.Go(func() error {
				for _, fault := range faults {
					select {
					case <-fault.Done():
					case <-ctx.Done():
					}
				}
				unserved.Add(-1)
				return nil
			})
			contend := func(do func(work func(context.Context) error) error) {
				var had atomic.Int32
				work := func(context.Context) error {
					defer holders.Add(-1)
					if holders.Add(1) > 1 {
						return errTwoHolders
					}
					if had.Add(1) == turns {
						unserved.Add(-1)
					}
					time.Sleep(rand.N(2 * time.Millisecond))
					return nil
				}
				for range callers {
					group.Go(func() (err error) {
						for err == nil && unserved.Load() > 0 {
							err = errors.Join(do(work), ctx.Err())
						}
						return err
					})
				}
			}
			for range processes {
				var clients []*holdfast.Client
				for _, addr := range faulty {
					client, err := holdfast.Open("redis://"+addr, holdfast.WithStringLocks(), holdfast.WithCommandTimeout(redistest.Hang))
					require.NoError(t, err)
					t.Cleanup(func() { require.NoError(t, client.Close()) })
					clients = append(clients, client)
				}
				contend(func(work func(context.Context) error) error { return c.lock(clients).Do(ctx, work) })
				contend(func(work func(context.Context) error) error {
					return withRedsync(ctx, redsync.New(pools...), name, work)
				})
			}
			require.NoError(t, group.Wait())
		})
	}
}

// withRedsync calls work under a lock, unless redsync runs out of tries.
func withRedsync(ctx context.Context, locks *redsync.Redsync, name string, work func(context.Context) error) error {
	mutex := locks.NewMutex(name, redsync.WithExpiry(time.Hour), redsync.WithRetryDelayFunc(func(int) time.Duration { return rand.N(20 * time.Millisecond) }))
	err := mutex.LockContext(ctx)
	if _, isTaken := errors.AsType[*redsync.ErrTaken](err); isTaken || errors.Is(err, redsync.ErrFailed) {
		return nil
	} else if err != nil {
		return err
	}
	err = work(ctx)
	if released, unlockErr := mutex.UnlockContext(ctx); !released { // a minority of the servers may have another holder
		return errors.Join(err, unlockErr)
	}
	return err
}
