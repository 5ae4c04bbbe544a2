package rsemaphore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Option configures one acquisition. See [Wait] and [Lease].
type Option = hold.Option

// Wait limits how long an acquisition blocks. If d is zero or negative, it makes a single attempt.
// Without Wait, TryAcquire makes a single attempt, and Acquire blocks until its context is done.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Lease gives a permit of an [Expirable] a fixed lease that is never renewed, whereas holdfast.WithLease sets the
// lease that a client keeps renewing. The permit expires after d even if its holder is still working.
//
// d is rounded up to whole milliseconds and capped at a century. If d is less than a millisecond, the call returns
// ErrInvalid.
func Lease(d time.Duration) Option { return hold.Lease(d) }

var semaphoreScript = numbered.NewScript("semaphore",
	wait.Script+script.Read(lua, "number.lua", "add.lua", "set.lua", "acquire.lua", "default.lua"),
	script.Read(lua, "drain.lua", "expire.lua", "delete.lua"))

// Replies of acquire.lua other than a grant.
const (
	codeUnset    = 2  // the number of permits was never set; also a reply of permits_acquire.lua
	codeFreeBase = 10 // codeFreeBase + m: only m permits are free
)

// Semaphore is a distributed counting semaphore. It uses the same key as Redisson's RSemaphore.
// All Semaphore values with the same name, in any process, refer to the same semaphore.
// Its methods are safe for concurrent use.
//
// Permits have no holder: any caller may release a permit that another acquired, and the permits of a
// process that is killed are lost. Use [Expirable] to recover such permits automatically.
//
// A semaphore has no permits until its number is set, so Acquire blocks (but see [Semaphore.WithDefault]).
// The number can be up to 2^53 - 1, although Java clients read only 32 bits. The package documentation
// describes the order in which waiters are served.
//
// An error can match both ErrDenied and ErrUncertain. That happens when Redis rejects a command inside
// the script, as it does when the user lacks an ACL permission. Redis does not roll back the script's
// earlier commands, so the call may have taken effect.
type Semaphore struct{ counter }

// NewSemaphore creates a Semaphore.
//
// Deprecated: For this module only. Use holdfast.Client.Semaphore.
func NewSemaphore(s *core.Services, name string) *Semaphore {
	o := object.New(s, name)
	return &Semaphore{newCounter(o, o.RedisKey(), semaphoreScript)}
}

// TrySetPermitsFor is like TrySetPermits, but the semaphore expires after ttl.
// ttl must be positive and is rounded up to whole milliseconds.
//
// Redisson: trySetPermits(int, Duration).
func (s *Semaphore) TrySetPermitsFor(ctx context.Context, n int64, ttl time.Duration) (bool, error) {
	ms, err := s.validateTTL(opSet, ttl)
	if err != nil {
		return false, err
	}
	return s.trySet(ctx, n, ms)
}

// Acquire acquires n permits atomically. It blocks until they are free or ctx is done, and keeps
// retrying while Redis is unavailable. When ctx is done, it returns immediately.
//
// After an error the caller holds no permits. Permits that Redis may have granted are released in the background.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrInvalid: n is below 1, the name is invalid, or the key holds another kind of value
//   - ErrNotReplicated, ErrDenied, ErrClosed
//
// Redisson: acquire(int), which treats 0 as a no-op.
func (s *Semaphore) Acquire(ctx context.Context, n int64) error {
	return s.acquire(ctx, n, nil, true)
}

// TryAcquire acquires n permits if they are free now, or become free within [Wait].
//
// It returns the errors of [Semaphore.Acquire], and:
//   - ErrNotAcquired: too few permits were free. The *NotAcquiredError says how many permits were wanted and how many
//     were free. Its field Unset is true if the number of permits was never set, or was deleted or has expired.
//   - ErrUnavailable: Redis did not reply within Wait or, without Wait, within the command timeout
//   - ErrInvalid: opts contains an option other than Wait. Only [Expirable] supports Lease and
//     holdfast.AtMost.
//
// Redisson: tryAcquire.
func (s *Semaphore) TryAcquire(ctx context.Context, n int64, opts ...Option) error {
	return s.acquire(ctx, n, opts, false)
}

func (s *Semaphore) acquire(ctx context.Context, n int64, opts []Option, blocking bool) error {
	options, optionsErr := hold.ParseNonLockOptions(opAcquire, s.Name(), opts, false)
	if err := cmp.Or(s.validateCount(opAcquire, n, 1), optionsErr, s.obj.ValidateOpen(ctx, opAcquire)); err != nil {
		return err
	}
	finish := s.svc.Notify.BeginAcquire(s.subject(ctx, n))
	request := s.request(n, options, blocking)
	request.What = opAcquire
	request.Acquirer = countAcquirer{s}
	err := s.explain(s.acquireCounted(ctx, hold.CallSiteAt(2), request), options)
	isReported := false
	defer func() {
		if err == nil && !isReported { // the observer has called runtime.Goexit, so nobody would release them
			s.svc.Notify.WarnUnreleased(s.Name(), s.Release(context.WithoutCancel(ctx), n))
		}
	}()
	finish("", err)
	isReported = true
	return err
}

// acquireCounted runs a request, and counts its permits as held by this client.
func (s *Semaphore) acquireCounted(ctx context.Context, site hold.CallSite, request wait.Request) error {
	var acquired int64
	s.svc.Drain.BeginPermits()
	defer func() { s.svc.Drain.EndPermits(s.obj.RedisKey(), acquired) }()
	_, err := s.obj.Acquire(ctx, object.Caller{Kind: "semaphore", Site: site}, request)
	if err == nil {
		acquired = request.Wanted
		s.svc.Permits.Count(s.obj.RedisKey(), acquired)
	}
	return err
}

