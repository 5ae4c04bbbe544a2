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
	"strconv"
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
	obj        *object.Object
	windowKeys []string // keys of the windows, see window.lua

	defaultRate []any // the rate that the first acquisition sets, as acquire.lua has it; see Default
	defaultErr  error // of that
}

// LimiterOption sets how a limiter object behaves.
type LimiterOption func(*Limiter)

// Default has an acquisition set a rate of n permits per interval first, if none is set, in the same
// command: for a limiter per customer, whose names nobody knows before. A rate that is set stays
// (see EnsureRate). Options are those of TrySetRate: KeepAlive has limiters go that nobody uses.
// What TrySetRate refuses is ErrInvalid from the first acquisition.
func Default(k Kind, n int64, per time.Duration, opts ...RateOption) LimiterOption {
	return func(l *Limiter) { l.defaultRate, l.defaultErr = l.rateArgs(k, n, per, opts) }
}

// NewLimiter makes a limiter on a client's services. Users call
// Client.RateLimiter.
func NewLimiter(s *core.Services, name string, opts ...LimiterOption) *Limiter {
	o := object.New(s, name)
	key, clientSuffix := o.RedisKey(), ":"+s.ClientID
	l := &Limiter{obj: o, windowKeys: []string{
		keys.Suffixed(key, "value"), keys.Suffixed(key, "permits"),
		keys.Suffixed(key, "value"+clientSuffix), keys.Suffixed(key, "permits"+clientSuffix), keys.Private(key, "rate"+clientSuffix),
	}}
	o.SetOperations(limiterScript, "a hash that is not a rate limiter", l.windowKeys...)
	return hold.Apply(l, opts)
}

// Name is the name that the limiter was made with.
func (l *Limiter) Name() string { return l.obj.Name() }

// maxPermits is how many permits one grant can be of: 32 bits in Redis.
const maxPermits = math.MaxUint32

func (l *Limiter) validatePermits(opName string, n int64) error {
	if n < 1 || n > maxPermits {
		return l.obj.Invalid(opName, "%d is not between 1 and 2^32-1", n)
	}
	return nil
}

func (l *Limiter) noRateError(opName string) error {
	return l.obj.Invalid(opName, "it has no rate: set a rate first, with TrySetRate")
}

const opAcquire = "acquire permits of limiter"

// Acquire takes n permits, all at once, and waits until it has them or ctx ends, also
// while Redis doesn't answer. It is one command, and one more after each wait. Errors:
// the context's, with what Redis said last; ErrInvalid for n below 1, more than the
// rate or above 2^32-1, if no rate is set, for a bad name, or if the name holds
// something else; ErrDenied; ErrClosed. After an error nothing is taken: what may have
// been granted meanwhile is released in the background.
func (l *Limiter) Acquire(ctx context.Context, n int64) error {
	return l.acquire(ctx, n, wait.Spec{Blocking: true})
}

// TryAcquire asks once for n permits, or for as long as Wait(d) says. If they can't
// be had within that time it doesn't wait: ErrNotAcquired (a *NotAcquiredError)
// comes at once, with the time after which there will be enough unless others are
// granted before. (Behind others of this client, who wait too, it comes after d. With
// no wait it asks past them.) Errors: further as Acquire; ErrUnavailable if Redis gave
// no answer within the time to wait, or within the command timeout without one;
// ErrInvalid for other options than Wait.
func (l *Limiter) TryAcquire(ctx context.Context, n int64, opts ...Option) error {
	options, err := hold.ParseNonLockOptions(opAcquire, l.Name(), opts, false)
	if err != nil {
		return err
	}
	return l.acquire(ctx, n, wait.Spec{Wait: options.Wait})
}

// Answers of acquire.lua and release.lua, beside numbered.Granted.
const (
	codeNoRate        = 2  // no rate
	codeAboveRate     = 3  // more wanted than the rate
	codeUncounted     = 4  // ask again
	codeBusyBase      = 10 // refused: granted in so many ms less this
	codeRemainingBase = 10 // so many permits, and this, are still to be released
)

// errUncounted is the answer of a large window most of which is over. Redis counts
// it in steps: each call does one of them.
var errUncounted = errors.New("the window isn't counted yet")

