package rsemaphore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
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

var semaphoreScript = counting("semaphore", "acquire.lua", "drain.lua")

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
// A semaphore that was never set has no permits; Acquire on it waits. Numbers up
// to 2^53 fit (Java clients read 32 bits). All methods may be called from any
// goroutine. The package comment says who is served when several wait.
type Semaphore struct{ counter }

// NewSemaphore makes a semaphore on a client's services. Users call
// Client.Semaphore.
func NewSemaphore(s *hold.Services, name string) *Semaphore {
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
	set, err := hold.CollectFor(acquiring, s.Name(), opts, false)
	if err := cmp.Or(s.count(acquiring, n, 1), err, s.o.Check(ctx, acquiring)); err != nil {
		return err
	}
	ended := s.o.Acquiring(s.subject(ctx, n))
	err = s.o.Take(ctx, s.waitFor(n, set, blocks), object.Taking{
		What: acquiring,
		Ask: func() (ask, undo numbered.Operation) {
			return numbered.Operation{Do: "acquire", Args: []any{n}}, s.add(n, true, numbered.Delivered)
		},
		Refused: readRefusal,
		Undone:  func(answer int64) { s.wakeIf(answer == unheard) },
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
	there, err := s.change(ctx, releasing, s.add(n, ifThere, numbered.Delivered))
	if there || errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
		s.o.Released(s.subject(ctx, n), err)
	}
	return there, err
}

// ReleaseIfExists is Release for a semaphore that may have been deleted: it
// reports whether it was there, and doesn't bring it into being. Redisson:
// releaseIfExists(int).
func (s *Semaphore) ReleaseIfExists(ctx context.Context, n int64) (bool, error) {
	return s.release(ctx, n, true)
}

// Available is the number of free permits at that moment: 0 if the semaphore was
// never set, negative after permits in use were taken away. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's. Redisson:
// availablePermits.
func (s *Semaphore) Available(ctx context.Context) (int64, error) { return s.o.Number(ctx, looking) }

// Drain takes all free permits and returns how many there were; a negative number is
// what was missing, and is forgiven: afterwards there are 0. Errors: as TrySetPermits;
// after ErrUncertain they may have been taken. Redisson: drainPermits.
func (s *Semaphore) Drain(ctx context.Context) (int64, error) {
	reply, err := s.o.Do(ctx, "drain", numbered.Operation{Do: "drain"})
	return reply.N, err
}