// subject returns the subject of events about n permits. It has no owner.
func (s *Semaphore) subject(ctx context.Context, n int64) hold.Subject {
	return hold.Subject{Name: s.Name(), Kind: "semaphore", Permits: n, Context: ctx}
}

// countAcquirer implements wait.Acquirer with acquire.lua.
type countAcquirer struct{ sem *Semaphore }

func (c countAcquirer) Acquire(a *wait.Attempt) numbered.Operation {
	return c.sem.applyDefault(numbered.Operation{Verb: "acquire", Args: script.ArgsOf(a.Wanted, a.Count)})
}

func (c countAcquirer) Decode(a *wait.Attempt, reply numbered.Reply) wait.Result {
	if reply.Detail != "" {
		c.sem.warnOfStored(reply.Detail, a.Site())
	}
	busy := wait.Outcome{TTL: -1, Free: min(reply.N, 0), Unset: reply.N == codeUnset}
	if reply.N >= codeFreeBase {
		busy.Free = reply.N - codeFreeBase
	}
	return wait.Result{Granted: reply.Granted(a.Count), Busy: busy}
}

func (c countAcquirer) Undo(a *wait.Attempt, from, to int) numbered.Operation {
	op := c.sem.releaseOp(a.Wanted*int64(to-from), true)
	op.OnLateResult = func(reply numbered.Reply) { c.sem.wakeLocalWaiters(reply.N == codePublishDenied) }
	return op
}

// Release adds n free permits. It does not check that the caller acquired them.
// It sends the release even if ctx is already done.
//
// Errors:
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first. The release is retried in the
//     background, and takes effect at most once. The release is dropped if Redis denies a retry, or if the client is
//     closed first. It is also dropped if an attempt may have reached Redis, and no reply follows within ten minutes.
//     The client then [logs] "a release may not have reached Redis".
//   - ErrInvalid: as for [Semaphore.Acquire], or the number of permits would overflow 53 bits
//   - ErrDenied, ErrClosed
//
// Redisson: release(int).
//
// [logs]: https://github.com/holdfast-go/holdfast/blob/main/docs/logs.md#other-errors
func (s *Semaphore) Release(ctx context.Context, n int64) error {
	_, err := s.release(ctx, n, false)
	return err
}

func (s *Semaphore) release(ctx context.Context, n int64, ifExists bool) (bool, error) {
	if err := s.validateCount(opRelease, n, 1); err != nil {
		return false, err
	}
	s.svc.Permits.Count(s.obj.RedisKey(), -n)
	s.svc.Drain.BeginRequest() // Shutdown waits until they are counted as released
	defer s.svc.Drain.EndRequest()
	defer s.svc.Drain.ReleasedPermits(s.obj.RedisKey(), n)
	existed, err := s.mutateAdd(ctx, opRelease, n, s.releaseOp(n, ifExists))
	if existed || errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
		s.svc.Notify.Emit(hold.Released{Subject: s.subject(ctx, n), Err: err})
	}
	return existed, err
}

// releaseOp returns the operation that releases n permits. With ifExists it does not create the key.
func (s *Semaphore) releaseOp(n int64, ifExists bool) numbered.Operation {
	op := s.addOp(n, ifExists, numbered.Deliver)
	if s.defaultPermits != 0 {
		op.Verb = "release" // see default.lua
	}
	return s.passOn(s.applyDefault(op))
}

// ReleaseIfExists is like [Semaphore.Release], but does nothing if the semaphore does not exist,
// for example after Delete. It reports whether the semaphore existed.
//
// Redisson: releaseIfExists(int).
func (s *Semaphore) ReleaseIfExists(ctx context.Context, n int64) (bool, error) {
	return s.release(ctx, n, true)
}

// Available returns the current number of free permits. If the number was never set, it returns 0 or
// the default. The result is negative if AddPermits has removed permits that are in use.
//
// It can return ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed or the context's error.
//
// Redisson: availablePermits.
func (s *Semaphore) Available(ctx context.Context) (int64, error) {
	return s.obj.Number(ctx, opRead, s.defaultPermits)
}

// Drain acquires all free permits and returns their number. If the number of free permits is negative, Drain returns
// that negative number, and resets the number in Redis to 0. Client.Shutdown treats Drain and its permits like those of Acquire.
//
// It returns the errors of TrySetPermits. After ErrUncertain the permits may have been acquired. If the error also
// matches ErrNotReplicated, or if Redis has denied the command WAIT, the permits are
// released in the background.
//
// Redisson: drainPermits.
func (s *Semaphore) Drain(ctx context.Context) (int64, error) {
	const what = "drain"
	var acquired int64
	s.svc.Drain.BeginPermits()
	defer func() { s.svc.Drain.EndPermits(s.obj.RedisKey(), acquired) }()
	if ctx != nil && s.svc.Drain.Refuses(ctx, drain.Call{}) {
		return 0, fmt.Errorf("%w: %s %s", errs.ErrClosed, what, errs.Quote(s.Name()))
	}
	op := s.applyDefault(numbered.Operation{Verb: what})
	op.Grants = true
	op.OnUnreplicated = func(reply numbered.Reply) {
		undo := s.releaseOp(drained(reply), true)
		undo.Undoes = reply.Unreplicated
		s.obj.Undo(what, undo, func() {})
	}
	reply, err := s.obj.Mutate(ctx, what, op)
	if err != nil {
		return 0, err
	}
	acquired = max(drained(reply), 0)
	s.svc.Permits.Count(s.obj.RedisKey(), acquired)
	return drained(reply), nil
}

// drained returns the number of permits in a reply of drain.lua.
func drained(reply numbered.Reply) int64 {
	if n, err := strconv.ParseInt(reply.Detail, 10, 64); err == nil {
		return n
	}
	return reply.N
}