func (l *Limiter) acquire(ctx context.Context, n int64, spec wait.Spec) error {
	if err := cmp.Or(l.defaultErr, l.validatePermits(opAcquire, n), l.obj.ValidateOpen(ctx, opAcquire)); err != nil {
		return err
	}
	finish := l.obj.Svc.BeginAcquire(l.subject(ctx, n))
	// One line, whatever the number: a caller that wants many is not overtaken by those who
	// want one. There is nothing to hear: the answer to a try says when the next
	// one is due.
	spec.QueueKey, spec.Wanted = l.obj.RedisKey(), 1
	deadline := time.Now().Add(max(spec.Wait, 0))
	acquireSpec := object.AcquireSpec{
		What: opAcquire,
		NewAttempt: func() (attempt, undo numbered.Operation) {
			member := newMember(n)
			return l.acquireOp(n, member), numbered.Operation{Verb: "undo", Args: []any{member}}
		},
		UndoIsIdempotent: true,
		OnBusy: func(code int64) (wait.Outcome, error) {
			switch code {
			case codeNoRate:
				return wait.Outcome{}, l.noRateError(opAcquire)
			case codeAboveRate:
				return wait.Outcome{}, l.obj.Invalid(opAcquire, "%d permits exceed the rate and can never be granted at once; acquire fewer at a time", n)
			case codeUncounted:
				return wait.Outcome{}, errUncounted
			}
			retryAfter := time.Duration(code-codeBusyBase) * time.Millisecond
			if !spec.Blocking && time.Until(deadline) < retryAfter { // waiting is of no use
				return wait.Outcome{}, &errs.NotAcquiredError{Remaining: retryAfter}
			}
			return wait.Outcome{TTL: retryAfter}, nil
		},
		OnUndone: func(int64) { l.wakeLocalWaiters() },
	}
	err := l.obj.Acquire(ctx, spec, acquireSpec)
	for errors.Is(err, errUncounted) {
		spec.Wait = time.Until(deadline)
		err = l.obj.Acquire(ctx, spec, acquireSpec)
	}
	if busy, ok := errors.AsType[*errs.NotAcquiredError](err); ok {
		err = busyError{&errs.NotAcquiredError{Name: l.Name(), Remaining: busy.Remaining, Wanted: n}}
	}
	finish(err)
	return err
}

// acquireOp is the operation that asks for a grant of n permits.
func (l *Limiter) acquireOp(n int64, member string) numbered.Operation {
	return numbered.Operation{Verb: "acquire", Args: append([]any{n, member}, l.defaultRate...)}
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

// wakeLocalWaiters lets those of this client who wait ask again.
func (l *Limiter) wakeLocalWaiters() { l.obj.Svc.Waits.WakeAll(l.obj.RedisKey()) }

// busyError is a NotAcquiredError with a text of its own.
type busyError struct{ cause *errs.NotAcquiredError }

func (r busyError) Error() string {
	text := fmt.Sprintf("%v: limiter %s: %d permits", errs.ErrNotAcquired, errs.Quote(r.cause.Name), r.cause.Wanted)
	if r.cause.Remaining < 0 {
		return text
	}
	return fmt.Sprintf("%s, available in %v", text, r.cause.Remaining)
}

func (r busyError) Unwrap() error { return r.cause }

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
	const what = "release permits of limiter"
	if err := l.validatePermits(what, n); err != nil {
		return err
	}
	subject := l.subject(ctx, n)
	for {
		reply, err := l.obj.Mutate(ctx, what, numbered.Operation{Verb: "release", Args: []any{n}, OnCancel: numbered.Deliver})
		switch {
		case errors.Is(err, errs.ErrUncertain), errors.Is(err, errs.ErrUnavailable):
			l.obj.Svc.Emit(hold.Released{Subject: subject, Err: err})
			return err
		case err != nil:
			return err
		case reply.N == codeNoRate:
			return l.noRateError(what)
		}
		l.wakeLocalWaiters()
		if reply.N <= codeRemainingBase {
			l.obj.Svc.Emit(hold.Released{Subject: subject})
			return nil
		}
		n = reply.N - codeRemainingBase
	}
}

