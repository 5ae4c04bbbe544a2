package holdfast

import (
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlatch"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/rrwlock"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// Lock returns the reentrant lock with the given name, and doesn't acquire it. Call Do, Lock or TryLock to acquire it.
// The lock is compatible with Redisson's RLock.
//
//	err := client.Lock("order:42").Do(ctx, func(ctx context.Context) error {
//		return report(ctx) // ctx is canceled if the lock is lost
//	}, holdfast.Wait(5*time.Second)) // ErrNotAcquired if it is still busy then
//
// This is the usual lock. Use [Client.FencedLock] if a write by a holder that has lost the lock would do harm, and
// [Client.RWLock] if readers may run together. See [rlock.Locker] for the methods of the lock.
func (c *Client) Lock(name string, opts ...rlock.CreateOption) *rlock.Lock {
	return c.locks().Lock(name, opts...)
}

// FencedLock returns the fenced lock with the given name. Each of its holds has a fencing token. It is compatible
// with Redisson's RFencedLock.
//
//	hold, err := client.FencedLock("account:42").Lock(ctx)
//	if err != nil {
//		return err
//	}
//	defer hold.Unlock(ctx)
//	return save(hold.Context(), account, hold.Token()) // the storage rejects a token below the last one it saw
//
// Use it instead of [Client.Lock] if a paused holder must not overwrite the data of the next holder. Module fence
// checks tokens in SQL and Redis. The last token of each name stays in a Redis key forever. If you use a name per order
// or customer, [WithTokenTTL] can make those keys expire. Don't use that option if Redisson uses the same names.
func (c *Client) FencedLock(name string, opts ...rlock.CreateOption) *rlock.FencedLock {
	return c.locks().FencedLock(name, opts...)
}

// SpinLock returns the spin lock with the given name. It is compatible with Redisson's getSpinLock.
//
// Its waiters poll with the backoff b instead of using pub/sub. A nil b means the zero
// [rlock.ExponentialBackoff], which starts at 1 ms and doubles up to 128 ms.
//
// Use a spin lock only if SUBSCRIBE closes the connection, as it does with some proxies. In all other cases use
// [Client.Lock], because the waiters of a spin lock can starve. Client.Lock serves its waiters in turn even if the
// server has no SUBSCRIBE, or the ACL denies the pub/sub channels.
func (c *Client) SpinLock(name string, b rlock.Backoff, opts ...rlock.CreateOption) *rlock.SpinLock {
	return c.locks().SpinLock(name, b, opts...)
}

// MultiLock returns a lock that acquires either all of the given locks or none. They can be of different kinds
// and belong to different clients. There must be at least one, and none may be nil.
//
// Use it instead of nested locks, which deadlock if two callers take them in opposite orders. For one name on a
// majority of several servers, use [rlock.Quorum].
func (c *Client) MultiLock(locks ...rlock.Locker) *rlock.MultiLock {
	return c.locks().MultiLock(c.Resume, locks...)
}

// Latch returns the countdown latch with the given name. It is compatible with Redisson's RCountDownLatch.
func (c *Client) Latch(name string) *rlatch.Latch { return rlatch.NewLatch(c.services, name) }

// Semaphore returns the semaphore with the given name. It is compatible with Redisson's RSemaphore.
//
// It is only a counter, so the permits of a killed process are lost. Use it if one caller releases what another has
// acquired, or to share an RSemaphore with Java. To limit concurrent work, use [Client.ExpirableSemaphore].
func (c *Client) Semaphore(name string) *rsemaphore.Semaphore {
	return rsemaphore.NewSemaphore(c.services, name)
}

// RWLock returns the read-write lock with the given name. It is compatible with Redisson's RReadWriteLock.
//
//	catalogue := client.RWLock("catalogue")
//	err := catalogue.Read().Do(ctx, search)  // together with other readers
//	err = catalogue.Write().Do(ctx, rebuild) // alone
//
// A reader can't upgrade: with the read hold's context, the write lock returns [ErrUpgrade]. So take the write lock
// from the start if you may need to write. If nearly all callers write, use [Client.Lock], which costs less.
func (c *Client) RWLock(name string) *rrwlock.RWLock { return rrwlock.New(c.services, name) }

// RateLimiter returns the rate limiter with the given name. It is compatible with Redisson's RRateLimiter.
//
// Use it for an exact sliding window, with at most n permits in any interval, or to share a limit with Java. Redis
// stores the limiter's rate, and an entry for each grant in the current window. For other limits, and for a limit per
// customer, use [Client.Quota].
func (c *Client) RateLimiter(name string, opts ...rlimiter.LimiterOption) *rlimiter.Limiter {
	return rlimiter.NewLimiter(c.services, name, opts...)
}

// Quota returns the quota with the given name and limits. A quota needs no setup, and its key expires when it is no
// longer used. Use it for limits per customer, and for calls to external APIs.
//
//	quota := client.Quota("key:"+id, rquota.Rate("second", 10, time.Second), rquota.Day("day", 100_000, time.UTC))
//	decision, err := quota.Allow(ctx) // check decision.Allowed; Acquire would wait for room
//
// Use [Client.RateLimiter] instead for an exact sliding window, or to share a limit with Java.
func (c *Client) Quota(name string, limits ...rquota.Limit) *rquota.Quota {
	return rquota.New(c.services, name, limits...)
}

// FairLock returns the fair lock with the given name. Waiters acquire it in order of arrival, across all clients.
// It is compatible with Redisson's RFairLock.
//
// Use it only if the order of individual callers matters. [Client.Lock] already serves processes in turn, and is
// faster.
func (c *Client) FairLock(name string, opts ...rlock.CreateOption) *rlock.FairLock {
	return c.locks().FairLock(name, opts...)
}

// ExpirableSemaphore returns the semaphore with the given name whose permits have leases. It is compatible with
// Redisson's RPermitExpirableSemaphore.
//
//	jobs := client.ExpirableSemaphore("jobs:" + tenant).WithLimit(3)
//	err := jobs.Do(ctx, export) // at most 3 run at once, across all processes
//
// Use it to limit concurrent work, because the permits of a killed process become free again. Use [Client.Semaphore]
// only for a counter whose permits have no holder, or to share an RSemaphore with Java.
func (c *Client) ExpirableSemaphore(name string) *rsemaphore.Expirable {
	return rsemaphore.NewExpirable(c.services, name)
}

// Election returns the leader election with the given name. At most one of its candidates leads at a time.
//
// Use it for continuous work that one process should do. For work with many parts use [Client.Group], and for work at
// scheduled times use schedule.Run.
func (c *Client) Election(name string) *relection.Election { return relection.New(c.services, name) }

// Group returns the group with the given name, which spreads shards over its members.
//
// Use it for continuous work with many parts. If one process should do all the work, use [Client.Election].
func (c *Client) Group(name string) *rgroup.Group { return rgroup.New(c.services, name) }

func (c *Client) locks() rlock.Factory { return rlock.Factory{Services: c.services} }
