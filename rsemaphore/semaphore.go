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
	unset     = 2  // refused: there is no number
	freeAbove = 10 // 10 + m: m are free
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
	ms, err := s.ttl(setting, ttl)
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

func (s *Semaphore) acquire(ctx context.Context, n int64, opts []Option, blocks bool) error {
	set, err := hold.ParseNonLockOptions(acquiring, s.Name(), opts, false)
	if err := cmp.Or(s.count(acquiring, n, 1), err, s.o.ValidateOpen(ctx, acquiring)); err != nil {
		return err
	}
	ended := s.o.Svc.BeginAcquire(s.subject(ctx, n))
	err = s.o.Acquire(ctx, s.waitFor(n, set, blocks), object.AcquireSpec{
		What: acquiring,
		NewAttempt: func() (ask, undo numbered.Operation) {
			return s.applyDefault(numbered.Operation{Verb: "acquire", Args: []any{n}}), s.releaseOp(n, true)
		},
		OnBusy:   readRefusal,
		OnUndone: func(answer int64) { s.wakeLocalWaiters(answer == codePublishDenied) },
	})
	ended(err)
	return err
}

// subject is what events about n permits are about. Nobody knows whose they are.
func (s *Semaphore) subject(ctx context.Context, n int64) hold.Subject {
	return hold.Subject{Name: s.Name(), Kind: "semaphore", Permits: n, Context: ctx}
}

// readRefusal reads a refusal of acquire.lua.
func readRefusal(answer int64) (wait.Outcome, error) {
	if answer >= freeAbove {
		return wait.Outcome{TTL: -1, Free: answer - freeAbove}, nil
	}
	return wait.Outcome{TTL: -1, Free: min(answer, 0), Unset: answer == unset}, nil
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

func (s *Semaphore) release(ctx context.Context, n int64, ifThere bool) (bool, error) {
	if err := s.count(releasing, n, 1); err != nil {
		return false, err
	}
	there, err := s.addBy(ctx, releasing, n, s.releaseOp(n, ifThere))
	if there || errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
		s.o.Svc.Emit(hold.Released{Subject: s.subject(ctx, n), Err: err})
	}
	return there, err
}

// releaseOp is the operation that releases n permits. ifThere: only if the key exists.
func (s *Semaphore) releaseOp(n int64, ifThere bool) numbered.Operation {
	op := s.add(n, ifThere, numbered.Deliver)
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
	return s.o.Number(ctx, looking)
}

// Drain takes all free permits and returns how many there were; a negative number is
// what was missing, and is forgiven: afterwards there are 0. Errors: as TrySetPermits;
// after ErrUncertain they may have been taken. Redisson: drainPermits.
func (s *Semaphore) Drain(ctx context.Context) (int64, error) {
	reply, err := s.o.Mutate(ctx, "drain", s.applyDefault(numbered.Operation{Verb: "drain"}))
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
	missing           = 0
	codePublishDenied = 2 // done, but PUBLISH was refused
	tooMany           = 3
)

// maxPermits is the largest number of permits: what a Lua number holds exactly.
const maxPermits = 1<<53 - 1

// What errors call the requests.
const (
	acquiring = "acquire of"
	releasing = "release of"
	setting   = "set the permits of"
	resuming  = "resume a permit of"
	looking   = "read"
)

// counter is what both kinds of semaphore have in common: a number of free permits under the name,
// and a channel that tells its changes. They embed it: go doc shows its methods as theirs.
type counter struct {
	o       *object.Object
	channel string
	line    string // where those of this client wait

	defaultPermits int64 // see WithDefault; 0 if there is none
}

// newCounter makes the counter of an object, with the operations of ops. more are further
// keys of theirs.
func newCounter(o *object.Object, line string, ops *script.Script, more ...string) counter {
	o.SetOperations(ops, "a string that is not a number of permits", more...)
	return counter{o: o, channel: keys.Prefixed("redisson_sc", o.RedisKey()), line: line}
}

// Name is the name that the semaphore was made with.
func (s counter) Name() string { return s.o.Name() }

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
	if err := s.count(setting, n, 0); err != nil {
		return false, err
	}
	return s.change(ctx, setting, numbered.Operation{Verb: "set", Args: []any{n, s.channel, ttl}})
}