// Available is the number of permits that could be granted now. (With PerClient: to
// this client.) It is what Redis says at that moment. Errors: ErrInvalid if no rate
// is set, for a bad name, or if the name holds something else; ErrUnavailable;
// ErrDenied; ErrClosed; the context's.
func (l *Limiter) Available(ctx context.Context) (int64, error) {
	const what = "read limiter"
	for {
		reply, err := l.obj.ReadScript(ctx, what, time.Now().Add(l.obj.Svc.CommandTimeout), l.availableCall())
		switch {
		case err != nil:
			return 0, err
		case reply.Int() >= 0:
			return reply.Int(), nil
		case reply.Int() == -1:
			return 0, l.noRateError(what)
		}
	}
}

// availableCall makes the call of available.lua, which has no record: the key stands in its place.
func (l *Limiter) availableCall() script.Call {
	return script.NewCall(availableScript, append([]string{l.obj.RedisKey(), l.obj.RedisKey()}, l.windowKeys...))
}

// Kind says who shares the permits of a limiter.
type Kind int

const (
	// Overall is one window for all clients. Redisson: OVERALL.
	Overall Kind = 0
	// PerClient is a window for each Client. Redisson: PER_CLIENT.
	PerClient Kind = 1
)

func (k Kind) String() string {
	switch k {
	case Overall:
		return "Overall"
	case PerClient:
		return "PerClient"
	}
	return "Kind(" + strconv.Itoa(int(k)) + ")"
}

// Config is what a rate was set to.
type Config struct {
	Kind Kind
	// Rate is how many permits are granted per Interval at most.
	Rate     int64
	Interval time.Duration
	// KeepAlive is how long the limiter lives if nobody asks it; 0: for ever.
	KeepAlive time.Duration
}

// RateOption sets more about a rate.
type RateOption func(*Config)

// KeepAlive has the limiter go when nobody has asked it for a permit for d: a positive
// time in whole milliseconds, rounded up, at most a century, and not shorter than the
// interval. (It stays for 2 s longer than the interval at least.) Zero, the default: it
// stays until it is deleted.
func KeepAlive(d time.Duration) RateOption { return func(c *Config) { c.KeepAlive = d } }

// maxRate is the largest rate: up to here Lua and Java agree on numbers.
const maxRate = 1 << 53

// rateArgs checks what a rate is to be, and returns it as the scripts take it. Times are
// rounded up to whole milliseconds.
func (l *Limiter) rateArgs(k Kind, n int64, per time.Duration, opts []RateOption) ([]any, error) {
	c := hold.Apply(&Config{Kind: k, Rate: n, Interval: lease.Round(per)}, opts)
	switch {
	case k != Overall && k != PerClient:
		return nil, l.obj.Invalid(opSetRate, "unknown kind %v; use Overall or PerClient", k)
	case n < 1 || n > maxRate:
		return nil, l.obj.Invalid(opSetRate, "rate %d is not between 1 and 2^53", n)
	case per <= 0:
		return nil, l.obj.Invalid(opSetRate, "interval %v is not positive", per)
	case per < time.Millisecond:
		return nil, l.obj.Invalid(opSetRate, "interval %v is less than a millisecond: is a unit missing, as in 5*time.Second?", per)
	case c.KeepAlive < 0:
		return nil, l.obj.Invalid(opSetRate, "keep alive %v is negative: omit it to keep the limiter forever", c.KeepAlive)
	case c.KeepAlive > 0 && lease.Round(c.KeepAlive) < c.Interval:
		return nil, l.obj.Invalid(opSetRate, "keep alive %v is shorter than the interval %v: the limiter would forget what it has granted", c.KeepAlive, per)
	}
	return []any{c.Rate, c.Interval.Milliseconds(), int(c.Kind), lease.Round(c.KeepAlive).Milliseconds()}, nil
}

const opSetRate = "set rate of limiter"

// TrySetRate sets a rate of n permits per interval, a positive time in whole
// milliseconds, rounded up, at most a century; and reports whether it did: not if a
// rate is set already. Errors: ErrInvalid for a bad name, kind, n below 1 or above 2^53,
// interval, or KeepAlive, or if the name holds something else; ErrUncertain if no answer
// came, or ctx ended before it: the rate may be set or not, and isn't set later than a
// command timeout after the call; ErrUnavailable; ErrDenied; ErrClosed; the context's.
func (l *Limiter) TrySetRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) (bool, error) {
	return l.configure(ctx, "try", k, n, per, opts)
}

