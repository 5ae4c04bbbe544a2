package rsemaphore

import (
	"context"
	"embed"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Option configures one acquisition. See [Wait] and [Lease].
type Option = hold.Option

// Wait limits how long an acquisition blocks. If d is zero or negative, it makes a single attempt.
// Without Wait, TryAcquire makes a single attempt, and Acquire blocks until its context is done.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Lease gives a permit of an [Expirable] a fixed lease of d, which is not renewed. d is rounded up to
// whole milliseconds and capped at a century. If d is not positive, the call returns ErrInvalid.
func Lease(d time.Duration) Option { return hold.Lease(d) }

var semaphoreScript = newCounterScript("semaphore", "acquire.lua", "drain.lua", "default.lua")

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
// process that is killed are lost. Use [Expirable] to get them back automatically.
//
// A semaphore has no permits until its number is set, so Acquire blocks (but see [Semaphore.WithDefault]).
// The number can be up to 2^53 - 1, although Java clients read only 32 bits. The package documentation
// describes the order in which waiters are served.
//
// An error can match both ErrDenied and ErrUncertain. That happens when Redis rejects a command inside
// the script, as it does when the user lacks an ACL permission. Redis does not roll back the script's
// earlier commands, so the call may have taken effect.
type Semaphore struct{ counter }

// Internal: NewSemaphore takes an internal type, so only package holdfast can call it.
// Use Client.Semaphore.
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
// After an error the caller holds no permits. Any that Redis may have granted are released in the background.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrInvalid: n is below 1, the name is invalid, or the key holds another kind of value
//   - ErrDenied, ErrClosed
//
// Redisson: acquire(int), which treats 0 as a no-op.
func (s *Semaphore) Acquire(ctx context.Context, n int64) error {
	return s.acquire(ctx, n, nil, true)
}

// TryAcquire acquires n permits if they are free now, or become free within [Wait].
//
// It returns the errors of [Semaphore.Acquire], and:
//   - ErrNotAcquired: too few permits were free. The *NotAcquiredError has the numbers wanted and
//     free, or Unset if the number of permits was never set.
//   - ErrUnavailable: Redis did not reply within Wait or, without Wait, within the command timeout
//   - ErrInvalid: opts contains Lease, which only [Expirable] supports
//
// Redisson: tryAcquire.
func (s *Semaphore) TryAcquire(ctx context.Context, n int64, opts ...Option) error {
	return s.acquire(ctx, n, opts, false)
}

func (s *Semaphore) acquire(ctx context.Context, n int64, opts []Option, blocking bool) error {
	options, optionsErr := hold.ParseNonLockOptions(opAcquire, s.Name(), opts, false)
	if err := s.validateCount(opAcquire, n, 1); err != nil {
		return err
	}
	if optionsErr != nil {
		return optionsErr
	}
	if err := s.obj.ValidateOpen(ctx, opAcquire); err != nil {
		return err
	}
	finish := s.obj.Svc.BeginAcquire(s.subject(ctx, n))
	err := s.obj.Acquire(ctx, s.waitSpec(n, options, blocking), object.AcquireSpec{
		What: opAcquire,
		NewAttempt: func() (attempt, undo numbered.Operation) {
			return s.applyDefault(numbered.Operation{Verb: "acquire", Args: []any{n}}), s.releaseOp(n, true)
		},
		OnBusy:   parseBusy,
		OnUndone: func(code int64) { s.wakeLocalWaiters(code == codePublishDenied) },
	})
	finish(err)
	return err
}

// subject returns the subject of events about n permits. It has no owner.
func (s *Semaphore) subject(ctx context.Context, n int64) hold.Subject {
	return hold.Subject{Name: s.Name(), Kind: "semaphore", Permits: n, Context: ctx}
}

// parseBusy decodes a reply of acquire.lua that is not a grant.
func parseBusy(code int64) (wait.Outcome, error) {
	if code >= codeFreeBase {
		return wait.Outcome{TTL: -1, Free: code - codeFreeBase}, nil
	}
	return wait.Outcome{TTL: -1, Free: min(code, 0), Unset: code == codeUnset}, nil
}

// Release adds n free permits. It does not check that the caller acquired them.
// It sends the release even if ctx is already done.
//
// Errors:
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first. The release is retried in the
//     background until it has taken effect, exactly once, or the client is closed.
//   - ErrInvalid: as for [Semaphore.Acquire], or the number of permits would overflow 53 bits
//   - ErrDenied, ErrClosed
//
// Redisson: release(int).
func (s *Semaphore) Release(ctx context.Context, n int64) error {
	_, err := s.release(ctx, n, false)
	return err
}

func (s *Semaphore) release(ctx context.Context, n int64, ifExists bool) (bool, error) {
	if err := s.validateCount(opRelease, n, 1); err != nil {
		return false, err
	}
	existed, err := s.mutateAdd(ctx, opRelease, n, s.releaseOp(n, ifExists))
	if existed || errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
		s.obj.Svc.Emit(hold.Released{Subject: s.subject(ctx, n), Err: err})
	}
	return existed, err
}

