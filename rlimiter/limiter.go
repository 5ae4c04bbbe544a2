package rlimiter

import (
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

//go:embed *.lua
var lua embed.FS

var (
	limiterScript   = numbered.NewScript("limiter.lua", script.Read(lua, "window.lua", "acquire.lua", "undo.lua", "release.lua", "rate.lua", "expire.lua", "delete.lua"))
	availableScript = script.Load(lua, "window.lua", "available.lua")
)

// Option sets how one TryAcquire waits: Wait.
type Option = hold.Option

// Wait bounds how long TryAcquire may wait: d, or not at all if d is zero or
// negative.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Limiter is a rate limiter: Redisson's RRateLimiter, on the same keys. It has no
// state of its own: any number of objects for one name, in any number of goroutines
// and processes, are one limiter.
type Limiter struct {
	o      *object.Object
	window []string // keys of the windows, see window.lua

	initial []any // the rate that the first acquisition sets, as acquire.lua has it; see Default
	err     error // of that
}

// LimiterOption sets how a limiter object behaves.
type LimiterOption func(*Limiter)

// Default has an acquisition set a rate of n permits per interval first, if none is set, in the same
// command: for a limiter per customer, whose names nobody knows before. A rate that is set stays
// (see EnsureRate). Options are those of TrySetRate: KeepAlive has limiters go that nobody uses.
// What TrySetRate refuses is ErrInvalid from the first acquisition.
func Default(k Kind, n int64, per time.Duration, opts ...RateOption) LimiterOption {
	return func(l *Limiter) { l.initial, l.err = l.rateArgs(k, n, per, opts) }
}

// NewLimiter makes a limiter on a client's services. Users call
// Client.RateLimiter.
func NewLimiter(s *hold.Services, name string, opts ...LimiterOption) *Limiter {
	o := object.New(s, name)
	key, own := o.RedisKey(), ":"+s.ClientID
	l := &Limiter{o: o, window: []string{
		keys.Suffixed(key, "value"), keys.Suffixed(key, "permits"),
		keys.Suffixed(key, "value"+own), keys.Suffixed(key, "permits"+own), keys.Private(key, "rate"+own),
	}}
	o.Operates(limiterScript, "a hash that is no rate limiter", l.window...)
	for _, set := range opts {
		if set != nil {
			set(l)
		}
	}
	return l
}

// Name is the name that the limiter was made with.
func (l *Limiter) Name() string { return l.o.Name() }

// maxPermits is how many permits one grant can be of: 32 bits in Redis.
const maxPermits = math.MaxUint32

func (l *Limiter) checkPermits(what string, n int64) error {
	if n < 1 || n > maxPermits {
		return l.o.Invalid(what, "%d is not between 1 and 2^32-1", n)
	}
	return nil
}

func (l *Limiter) noRate(what string) error {
	return l.o.Invalid(what, "it has no rate: set a rate first, with TrySetRate")
}

const acquiring = "acquire permits of limiter"

// Acquire takes n permits, all at once, and waits until it has them or ctx ends, also
// while Redis doesn't answer. It is one command, and one more after each wait. Errors:
// the context's, with what Redis said last; ErrInvalid for n below 1, more than the
// rate or above 2^32-1, if no rate is set, for a bad name, or if the name holds
// something else; ErrDenied; ErrClosed. After an error nothing is taken: what may have
// been granted meanwhile is released in the background.
func (l *Limiter) Acquire(ctx context.Context, n int64) error {
	return l.acquire(ctx, n, wait.Spec{Forever: true})
}

// TryAcquire asks once for n permits, or for as long as Wait(d) says. If they can't
// be had within that time it doesn't wait: ErrNotAcquired (a *NotAcquiredError)
// comes at once, with the time after which there will be enough unless others are
// granted before. (Behind others of this client, who wait too, it comes after d. With
// no wait it asks past them.) Errors: further as Acquire; ErrUnavailable if Redis gave
// no answer within the time to wait, or within the command timeout without one;
// ErrInvalid for other options than Wait.
func (l *Limiter) TryAcquire(ctx context.Context, n int64, opts ...Option) error {
	set, err := hold.CollectFor(acquiring, l.Name(), opts, false)
	if err != nil {
		return err
	}
	return l.acquire(ctx, n, wait.Spec{Wait: set.Wait})
}

// Answers of acquire.lua and release.lua, beside numbered.Granted.
const (
	unset     = 2  // no rate
	beyond    = 3  // more wanted than the rate
	uncounted = 4  // ask again
	grantedIn = 10 // refused: granted in so many ms less this
	remaining = 10 // so many permits, and this, are still to be released
)

// errUncounted is the answer of a large window most of which is over. Redis counts
// it in steps: each call does one of them.
var errUncounted = errors.New("the window isn't counted yet")

func (l *Limiter) acquire(ctx context.Context, n int64, spec wait.Spec) error {
	if err := cmp.Or(l.err, l.checkPermits(acquiring, n), l.o.Check(ctx, acquiring)); err != nil {
		return err
	}
	ended := l.o.Acquiring(l.subject(ctx, n))
	// One line, whatever the number: a caller that wants many is not overtaken by those who
	// want one. There is nothing to hear: the answer to a try says when the next
	// one is due.
	spec.Line, spec.Wanted = l.o.RedisKey(), 1
	deadline := time.Now().Add(max(spec.Wait, 0))
	taking := object.Taking{
		What: acquiring,
		Ask: func() (ask, undo numbered.Operation) {
			member := newMember(n)
			return l.take(n, member), numbered.Operation{Do: "undo", Args: []any{member}}
		},
		ByName: true,
		Refused: func(answer int64) (wait.Outcome, error) {
			switch answer {
			case unset:
				return wait.Outcome{}, l.noRate(acquiring)
			case beyond:
				return wait.Outcome{}, l.o.Invalid(acquiring, "%d are more than the rate, so they can never be had at once: ask for fewer at a time", n)
			case uncounted:
				return wait.Outcome{}, errUncounted
			}
			due := time.Duration(answer-grantedIn) * time.Millisecond
			if !spec.Forever && time.Until(deadline) < due { // waiting is of no use
				return wait.Outcome{}, &errs.NotAcquiredError{Remaining: due}
			}
			return wait.Outcome{TTL: due}, nil
		},
		Undone: func(int64) { l.changed() },
	}
	err := l.o.Take(ctx, spec, taking)
	for errors.Is(err, errUncounted) {
		spec.Wait = time.Until(deadline)
		err = l.o.Take(ctx, spec, taking)
	}
	if refused, ok := errors.AsType[*errs.NotAcquiredError](err); ok {
		err = refusal{&errs.NotAcquiredError{Name: l.Name(), Remaining: refused.Remaining, Wanted: n}}
	}
	ended(err)
	return err
}

// take is the operation that asks for a grant of n permits.
func (l *Limiter) take(n int64, member string) numbered.Operation {
	return numbered.Operation{Do: "acquire", Args: append([]any{n, member}, l.initial...)}
}

// newMember makes up what a grant of n permits is called in the sorted set: Lua's struct
// format Bc0I.
func newMember(n int64) string {
	b := make([]byte, 17, 21)
	b[0] = 16
	_, _ = rand.Read(b[1:])                                       // never fails: it aborts the program instead
	return string(binary.LittleEndian.AppendUint32(b, uint32(n))) //nolint:gosec // checked: at most 32 bits
}

// subject is what events about n permits are about.
func (l *Limiter) subject(ctx context.Context, n int64) hold.Subject {
	return hold.Subject{Name: l.Name(), Kind: "limiter", Permits: n, Context: ctx}
}

// changed lets those of this client who wait ask again.
func (l *Limiter) changed() { l.o.Loop.Freed(l.o.RedisKey()) }

// refusal is a NotAcquiredError with a text of its own.
type refusal struct{ cause *errs.NotAcquiredError }

func (r refusal) Error() string {
	text := fmt.Sprintf("%v: limiter %s: %d permits", errs.ErrNotAcquired, errs.Quote(r.cause.Name), r.cause.Wanted)
	if r.cause.Remaining < 0 {
		return text
	}
	return fmt.Sprintf("%s, to be had in %v", text, r.cause.Remaining)
}

func (r refusal) Unwrap() error { return r.cause }

// Release releases n permits, as if they had not been taken: the newest grants, whoever
// got them, leave the window, as many as there are. (With PerClient: those of this
// client.) Should one of them be a grant whose caller has left, and which is being
// undone at that moment, a permit is missing until an interval has passed.
//
// It does so even if ctx has ended. Errors: ErrUncertain if no answer came, or ctx ended
// before it, and ErrUnavailable if nothing was sent yet: it goes on in the background
// until it is done or the client is closed, with the first 200 grants if there are more;
// ErrInvalid for n below 1 or above 2^32-1, if no rate is set, for a bad name, or if the
// name holds something else; ErrDenied; ErrClosed.
func (l *Limiter) Release(ctx context.Context, n int64) error {
	const what = "give back permits of limiter"
	if err := l.checkPermits(what, n); err != nil {
		return err
	}
	about := l.subject(ctx, n)
	for {
		reply, err := l.o.Do(ctx, what, numbered.Operation{Do: "release", Args: []any{n}, Leaving: numbered.Delivered})
		switch {
		case errors.Is(err, errs.ErrUncertain), errors.Is(err, errs.ErrUnavailable):
			l.o.Released(about, err)
			return err
		case err != nil:
			return err
		case reply.N == unset:
			return l.noRate(what)
		}
		l.changed()
		if reply.N <= remaining {
			l.o.Released(about, nil)
			return nil
		}
		n = reply.N - remaining
	}
}

// Available is the number of permits that could be granted now. (With PerClient: to
// this client.) It is what Redis says at that moment. Errors: ErrInvalid if no rate
// is set, for a bad name, or if the name holds something else; ErrUnavailable;
// ErrDenied; ErrClosed; the context's.
func (l *Limiter) Available(ctx context.Context) (int64, error) {
	const what = "look at limiter"
	for {
		reply, err := l.o.Look(ctx, what, time.Now().Add(l.o.Patience), l.look())
		switch {
		case err != nil:
			return 0, err
		case reply.Int() >= 0:
			return reply.Int(), nil
		case reply.Int() == -1:
			return 0, l.noRate(what)
		}
	}
}

// look makes the call of available.lua, which has no record: the key stands in its place.
func (l *Limiter) look() script.Call {
	return script.NewCall(availableScript, append([]string{l.o.RedisKey(), l.o.RedisKey()}, l.window...))
}
