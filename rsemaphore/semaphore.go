package rsemaphore

import (
	"cmp"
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

// Option sets how one acquisition waits and how long it lasts.
type Option = hold.Option

// Wait bounds how long an acquisition may wait: d, or not at all if d is zero or
// negative. Without it the Try calls don't wait, and the others wait until their
// context ends.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Lease gives a permit of an Expirable a fixed lease of d instead of one that is
// renewed. Fractions of a millisecond count as a whole one, more than a century
// as a century; zero and less is ErrInvalid.
func Lease(d time.Duration) Option { return hold.Lease(d) }

var semaphoreScript = newCounterScript("semaphore", "acquire.lua", "drain.lua", "default.lua")

// Refusals of acquire.lua.
const (
	codeUnset    = 2  // refused: there is no number
	codeFreeBase = 10 // 10 + m: m are free
)

// Semaphore is a number of permits, shared by name: Redisson's RSemaphore, on the same
// key. It has no state of its own: any number of objects for one name, in any number of
// processes, are one semaphore. A permit has no holder: anybody may release what
// somebody took, and what a process that was killed had taken is gone (Expirable takes
// it back).
//
// A semaphore that was never set has no permits; Acquire on it waits (but see WithDefault). Numbers up
// to 2^53 fit (Java clients read 32 bits). All methods may be called from any
// goroutine. The package comment says who is served when several wait.
type Semaphore struct{ counter }

// NewSemaphore makes a semaphore on a client's services. Users call
// Client.Semaphore.
func NewSemaphore(s *core.Services, name string) *Semaphore {
	o := object.New(s, name)
	return &Semaphore{newCounter(o, o.RedisKey(), semaphoreScript)}
}

// TrySetPermitsFor is TrySetPermits for a semaphore that goes after ttl, a
// positive time in whole milliseconds, rounded up. Redisson: trySetPermits(int,
// Duration).
func (s *Semaphore) TrySetPermitsFor(ctx context.Context, n int64, ttl time.Duration) (bool, error) {
	ms, err := s.validateTTL(opSet, ttl)
	if err != nil {
		return false, err
	}
	return s.trySet(ctx, n, ms)
}

// Acquire takes n permits at once, and waits until there are so many or ctx ends, also
// while Redis doesn't answer. Errors: ErrInvalid for a number below 1, a bad name, or a
// name that holds something else; ErrDenied; ErrClosed; the context's, with what Redis
// said last. After an error nothing is taken: what may have been granted meanwhile is
// released in the background, and the call returns at once when ctx ends. Redisson:
// acquire(int), which takes 0 for nothing to do.
func (s *Semaphore) Acquire(ctx context.Context, n int64) error {
	return s.acquire(ctx, n, nil, true)
}

// TryAcquire takes n permits if there are so many now, or within Wait(d). Errors:
// as Acquire, and ErrNotAcquired (a *NotAcquiredError with the numbers wanted and
// free, or Unset if the semaphore was never set) if there weren't; ErrUnavailable if Redis gave no answer within the time
// to wait, or within the command timeout without one. Lease is ErrInvalid: see
// Expirable. Redisson: tryAcquire.
func (s *Semaphore) TryAcquire(ctx context.Context, n int64, opts ...Option) error {
	return s.acquire(ctx, n, opts, false)
}

func (s *Semaphore) acquire(ctx context.Context, n int64, opts []Option, blocking bool) error {
	options, err := hold.ParseNonLockOptions(opAcquire, s.Name(), opts, false)
	if err := cmp.Or(s.validateCount(opAcquire, n, 1), err, s.obj.ValidateOpen(ctx, opAcquire)); err != nil {
		return err
	}
	finish := s.obj.Svc.BeginAcquire(s.subject(ctx, n))
	err = s.obj.Acquire(ctx, s.waitSpec(n, options, blocking), object.AcquireSpec{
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

// subject is what events about n permits are about. Nobody knows whose they are.
func (s *Semaphore) subject(ctx context.Context, n int64) hold.Subject {
	return hold.Subject{Name: s.Name(), Kind: "semaphore", Permits: n, Context: ctx}
}

// parseBusy reads a refusal of acquire.lua.
func parseBusy(code int64) (wait.Outcome, error) {
	if code >= codeFreeBase {
		return wait.Outcome{TTL: -1, Free: code - codeFreeBase}, nil
	}
	return wait.Outcome{TTL: -1, Free: min(code, 0), Unset: code == codeUnset}, nil
}

// Release releases n permits, or adds new ones: nobody knows whose they are. It does so
// even if ctx has ended. Errors: ErrInvalid as Acquire, and if the number would leave
// 53 bits; ErrUncertain if no answer came, or ctx ended meanwhile: the release goes on
// in the background until it has counted, once, or the client is closed; ErrDenied;
// ErrClosed. Redisson: release(int).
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

// releaseOp is the operation that releases n permits. ifThere: only if the key exists.
func (s *Semaphore) releaseOp(n int64, ifExists bool) numbered.Operation {
	op := s.addOp(n, ifExists, numbered.Deliver)
	if s.defaultPermits != 0 {
		op.Verb = "release" // see default.lua
	}
	return s.applyDefault(op)
}

// ReleaseIfExists is Release for a semaphore that may have been deleted: it
// reports whether it was there, and doesn't bring it into being. Redisson:
// releaseIfExists(int).
func (s *Semaphore) ReleaseIfExists(ctx context.Context, n int64) (bool, error) {
	return s.release(ctx, n, true)
}

// Available is the number of free permits at that moment: 0, or the default, if the semaphore was
// never set; negative after permits in use were taken away. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's. Redisson:
// availablePermits.
func (s *Semaphore) Available(ctx context.Context) (int64, error) {
	if s.defaultPermits != 0 {
		return s.availableOrDefault(ctx)
	}
	return s.obj.Number(ctx, opRead)
}

// Drain takes all free permits and returns how many there were; a negative number is
// what was missing, and is forgiven: afterwards there are 0. Errors: as TrySetPermits;
// after ErrUncertain they may have been taken. Redisson: drainPermits.
func (s *Semaphore) Drain(ctx context.Context) (int64, error) {
	reply, err := s.obj.Mutate(ctx, "drain", s.applyDefault(numbered.Operation{Verb: "drain"}))
	return reply.N, err
}

//go:embed *.lua
var lua embed.FS

// newCounterScript makes a script of the operations that both kinds have, and of those in files.
func newCounterScript(name string, files ...string) *script.Script {
	return numbered.NewScript(name, script.Read(lua, "number.lua", "add.lua", "set.lua", "expire.lua", "delete.lua")+script.Read(lua, files...))
}

// Answers of the scripts that change a number.
const (
	codeMissing       = 0
	codePublishDenied = 2 // done, but PUBLISH was refused
	codeOverflow      = 3
)

// maxPermits is the largest number of permits: what a Lua number holds exactly.
const maxPermits = 1<<53 - 1

// What errors call the requests.
const (
	opAcquire = "acquire of"
	opRelease = "release of"
	opSet     = "set the permits of"
	opResume  = "resume a permit of"
	opRead    = "read"
)

// counter is what both kinds of semaphore have in common: a number of free permits under the name,
// and a channel that tells its changes. They embed it: go doc shows its methods as theirs.
type counter struct {
	obj      *object.Object
	channel  string
	queueKey string // where those of this client wait

	defaultPermits int64 // see WithDefault; 0 if there is none
}

// newCounter makes the counter of an object, with the operations of ops. more are further
// keys of theirs.
func newCounter(o *object.Object, queueKey string, ops *script.Script, extraKeys ...string) counter {
	o.SetOperations(ops, "a string that is not a number of permits", extraKeys...)
	return counter{obj: o, channel: keys.Prefixed("redisson_sc", o.RedisKey()), queueKey: queueKey}
}

// Name is the name that the semaphore was made with.
func (s counter) Name() string { return s.obj.Name() }

// TrySetPermits sets the number of permits, 0 or more, if it was never set, and
// reports whether it did; 0 counts as set, so that a semaphore all of whose
// permits are taken keeps its number. Errors: ErrInvalid for a bad number or
// name, or if the name holds something else, which stays untouched; ErrUncertain
// if it may have been done but no answer came; ErrUnavailable; ErrDenied;
// ErrClosed; the context's, at once when it ends. Redisson:
// trySetPermits(int).
func (s counter) TrySetPermits(ctx context.Context, n int64) (bool, error) {
	return s.trySet(ctx, n, 0)
}

func (s counter) trySet(ctx context.Context, n, ttl int64) (bool, error) {
	if err := s.validateCount(opSet, n, 0); err != nil {
		return false, err
	}
	return s.mutate(ctx, opSet, numbered.Operation{Verb: "set", Args: []any{n, s.channel, ttl}})
}

// AddPermits raises the number of permits by n, or lowers it if n is negative;
// the number of free ones may fall below 0 then, and as many releases serve
// nobody. Errors: as TrySetPermits. Redisson: addPermits(int).
func (s counter) AddPermits(ctx context.Context, n int64) error {
	if err := s.validateCount("add permits to", n, -maxPermits-1); err != nil {
		return err
	}
	_, err := s.mutateAdd(ctx, "add permits to", n, s.applyDefault(s.addOp(n, false, numbered.Drop)))
	return err
}

// Exists reports whether the name is there: whether the permits were set. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's.
func (s counter) Exists(ctx context.Context) (bool, error) { return s.obj.KeyExists(ctx, opRead) }

// Expire has the semaphore go after d, a positive time in whole milliseconds,
// rounded up, and reports whether it was there. Permits that have holders go with it: these
// are told at the next renewal. Errors: as TrySetPermits.
func (s counter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	ttl, err := s.validateTTL("expire", d)
	if err != nil {
		return false, err
	}
	return s.mutate(ctx, "expire", numbered.Operation{Verb: "expire", Args: []any{ttl}})
}

// Delete removes the semaphore and reports whether it was there. Permits that have holders go
// with it: these are told at the next renewal. A caller that waits goes on waiting, until permits are set
// anew. Plain permits that are released after that, also those of a call that was cancelled, come on
// top of the new ones: delete a semaphore when nobody uses it. Errors: as TrySetPermits.
func (s counter) Delete(ctx context.Context) (bool, error) {
	return s.mutate(ctx, "delete", numbered.Operation{Verb: "delete"})
}

// addOp is the operation that adds n free permits. ifThere: not to a semaphore that doesn't exist.
func (s counter) addOp(n int64, ifExists bool, onCancel numbered.OnCancel) numbered.Operation {
	return numbered.Operation{Verb: "add", Args: []any{n, s.channel, ifExists}, OnCancel: onCancel}
}

// mutate has an operation done that changes the number or its key, and reports whether it did.
func (s counter) mutate(ctx context.Context, opName string, op numbered.Operation) (bool, error) {
	reply, err := s.obj.Mutate(ctx, opName, op)
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != codeMissing, err
}

// mutateAdd is change for an operation that adds n permits, which can overflow.
func (s counter) mutateAdd(ctx context.Context, opName string, n int64, op numbered.Operation) (bool, error) {
	reply, err := s.obj.Mutate(ctx, opName, op)
	if reply.N == codeOverflow {
		return false, s.obj.Invalid(opName, "adding %d permits would overflow 53 bits; nothing was changed", n)
	}
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != codeMissing, err
}

// wakeLocalWaiters wakes the lines of this client if PUBLISH was refused, so that no notification will.
func (s counter) wakeLocalWaiters(publishDenied bool) {
	if publishDenied {
		s.obj.Svc.WarnPublishDenied(s.obj.RedisKey())
		s.obj.Svc.Waits.WakeAll(s.queueKey)
		s.obj.Svc.Waits.WakeAll(s.defaultQueueKey())
	}
}

// waitSpec says how a call waits for n permits. blocks: it waits also without the option Wait.
func (s counter) waitSpec(n int64, options hold.Options, blocking bool) wait.Spec {
	queue := s.queueKey
	if s.defaultPermits != 0 {
		queue = s.defaultQueueKey()
	}
	return wait.Spec{QueueKey: queue, Wanted: n, Channel: s.channel, Blocking: blocking && !options.WaitSet, Wait: options.Wait}
}

// validateCount refuses a number of permits that makes no sense for what.
func (s counter) validateCount(opName string, n, minimum int64) error {
	switch {
	case n < minimum && minimum >= 0:
		return s.obj.Invalid(opName, "%d permits: the number must be at least %d", n, minimum)
	case n > maxPermits || n < -maxPermits:
		return s.obj.Invalid(opName, "%d permits: the number doesn't fit into 53 bits", n)
	}
	return nil
}

// validateTTL refuses a time to live that isn't positive, and returns whole milliseconds.
func (s counter) validateTTL(opName string, d time.Duration) (int64, error) {
	if d <= 0 {
		return 0, s.obj.Invalid(opName, "TTL %v is not positive; use Delete to remove the semaphore", d)
	}
	return lease.Round(d).Milliseconds(), nil
}
