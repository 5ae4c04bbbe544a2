package main

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// loadName is the name of whatever is under load.
const loadName = "load"

// subject is one primitive of one library.
type subject struct {
	name string
	// sends is a command that it sends besides scripts and subscriptions, and that its scripts don't call.
	sends string
	// open connects one client.
	open func(addr string) (load.Target, io.Closer, error)
	// blip keeps requests from being granted while wait runs. For a limiter, wait must take one interval.
	blip func(ctx context.Context, server *redis.Client, wait func()) error
}

// openAll connects n clients.
func (s subject) openAll(addr string, n int) ([]load.Target, io.Closer, error) {
	var targets []load.Target
	var clients closers
	for range n {
		target, client, err := s.open(addr)
		if err != nil {
			return nil, nil, errors.Join(err, clients.Close())
		}
		targets, clients = append(targets, target), append(clients, client)
	}
	return targets, clients, nil
}

// closers closes its elements concurrently.
type closers []io.Closer

func (all closers) Close() error {
	errs := make([]error, len(all))
	var closing sync.WaitGroup
	for i, c := range all {
		closing.Go(func() { errs[i] = c.Close() })
	}
	closing.Wait()
	return errors.Join(errs...)
}

// acquireFunc blocks until it is granted or ctx is done, and returns the release function.
type acquireFunc func(ctx context.Context) (release func(context.Context) error, err error)

// serve is the load.Target that works between the acquisition and its release.
func (acquire acquireFunc) serve(ctx context.Context, r load.Request) error {
	release, err := acquire(ctx)
	if err != nil {
		return unlessLate(ctx, err)
	}
	return errors.Join(unlessLate(ctx, r.Work(ctx)), release(context.WithoutCancel(ctx)))
}

// unlessLate returns err, or nil if the deadline has passed. Each library reports that in its own way.
func unlessLate(ctx context.Context, err error) error {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= 0 {
		return nil
	}
	return err
}

// lockSubjects returns the locks of the contestants with these names.
func lockSubjects(names ...string) (subjects []subject) {
	for _, c := range contestants {
		if !slices.Contains(names, c.Name) {
			continue
		}
		subjects = append(subjects, subject{name: c.Name, sends: c.sends, open: func(addr string) (load.Target, io.Closer, error) {
			lock, client, err := c.open(addr)
			return acquireFunc(func(ctx context.Context) (func(context.Context) error, error) { return lock(ctx, loadName) }).serve, client, err
		}})
	}
	return subjects
}

// holdfastSubject returns a subject whose functions get a holdfast client. blip may be nil.
func holdfastSubject(name string, use func(*holdfast.Client) acquireFunc, blip func(context.Context, *holdfast.Client, func()) error) subject {
	return subject{
		name: name,
		open: func(addr string) (load.Target, io.Closer, error) {
			c, err := holdfast.Open("redis://" + addr)
			if err != nil {
				return nil, nil, err
			}
			return use(c).serve, c, nil
		},
		blip: func(ctx context.Context, server *redis.Client, wait func()) error {
			c, err := holdfast.New(server)
			if err != nil {
				return err
			}
			return errors.Join(blip(ctx, c, wait), c.Close())
		},
	}
}

var (
	fencedSubject = holdfastSubject("fenced", func(c *holdfast.Client) acquireFunc { return locking(c.FencedLock(loadName)) }, nil)
	fairSubject   = holdfastSubject("fair", func(c *holdfast.Client) acquireFunc { return locking(c.FairLock(loadName)) }, nil)
	writeSubject  = holdfastSubject("write", func(c *holdfast.Client) acquireFunc { return locking(c.RWLock(loadName).Write()) }, nil)
	readSubject   = holdfastSubject("read", func(c *holdfast.Client) acquireFunc { return locking(c.RWLock(loadName).Read()) },
		func(ctx context.Context, c *holdfast.Client, wait func()) error {
			return c.RWLock(loadName).Write().Do(ctx, func(context.Context) error {
				wait()
				return nil
			})
		})
)

func locking(l holdfast.Locker) acquireFunc {
	return func(ctx context.Context) (func(context.Context) error, error) {
		hold, err := l.Lock(ctx)
		if err != nil {
			return nil, err
		}
		return hold.Unlock, nil
	}
}

