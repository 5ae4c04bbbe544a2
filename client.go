package holdfast

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
	"github.com/holdfast-go/holdfast/pubsub"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlatch"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rrwlock"
	"github.com/holdfast-go/holdfast/rsemaphore"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Names of package rlock, for callers that import only this one.
type (
	// Locker is what every kind of lock can do: see [rlock.Locker].
	Locker = rlock.Locker
	// Hold is one acquisition of a lock: see [rlock.Hold].
	Hold = rlock.Hold
)

// Wait bounds how long an acquisition may wait: see [rlock.Wait].
func Wait(d time.Duration) rlock.Option { return rlock.Wait(d) }

// Lease gives a hold a fixed lease instead of one that is renewed: see [rlock.Lease].
func Lease(d time.Duration) rlock.Option { return rlock.Lease(d) }

// AtLeast keeps the name of a lock taken for at least d, however early it is released: see
// [rlock.AtLeast].
func AtLeast(d time.Duration) rlock.Option { return rlock.AtLeast(d) }

// Client hands out locks, and owns what they share: one subscription
// connection, one watchdog, and the list of what is held. Make one per
// process, with New or Open. All methods may be called from any goroutine.
type Client struct {
	services *core.Services
	owned    redis.UniversalClient // closed with the client; nil if the caller's

	stopAcquiring func() // the first step of the end: waiters are told, nothing new begins
	closeOnce     sync.Once
	closeErr      error
}

// New makes a client on a go-redis client, which stays the caller's to close, after this
// one. Set its ReadTimeout to 1.5 s: see WithCommandTimeout. With ContextTimeoutEnabled a lock that
// nobody else wants takes a third less time: the caller asks Redis itself, for 50 ms at most, then closes that
// connection, and the client goes on asking. *redis.Client, failover
// clients and *redis.ClusterClient work. *redis.Ring is refused: it moves names to
// another shard when one drops, where nobody holds them. Hooks of the client have to wait for what the next one
// returns, and return that: a command that they give up may still run. Errors: ErrInvalid. Nothing is
// sent. A failover client that only waits, and hears nothing, asks twice a second where
// commands go (CLIENT INFO): go-redis leaves its subscriptions at a master that was
// replaced.
func New(rdb redis.UniversalClient, opts ...Option) (*Client, error) {
	if errs.IsNil(rdb) {
		return nil, errs.Invalid("New was given a nil go-redis client: pass the result of redis.NewClient")
	}
	switch rdb.(type) {
	case *redis.Ring:
		return nil, errs.Invalid("New does not support *redis.Ring, which can grant a lock twice when a shard fails; use a cluster, a failover client or a single server")
	case *redis.AutoPipeliner:
		return nil, errs.Invalid("New does not support *redis.AutoPipeliner; pass its underlying client")
	}
	set, err := collect(opts)
	if err == nil {
		err = set.checkReplicas(rdb)
	}
	if err != nil {
		return nil, err
	}
	return newClient(rdb, nil, set), nil
}

func newClient(rdb, owned redis.UniversalClient, set settings) *Client {
	s := set.Services
	s.QueueLogs()
	s.ClientID, s.Tasks = set.label+"/"+uuid.NewString(), task.NewGroup()
	s.Runner = script.NewRunner(rdb, s.Log, s.Tasks)
	s.Runner.Shard(set.sharding)
	sharded := s.Runner.Sharded
	if !s.Runner.MayShard {
		sharded = nil
	}
	hub := pubsub.New(rdb, sharded, s.Tasks, s.Log)
	s.Runner.Replicas, s.Runner.ReadTimeout, s.Runner.Recovered = set.replicas, set.connection().read, hub.Doubt
	s.Numbered = numbered.New(numbered.Config{Runner: s.Runner, Tasks: s.Tasks, Timeout: s.CommandTimeout})
	closing := make(chan struct{})
	subscribe := func(channel string) wait.Subscription { return hub.Subscribe(channel) }
	s.Waits = &wait.Loop{Subscribe: subscribe, Poll: set.poll, CommandTimeout: s.CommandTimeout, Closed: closing}
	cfg := watchdog.Config{Lease: s.Lease, Batch: set.batch, Renew: s.Renew, Server: s.Runner.Server, Tasks: s.Tasks, Log: s.Log}
	if s.Observe != nil {
		cfg.Observe = s.EmitRenewal
	}
	s.Watchdog = watchdog.New(cfg)
	return &Client{services: s, owned: owned, stopAcquiring: sync.OnceFunc(func() { close(closing) })}
}

