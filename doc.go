// Package holdfast provides distributed locks, semaphores, latches, rate limiters and leader election on Redis
// and Valkey. It uses the same keys and channels as Redisson, so Go and Java services can share their locks.
//
//	err := client.Lock("order:42").Do(ctx, func(ctx context.Context) error {
//		return report(ctx)
//	}, holdfast.Wait(5*time.Second))
//
// Do blocks until it has the lock, the time set by [Wait] has elapsed, or ctx is done. If it gets the lock, it calls
// the function, and then releases the lock. See [rlock.Locker] for the methods that all locks share.
//
// # Open a client
//
// Create one [Client] per process: with [Open] from a URL, or with [New] from a go-redis client. Names are Redis keys:
// choose a prefix that your data doesn't use.
//
//	client, err := holdfast.Open("redis://localhost:6379", holdfast.WithPrefix("locks:"))
//	if err != nil {
//		return err
//	}
//	defer client.Shutdown(context.Background()) // lets the work under locks finish
//
// # Work under the hold
//
// A hold is one acquisition of a lock. A lock's Lock method returns the hold as an [rlock.Hold], which has methods such
// as Unlock. The hold's lease is its expiry in Redis. The client renews the lease until the hold is released. Do the
// work with the hold's context, which is the one that Do passes. Code that locks "order:42" with that context re-enters
// the lock, and every other caller waits.
//
// If the lease can't be renewed, the context is canceled before anyone else can acquire the lock. If Redis itself loses
// the lock, for example in a failover, the context is canceled within a third of the lease that [WithLease] sets.
//
// Canceling a write doesn't undo it, so it can commit after the release. Before a step that can't be undone, check ctx.Err, and
// give that step context.WithTimeout(context.WithoutCancel(ctx), d), with d well below the lease.
//
// # Errors
//
// All primitives return the errors of this package, such as [ErrNotAcquired], [ErrLost] and [ErrUnavailable]. Test for
// them with errors.Is. One error can match several of these values, so test for them in the order of the
// [table of errors].
//
// # How long a context is used
//
// The context of a call may be used after the call has returned:
//
//   - The context of a hold or a permit derives from the call's context, and is used until the release.
//   - The functions of [Ensure] keep running with the context's values after their caller has given up.
//     [Client.Idempotent] uses those values while it retries storing a result.
//   - A canceled call may leave a command in flight, which is undone in the background. Both that command and the
//     command that undoes it pass the context's values to go-redis hooks and to observers.
//
// So never pass a context that is reused for other requests, such as a *gin.Context or a fiber.Ctx. Pass
// c.Request.Context() with gin, c.Context() with fiber 3, and c.UserContext() with fiber 2.
//
// # Where to go next
//
// The [guide] has one page for each task, and [reliability] says what is and isn't guaranteed.
//
//   - Other locks: [Client.RWLock], [Client.FairLock], [Client.FencedLock], [Client.MultiLock].
//   - Counting: [Client.Semaphore], [Client.ExpirableSemaphore], [Client.Latch].
//   - Rate limits: [Client.Quota], [Client.RateLimiter].
//   - Leaders and jobs: [Client.Election], [Client.Group], and module [schedule].
//   - Patterns: [Ensure], [Guard], [Client.Idempotent], [Client.RunJob], [Client.ByName], and package [holdfasthttp].
//   - Tests without Redis: module [holdfasttest].
//   - Production: [Client.Ping], [Client.Inspect], [Client.Waits], [WithLogger], [WithObserver].
//
// [guide]: https://github.com/holdfast-go/holdfast/tree/main/docs/guide
// [reliability]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md
// [table of errors]: https://github.com/holdfast-go/holdfast/blob/main/docs/errors.md
// [schedule]: https://pkg.go.dev/github.com/holdfast-go/holdfast/schedule
// [holdfasthttp]: https://pkg.go.dev/github.com/holdfast-go/holdfast/holdfasthttp
// [holdfasttest]: https://pkg.go.dev/github.com/holdfast-go/holdfast/holdfasttest
package holdfast