// SetRate sets a rate whether or not one is set, and clears the window: all permits
// are free again. (With PerClient that of this client; others' go on.) Those of this
// client who wait ask anew at once, others when the time is over that they were
// told before. Errors: as TrySetRate.
func (l *Limiter) SetRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) error {
	_, err := l.configure(ctx, "set", k, n, per, opts)
	return err
}

// UpdateRate changes the rate and keeps the window: what was granted counts. After
// the rate was lowered nothing is granted until enough has left the window. Errors:
// as TrySetRate, and ErrInvalid if no rate is set.
func (l *Limiter) UpdateRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) error {
	done, err := l.configure(ctx, "update", k, n, per, opts)
	if err == nil && !done {
		return l.noRateError(opSetRate)
	}
	return err
}

// EnsureRate makes the rate what the code says, whatever it was before, and keeps the window: what
// a service calls when it starts, so that a new rate in a deploy counts. Errors: as TrySetRate.
func (l *Limiter) EnsureRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) error {
	_, err := l.configure(ctx, "ensure", k, n, per, opts)
	return err
}

func (l *Limiter) configure(ctx context.Context, mode string, k Kind, n int64, per time.Duration, opts []RateOption) (bool, error) {
	args, err := l.rateArgs(k, n, per, opts)
	if err != nil {
		return false, err
	}
	reply, err := l.obj.Mutate(ctx, opSetRate, numbered.Operation{Verb: "rate", Args: append([]any{mode}, args...)})
	l.wakeLocalWaiters() // also if that isn't known
	return reply.N == 1, err
}

// Config is what the rate was set to. Errors: as Available.
func (l *Limiter) Config(ctx context.Context) (Config, error) {
	const what = "read limiter"
	vals, err := object.Read(ctx, l.obj, what, func(ctx context.Context) ([]any, error) {
		return l.obj.Svc.Runner.Redis().HMGet(ctx, l.obj.RedisKey(), "rate", "interval", "type", "keepAliveTime").Result()
	})
	if err != nil {
		return Config{}, err
	}
	if vals[0] == nil {
		return Config{}, l.noRateError(what)
	}
	if vals[3] == nil { // an older Redisson's
		vals[3] = "0"
	}
	var nums [4]int64
	for i, val := range vals {
		text, _ := val.(string)
		if nums[i], err = strconv.ParseInt(text, 10, 64); err != nil {
			return Config{}, l.obj.BadValueError(ctx)
		}
	}
	return Config{Rate: nums[0], Interval: millis(nums[1]), Kind: Kind(nums[2]), KeepAlive: millis(nums[3])}, nil
}

// millis is n milliseconds, at most the longest time there is for us.
func millis(n int64) time.Duration {
	return time.Duration(min(n, lease.Max.Milliseconds())) * time.Millisecond
}

// Exists reports whether a rate is set. Errors: as Available.
func (l *Limiter) Exists(ctx context.Context) (bool, error) {
	return l.obj.KeyExists(ctx, "read limiter")
}

// Expire has the limiter go after d, a positive time in whole milliseconds, rounded
// up, and reports whether a rate is set. What it has granted within an interval counts
// if the rate is set again by then. With KeepAlive the next call of Acquire sets another
// time. Errors: as TrySetRate.
func (l *Limiter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	const what = "expire limiter"
	if d <= 0 {
		return false, l.obj.Invalid(what, "%v is not positive", d)
	}
	reply, err := l.obj.Mutate(ctx, what, numbered.Operation{Verb: "expire", Args: []any{lease.Round(d).Milliseconds()}})
	return reply.N == 1, err
}

// Delete removes the limiter with its windows, those of other clients of a PerClient
// limiter excepted, and reports whether a rate was set. Callers that wait get
// ErrInvalid at their next try, unless a rate is set again. Errors: as TrySetRate.
func (l *Limiter) Delete(ctx context.Context) (bool, error) {
	reply, err := l.obj.Mutate(ctx, "delete limiter", numbered.Operation{Verb: "delete"})
	l.wakeLocalWaiters() // also if that isn't known
	return reply.N == 1, err
}