// ID is what every owner of this client starts with in Redis: its label, see WithLabel, a slash
// and a UUID.
func (c *Client) ID() string { return c.services.ClientID }

// Lock returns the re-entrant lock of a name: Redisson's RLock. It sends nothing; a bad
// name is ErrInvalid from the first call.
func (c *Client) Lock(name string, opts ...rlock.LockOption) *rlock.Lock {
	return rlock.NewLock(c.services, name, opts...)
}

// FencedLock returns the lock of a name whose holds have a fencing token: Redisson's
// RFencedLock. It sends nothing; a bad name is ErrInvalid from the first call.
func (c *Client) FencedLock(name string, opts ...rlock.LockOption) *rlock.FencedLock {
	return rlock.NewFencedLock(c.services, name, opts...)
}

// SpinLock returns the lock of a name that works without pub/sub: Redisson's
// getSpinLock. A waiter asks again after each pause of b; nil: the zero
// rlock.ExponentialBackoff, from 1 ms, doubling, to 128 ms. It sends nothing; a bad
// name or backoff is ErrInvalid from the first call.
func (c *Client) SpinLock(name string, b rlock.Backoff, opts ...rlock.LockOption) *rlock.SpinLock {
	return rlock.NewSpinLock(c.services, name, b, opts...)
}

// MultiLock returns several locks as one: all of them or none, of any kind, and of
// several clients. It sends nothing; none at all, or one that is nil, is ErrInvalid
// from the first call.
func (c *Client) MultiLock(locks ...rlock.Locker) *rlock.MultiLock {
	return rlock.NewMultiLock(c.Resume, locks...)
}

// Latch returns the count-down latch of a name: Redisson's RCountDownLatch. It sends
// nothing; a bad name is ErrInvalid from the first call.
func (c *Client) Latch(name string) *rlatch.Latch { return rlatch.NewLatch(c.services, name) }

// Semaphore returns the semaphore of a name: Redisson's RSemaphore. It sends nothing; a
// bad name is ErrInvalid from the first call.
func (c *Client) Semaphore(name string) *rsemaphore.Semaphore {
	return rsemaphore.NewSemaphore(c.services, name)
}

// RWLock returns the read-write lock of a name: Redisson's RReadWriteLock. It sends
// nothing; a bad name is ErrInvalid from the first call.
func (c *Client) RWLock(name string) *rrwlock.RWLock { return rrwlock.New(c.services, name) }

// RateLimiter returns the rate limiter of a name: Redisson's RRateLimiter. It sends
// nothing; a bad name is ErrInvalid from the first call.
func (c *Client) RateLimiter(name string, opts ...rlimiter.LimiterOption) *rlimiter.Limiter {
	return rlimiter.NewLimiter(c.services, name, opts...)
}

// FairLock returns the lock of a name that is first come, first served over all
// clients: Redisson's RFairLock. It sends nothing; a bad name is ErrInvalid from the
// first call.
func (c *Client) FairLock(name string, opts ...rlock.LockOption) *rlock.FairLock {
	return rlock.NewFairLock(c.services, name, opts...)
}

// ExpirableSemaphore returns the semaphore with expiring permits of a name: Redisson's
// RPermitExpirableSemaphore. It sends nothing; a bad name is ErrInvalid from the first
// call.
func (c *Client) ExpirableSemaphore(name string) *rsemaphore.Expirable {
	return rsemaphore.NewExpirable(c.services, name)
}

// Election returns the election of a name: of all processes that run for it one leads at a time.
// It sends nothing; a bad name is ErrInvalid from the first call.
func (c *Client) Election(name string) *relection.Election { return relection.New(c.services, name) }