// releaseOp returns the operation that releases n permits. With ifExists it does not create the key.
func (s *Semaphore) releaseOp(n int64, ifExists bool) numbered.Operation {
	op := s.addOp(n, ifExists, numbered.Deliver)
	if s.defaultPermits != 0 {
		op.Verb = "release" // see default.lua
	}
	return s.applyDefault(op)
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
	if s.defaultPermits != 0 {
		return s.availableOrDefault(ctx)
	}
	return s.obj.Number(ctx, opRead)
}

// Drain acquires all free permits and returns their number. If that number is negative, Drain returns
// it and resets it to 0.
//
// It returns the errors of TrySetPermits. After ErrUncertain the permits may have been acquired.
//
// Redisson: drainPermits.
func (s *Semaphore) Drain(ctx context.Context) (int64, error) {
	reply, err := s.obj.Mutate(ctx, "drain", s.applyDefault(numbered.Operation{Verb: "drain"}))
	return reply.N, err
}

//go:embed *.lua
var lua embed.FS

// newCounterScript returns a script with the operations that both semaphores share, and those in files.
func newCounterScript(name string, files ...string) *script.Script {
	shared := script.Read(lua, "number.lua", "add.lua", "set.lua", "expire.lua", "delete.lua")
	return numbered.NewScript(name, shared+script.Read(lua, files...))
}

// Replies of the operations that change the number of permits.
const (
	codeMissing       = 0
	codePublishDenied = 2 // succeeded, but Redis rejected PUBLISH
	codeOverflow      = 3
)

// maxPermits is the largest number of permits. Lua represents all integers up to it exactly.
const maxPermits = 1<<53 - 1

// Operation names for error texts.
const (
	opAcquire = "acquire of"
	opRelease = "release of"
	opSet     = "set the permits of"
	opResume  = "resume a permit of"
	opRead    = "read"
)

// counter is what both semaphores share: a key with the number of free permits, and a channel for its
// changes. Both embed it, so that its exported methods become theirs.
type counter struct {
	obj      *object.Object
	channel  string
	queueKey string // identifies the local queues of this client's waiters

	defaultPermits int64 // see WithDefault; 0 if there is none
}

// newCounter returns a counter that runs the operations of ops on o. extraKeys are appended to their KEYS.
func newCounter(o *object.Object, queueKey string, ops *script.Script, extraKeys ...string) counter {
	o.SetOperations(ops, "a string that is not a number of permits", extraKeys...)
	return counter{obj: o, channel: keys.Prefixed("redisson_sc", o.RedisKey()), queueKey: queueKey}
}

// Name returns the name of the semaphore.
func (s counter) Name() string { return s.obj.Name() }

// TrySetPermits sets the number of permits to n, unless it is already set, and reports whether it did.
// n may be 0. A semaphore with no free permits still counts as set. When ctx is done, TrySetPermits
// returns immediately.
//
// Errors:
//   - ErrInvalid: n or the name is invalid, or the key holds another kind of value, which is left unchanged
//   - ErrUncertain: no reply arrived, and the command may have run
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
//
// Redisson: trySetPermits(int).
func (s counter) TrySetPermits(ctx context.Context, n int64) (bool, error) {
	return s.trySet(ctx, n, 0)
}

func (s counter) trySet(ctx context.Context, n, ttl int64) (bool, error) {
	if err := s.validateCount(opSet, n, 0); err != nil {
		return false, err
	}
	return s.mutate(ctx, opSet, numbered.Operation{Verb: "set", Args: []any{n, s.channel, ttl}})
}