// semaphoreSubjects returns both semaphores with n permits. A blip takes all permits away.
func semaphoreSubjects(n int64) []subject {
	plain := holdfastSubject("semaphore", func(c *holdfast.Client) acquireFunc {
		sem := c.Semaphore(loadName).WithDefault(n)
		return func(ctx context.Context) (func(context.Context) error, error) {
			return func(ctx context.Context) error { return sem.Release(ctx, 1) }, sem.Acquire(ctx, 1)
		}
	}, func(ctx context.Context, c *holdfast.Client, wait func()) error {
		sem := c.Semaphore(loadName)
		if _, err := sem.TrySetPermits(ctx, n); err != nil { // in case no request has arrived yet
			return err
		}
		if err := sem.AddPermits(ctx, -n); err != nil {
			return err
		}
		wait()
		return sem.AddPermits(ctx, n)
	})
	expirable := holdfastSubject("expirable", func(c *holdfast.Client) acquireFunc {
		sem := c.ExpirableSemaphore(loadName).WithDefault(n)
		return func(ctx context.Context) (func(context.Context) error, error) {
			permit, err := sem.Acquire(ctx)
			if err != nil {
				return nil, err
			}
			return permit.Release, nil
		}
	}, func(ctx context.Context, c *holdfast.Client, wait func()) error {
		sem := c.ExpirableSemaphore(loadName)
		if err := sem.SetPermits(ctx, 0); err != nil {
			return err
		}
		wait()
		return sem.SetPermits(ctx, n)
	})
	return []subject{plain, expirable}
}

// limitSubject returns an expirable semaphore whose callers bring the limit n. A blip takes all permits.
func limitSubject(n int64) subject {
	return holdfastSubject("WithLimit", func(c *holdfast.Client) acquireFunc {
		sem := c.ExpirableSemaphore(loadName).WithLimit(n)
		return func(ctx context.Context) (func(context.Context) error, error) {
			permit, err := sem.Acquire(ctx)
			if err != nil {
				return nil, err
			}
			return permit.Release, nil
		}
	}, func(ctx context.Context, c *holdfast.Client, wait func()) error {
		// With twice the limit they fit beside those in use.
		sem := c.ExpirableSemaphore(loadName).WithLimit(2 * n)
		permits, err := sem.AcquireN(ctx, int(n))
		if err != nil {
			return err
		}
		defer runtime.KeepAlive(permits) // or they would be logged as leaked
		var ids []string
		for _, permit := range permits {
			ids = append(ids, permit.ID())
		}
		wait()
		return sem.Release(ctx, ids...)
	})
}

// limiterSubjects returns the limiters of holdfast and redis_rate. A blip uses up the permits of one interval.
func limiterSubjects(n int64, per time.Duration) []subject {
	ours := holdfastSubject("holdfast", func(c *holdfast.Client) acquireFunc {
		limiter := c.RateLimiter(loadName, rlimiter.Default(rlimiter.Overall, n, per))
		return func(ctx context.Context) (func(context.Context) error, error) {
			return func(context.Context) error { return nil }, limiter.Acquire(ctx, 1)
		}
	}, func(ctx context.Context, c *holdfast.Client, wait func()) error {
		limiter := c.RateLimiter(loadName)
		for {
			if err := limiter.SetRate(ctx, rlimiter.Overall, n, per); err != nil { // clears the window
				return err
			}
			switch err := limiter.TryAcquire(ctx, n); {
			case err == nil:
				wait()
				return nil
			case !errors.Is(err, holdfast.ErrNotAcquired): // otherwise a request came between the two calls
				return err
			}
		}
	})
	theirs := subject{
		name: "redis_rate",
		open: func(addr string) (load.Target, io.Closer, error) {
			rdb := redis.NewClient(&redis.Options{Addr: addr, PoolSize: 100}) // each call occupies a connection for a round trip
			limiter, limit := redis_rate.NewLimiter(rdb), redis_rate.Limit{Rate: int(n), Burst: int(n), Period: per}
			return func(ctx context.Context, r load.Request) error {
				result, err := limiter.Allow(ctx, loadName, limit)
				if err == nil && result.Allowed > 0 {
					err = r.Work(ctx)
				}
				return unlessLate(ctx, err)
			}, rdb, nil
		},
		blip: func(ctx context.Context, server *redis.Client, wait func()) error {
			// The bucket refills continuously. One permit at this rate empties it and incurs a debt of one interval.
			result, err := redis_rate.NewLimiter(server).Allow(ctx, loadName, redis_rate.Limit{Rate: 1, Burst: 2, Period: 2 * per})
			if err != nil {
				return err
			}
			if result.Allowed == 0 {
				return errors.New("redis_rate refused the permit that starts the blip")
			}
			wait()
			return nil
		},
	}
	return []subject{ours, theirs}
}