// Resume takes up a hold that Hold.Detach let go of, in this process or another: it is
// renewed here from now on, with this client's lease, or has the fixed lease of
// Lease(d). A handle works once. The hold belongs to ctx's owner, or to a fresh one; a
// fencing token stays. The client must be one of the same server, prefix and name
// mapper: any other looks at another key, and says ErrNotHeld. It asks once, for as
// long as WithCommandTimeout without an answer. Errors: ErrInvalid if this is no
// handle; ErrNotHeld, with ErrLost, if the hold ran out or somebody has taken it up
// before; else as TryLock. When ctx ends meanwhile the handle stays good; a call that
// comes before that is settled waits for it. The handle of a multi lock is taken up
// member by member; if one of them is lost, the others are released.
func (c *Client) Resume(ctx context.Context, handle string, opts ...rlock.Option) (*rlock.Hold, error) {
	opts = hold.CallSiteAt(1).AddTo(opts)
	if err := checkContext(ctx, "Resume"); err != nil {
		return nil, err
	}
	h, err := hold.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	switch kind := cmp.Or(rlock.Kind(h.Kind), rrwlock.Kind(h.Kind)); {
	case kind != nil:
		return rlock.Resume(ctx, c.services, kind, h, opts...)
	case h.Kind == hold.MultiKind:
		return rlock.ResumeMulti(ctx, c.services, handle, c.Resume, opts...)
	case h.Kind == rsemaphore.HandleKind:
		return nil, errs.Invalid("this is the handle of a permit; use ExpirableSemaphore(%q).Resume", h.Name)
	default:
		return nil, errs.Invalid("handle is of kind %q, which this version doesn't know: update holdfast", h.Kind)
	}
}

// Shutdown releases all holds, tells waiters ErrClosed, and closes the client: what a
// rolling deploy calls, after the work under its locks has ended. Work that goes on
// loses its protection: its context ends with ErrReleased, and its own Unlock is
// ErrNotHeld. The leader of an election gets the command timeout to end its work: see
// [relection.Election.Run]. When ctx ends, what is still held is left to expire, and named in the
// error. Errors: those of the releases, joined; ErrUncertain if a request in flight has no answer,
// or a leader still works.
func (c *Client) Shutdown(ctx context.Context) error {
	if err := checkContext(ctx, "Shutdown"); err != nil || task.IsClosed(c.services.Tasks.Done()) {
		return errors.Join(err, c.Close())
	}
	c.stopAcquiring()
	err := c.services.Drain(ctx)
	return errors.Join(err, c.Close())
}

// Close ends everything of the client's: waiters get ErrClosed, the contexts of
// holds end with that cause, renewal stops, so that held locks expire. It takes 2 s at
// most, and returns when the last goroutine is gone. The exception is a client made by
// New whose server is silent: commands that wait for an answer can't be cut off, and end
// by themselves after the ReadTimeout of the go-redis client (5 s by default). They are
// logged, and change nothing here. While no sentinel can be reached it may take as long as the dial
// timeout. Further calls do nothing. A client made by Open
// closes its go-redis client too.
func (c *Client) Close() error {
	c.closeOnce.Do(func() {
		began := time.Now()
		c.stopAcquiring()
		c.services.Abandon()
		c.services.Tasks.Stop()
		if c.owned != nil {
			// What is in flight may still undo itself. Then closing go-redis
			// ends the reads that are stuck.
			c.services.Tasks.WaitFor(closeGrace - time.Since(began))
			c.closeErr = c.owned.Close()
		}
		if !c.services.Tasks.WaitFor(closeTimeout - time.Since(began)) {
			c.services.Log.Warn("holdfast: closed with commands in flight; they end after the ReadTimeout of the go-redis client")
		}
		c.services.Flush(time.Now().Add(max(closeTimeout-time.Since(began), minFlush)))
	})
	return c.closeErr
}

const (
	closeTimeout = 2 * time.Second
	// closeGrace is when Close closes connections of its own, whoever still waits for an
	// answer.
	closeGrace = 1500 * time.Millisecond
	// minFlush is how long Close waits for the logger and the observer after its own time is used up.
	minFlush = 100 * time.Millisecond
)