// AddPermits changes the number of permits by n, which may be negative. If the number of free permits
// falls below 0, releases must make up the deficit before any acquisition succeeds.
//
// It returns the errors of TrySetPermits.
//
// Redisson: addPermits(int).
func (s counter) AddPermits(ctx context.Context, n int64) error {
	if err := s.validateCount("add permits to", n, -maxPermits-1); err != nil {
		return err
	}
	_, err := s.mutateAdd(ctx, "add permits to", n, s.applyDefault(s.addOp(n, false, numbered.Drop)))
	return err
}

// Exists reports whether the number of permits is set.
//
// It can return ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed or the context's error.
func (s counter) Exists(ctx context.Context) (bool, error) { return s.obj.KeyExists(ctx, opRead) }

// Expire makes the semaphore expire after d, and reports whether it exists. d must be positive and is
// rounded up to whole milliseconds. The acquired permits of an Expirable expire with it, and their
// holders find out at the next renewal.
//
// It returns the errors of TrySetPermits.
func (s counter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	ttl, err := s.validateTTL("expire", d)
	if err != nil {
		return false, err
	}
	return s.mutate(ctx, "expire", numbered.Operation{Verb: "expire", Args: []any{ttl}})
}

// Delete removes the semaphore and reports whether it existed. The acquired permits of an Expirable are
// removed with it, and their holders find out at the next renewal. Waiters keep waiting until the number
// of permits is set again.
//
// Delete a semaphore only when it is not in use. Permits of a plain Semaphore that are released
// afterwards, including those of a canceled Acquire, are added to the new number.
//
// It returns the errors of TrySetPermits.
func (s counter) Delete(ctx context.Context) (bool, error) {
	return s.mutate(ctx, "delete", numbered.Operation{Verb: "delete"})
}

// addOp returns the operation that adds n free permits. With ifExists it does not create the key.
func (s counter) addOp(n int64, ifExists bool, onCancel numbered.OnCancel) numbered.Operation {
	return numbered.Operation{Verb: "add", Args: []any{n, s.channel, ifExists}, OnCancel: onCancel}
}

// mutate runs an operation on the number or its key, and reports whether the operation applied.
func (s counter) mutate(ctx context.Context, opName string, op numbered.Operation) (bool, error) {
	reply, err := s.obj.Mutate(ctx, opName, op)
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != codeMissing, err
}

// mutateAdd is like mutate for an operation that adds n permits, which can overflow.
func (s counter) mutateAdd(ctx context.Context, opName string, n int64, op numbered.Operation) (bool, error) {
	reply, err := s.obj.Mutate(ctx, opName, op)
	if reply.N == codeOverflow {
		return false, s.obj.Invalid(opName, "adding %d permits would overflow 53 bits; nothing was changed", n)
	}
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != codeMissing, err
}

// wakeLocalWaiters wakes this client's waiters if Redis rejected PUBLISH, because no notification will.
func (s counter) wakeLocalWaiters(publishDenied bool) {
	if publishDenied {
		s.obj.Svc.WarnPublishDenied(s.obj.RedisKey())
		s.obj.Svc.Waits.WakeAll(s.queueKey)
		s.obj.Svc.Waits.WakeAll(s.defaultQueueKey())
	}
}

// waitSpec describes how a call waits for n permits. A blocking call waits even without the Wait option.
func (s counter) waitSpec(n int64, options hold.Options, blocking bool) wait.Spec {
	queue := s.queueKey
	if s.defaultPermits != 0 {
		queue = s.defaultQueueKey()
	}
	return wait.Spec{
		QueueKey: queue,
		Wanted:   n,
		Channel:  s.channel,
		Blocking: blocking && !options.WaitSet,
		Wait:     options.Wait,
	}
}

// validateCount returns ErrInvalid if n does not fit into 53 bits, or is below a non-negative minimum.
func (s counter) validateCount(opName string, n, minimum int64) error {
	switch {
	case n < minimum && minimum >= 0:
		return s.obj.Invalid(opName, "%d permits: the number must be at least %d", n, minimum)
	case n > maxPermits || n < -maxPermits:
		return s.obj.Invalid(opName, "%d permits: the number doesn't fit into 53 bits", n)
	}
	return nil
}

// validateTTL returns d in whole milliseconds, or ErrInvalid if d is not positive.
func (s counter) validateTTL(opName string, d time.Duration) (int64, error) {
	if d <= 0 {
		return 0, s.obj.Invalid(opName, "TTL %v is not positive; use Delete to remove the semaphore", d)
	}
	return lease.Round(d).Milliseconds(), nil
}