// AddPermits raises the number of permits by n, or lowers it if n is negative;
// the number of free ones may fall below 0 then, and as many releases serve
// nobody. Errors: as TrySetPermits. Redisson: addPermits(int).
func (s counter) AddPermits(ctx context.Context, n int64) error {
	if err := s.count("add permits to", n, -maxPermits-1); err != nil {
		return err
	}
	_, err := s.addBy(ctx, "add permits to", n, s.applyDefault(s.add(n, false, numbered.Drop)))
	return err
}

// Exists reports whether the name is there: whether the permits were set. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's.
func (s counter) Exists(ctx context.Context) (bool, error) { return s.o.KeyExists(ctx, looking) }

// Expire has the semaphore go after d, a positive time in whole milliseconds,
// rounded up, and reports whether it was there. Permits that have holders go with it: these
// are told at the next renewal. Errors: as TrySetPermits.
func (s counter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	ttl, err := s.ttl("expire", d)
	if err != nil {
		return false, err
	}
	return s.change(ctx, "expire", numbered.Operation{Verb: "expire", Args: []any{ttl}})
}

// Delete removes the semaphore and reports whether it was there. Permits that have holders go
// with it: these are told at the next renewal. A caller that waits goes on waiting, until permits are set
// anew. Plain permits that are released after that, also those of a call that was cancelled, come on
// top of the new ones: delete a semaphore when nobody uses it. Errors: as TrySetPermits.
func (s counter) Delete(ctx context.Context) (bool, error) {
	return s.change(ctx, "delete", numbered.Operation{Verb: "delete"})
}

// add is the operation that adds n free permits. ifThere: not to a semaphore that doesn't exist.
func (s counter) add(n int64, ifThere bool, leaving numbered.OnCancel) numbered.Operation {
	return numbered.Operation{Verb: "add", Args: []any{n, s.channel, ifThere}, OnCancel: leaving}
}

// change has an operation done that changes the number or its key, and reports whether it did.
func (s counter) change(ctx context.Context, what string, op numbered.Operation) (bool, error) {
	reply, err := s.o.Mutate(ctx, what, op)
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != missing, err
}

// addBy is change for an operation that adds n permits, which can overflow.
func (s counter) addBy(ctx context.Context, what string, n int64, op numbered.Operation) (bool, error) {
	reply, err := s.o.Mutate(ctx, what, op)
	if reply.N == tooMany {
		return false, s.o.Invalid(what, "adding %d permits would overflow 53 bits; nothing was changed", n)
	}
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != missing, err
}

// wakeLocalWaiters wakes the lines of this client if PUBLISH was refused, so that no notification will.
func (s counter) wakeLocalWaiters(mute bool) {
	if mute {
		s.o.Svc.WarnPublishDenied(s.o.RedisKey())
		s.o.Svc.Waits.WakeAll(s.line)
		s.o.Svc.Waits.WakeAll(s.defaultQueue())
	}
}

// waitFor says how a call waits for n permits. blocks: it waits also without the option Wait.
func (s counter) waitFor(n int64, set hold.Options, blocks bool) wait.Spec {
	queue := s.line
	if s.defaultPermits != 0 {
		queue = s.defaultQueue()
	}
	return wait.Spec{QueueKey: queue, Wanted: n, Channel: s.channel, Blocking: blocks && !set.WaitSet, Wait: set.Wait}
}

// count refuses a number of permits that makes no sense for what.
func (s counter) count(what string, n, least int64) error {
	switch {
	case n < least && least >= 0:
		return s.o.Invalid(what, "%d permits: the number must be at least %d", n, least)
	case n > maxPermits || n < -maxPermits:
		return s.o.Invalid(what, "%d permits: the number doesn't fit into 53 bits", n)
	}
	return nil
}

// ttl refuses a time to live that isn't positive, and returns whole milliseconds.
func (s counter) ttl(what string, d time.Duration) (int64, error) {
	if d <= 0 {
		return 0, s.o.Invalid(what, "TTL %v is not positive; use Delete to remove the semaphore", d)
	}
	return lease.Round(d).Milliseconds(), nil
}
