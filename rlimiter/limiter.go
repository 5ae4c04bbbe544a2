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
	limiterScript = numbered.NewScript("limiter.lua", script.Read(lua,
		"window.lua", "acquire.lua", "undo.lua", "release.lua", "rate.lua", "expire.lua", "delete.lua"))
	availableScript = script.Load(lua, "window.lua", "available.lua")
)

// Option configures one call of [Limiter.TryAcquire]. Only [Wait] is valid.
type Option = hold.Option

// Wait limits how long [Limiter.TryAcquire] blocks. If d is zero or negative, it makes a single attempt.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Limiter is a distributed rate limiter. It uses the same keys as Redisson's RRateLimiter.
// All Limiter values with the same name, in any process, refer to the same limiter.
// Its methods are safe for concurrent use.
type Limiter struct {
	obj        *object.Object
	windowKeys []string // KEYS[3] to KEYS[7] of window.lua

	defaultRate []any // the rate of Default, as arguments of acquire.lua
	defaultErr  error // non-nil if that rate is invalid
}

// LimiterOption configures a [Limiter].
type LimiterOption func(*Limiter)

// Default makes an acquisition set a rate of n permits per interval, in the same command, if no rate is
// set. Use it when the names are not known in advance, as with one limiter per customer. It does not
// change an existing rate; [Limiter.EnsureRate] does.
//
// The arguments are those of [Limiter.TrySetRate]. Use [KeepAlive] to make idle limiters expire.
// If the arguments are invalid, every acquisition returns ErrInvalid.
func Default(k Kind, n int64, per time.Duration, opts ...RateOption) LimiterOption {
	return func(l *Limiter) { l.defaultRate, l.defaultErr = l.rateArgs(k, n, per, opts) }
}

// Internal: NewLimiter takes an internal type, so only package holdfast can call it.
// Use Client.RateLimiter.
func NewLimiter(s *core.Services, name string, opts ...LimiterOption) *Limiter {
	o := object.New(s, name)
	key := o.RedisKey()
	clientSuffix := ":" + s.ClientID
	l := &Limiter{obj: o, windowKeys: []string{
		keys.Suffixed(key, "value"),
		keys.Suffixed(key, "permits"),
		keys.Suffixed(key, "value"+clientSuffix),
		keys.Suffixed(key, "permits"+clientSuffix),
		keys.Private(key, "rate"+clientSuffix),
	}}
	o.SetOperations(limiterScript, "a hash that is not a rate limiter", l.windowKeys...)
	return hold.Apply(l, opts)
}

// Name returns the name of the limiter.
func (l *Limiter) Name() string { return l.obj.Name() }

// maxPermits is the most permits in one grant. Redis stores the number in 32 bits.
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

// Acquire acquires n permits atomically. It blocks until they are available or ctx is done, and keeps
// retrying while Redis is unavailable. It sends one command, and one more after each wait.
//
// After an error no permits are used up. Any that Redis may have granted are released in the background.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrInvalid: n is below 1, above the rate or above 2^32-1; no rate is set; the name is invalid;
//     or the key holds another kind of value
//   - ErrDenied, ErrClosed
func (l *Limiter) Acquire(ctx context.Context, n int64) error {
	return l.acquire(ctx, n, wait.Spec{Blocking: true})
}

// TryAcquire acquires n permits if they are available now, or become available within [Wait].
//
// If Redis reports that they will not be available in time, it fails immediately instead of waiting.
// A call that is queued behind other waiters of this client fails only when its wait has elapsed.
// A call without a wait bypasses that queue.
//
// It returns the errors of [Limiter.Acquire], and:
//   - ErrNotAcquired: too few permits were available. The *NotAcquiredError has the time until there
//     will be enough, unless others acquire them first.
//   - ErrUnavailable: Redis did not reply within Wait or, without Wait, within the command timeout
//   - ErrInvalid: opts contains an option other than Wait
func (l *Limiter) TryAcquire(ctx context.Context, n int64, opts ...Option) error {
	options, err := hold.ParseNonLockOptions(opAcquire, l.Name(), opts, false)
	if err != nil {
		return err
	}
	return l.acquire(ctx, n, wait.Spec{Wait: options.Wait})
}

// Replies of acquire.lua and release.lua other than numbered.Granted.
const (
	codeNoRate        = 2  // no rate is set
	codeAboveRate     = 3  // more permits were requested than the rate allows
	codeUncounted     = 4  // retry; see errUncounted
	codeBusyBase      = 10 // acquire: codeBusyBase + n means that there are enough permits in n ms
	codeRemainingBase = 10 // release: codeRemainingBase + n means that n permits remain to be released
)

// errUncounted means that more grants have left the window than one command can count.
// Each attempt removes some of them, so the caller retries.
var errUncounted = errors.New("the window isn't counted yet")

func (l *Limiter) acquire(ctx context.Context, n int64, spec wait.Spec) error {
	if err := cmp.Or(l.defaultErr, l.validatePermits(opAcquire, n), l.obj.ValidateOpen(ctx, opAcquire)); err != nil {
		return err
	}
	finish := l.obj.Svc.BeginAcquire(l.subject(ctx, n))
	// All waiters share one queue, so that callers that want one permit cannot starve one that wants many.
	// There is no channel, because each reply says when to retry.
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
				return wait.Outcome{}, l.obj.Invalid(opAcquire,
					"%d permits exceed the rate and can never be granted at once; acquire fewer at a time", n)
			case codeUncounted:
				return wait.Outcome{}, errUncounted
			}
			retryAfter := time.Duration(code-codeBusyBase) * time.Millisecond
			if !spec.Blocking && time.Until(deadline) < retryAfter { // waiting cannot succeed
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

// acquireOp returns the operation that requests a grant of n permits.
func (l *Limiter) acquireOp(n int64, member string) numbered.Operation {
	return numbered.Operation{Verb: "acquire", Args: append([]any{n, member}, l.defaultRate...)}
}

// newMember returns a unique sorted set member for a grant of n permits, in Lua's struct format Bc0I.
func newMember(n int64) string {
	b := make([]byte, 17, 21)
	b[0] = 16
	_, _ = rand.Read(b[1:])                                       // never fails: it aborts the program instead
	return string(binary.LittleEndian.AppendUint32(b, uint32(n))) //nolint:gosec // checked: at most 32 bits
}

// subject returns the subject of events about n permits.
func (l *Limiter) subject(ctx context.Context, n int64) hold.Subject {
	return hold.Subject{Name: l.Name(), Kind: "limiter", Permits: n, Context: ctx}
}

// wakeLocalWaiters makes this client's waiters retry now.
func (l *Limiter) wakeLocalWaiters() { l.obj.Svc.Waits.WakeAll(l.obj.RedisKey()) }

// busyError is a NotAcquiredError with a text that suits a limiter.
type busyError struct{ cause *errs.NotAcquiredError }

func (r busyError) Error() string {
	text := fmt.Sprintf("%v: limiter %s: %d permits", errs.ErrNotAcquired, errs.Quote(r.cause.Name), r.cause.Wanted)
	if r.cause.Remaining < 0 {
		return text
	}
	return fmt.Sprintf("%s, available in %v", text, r.cause.Remaining)
}

func (r busyError) Unwrap() error { return r.cause }

// Release returns n permits by removing the newest grants from the window, whichever client acquired
// them. With [PerClient], it uses this client's window. If the window holds fewer than n permits, Release
// removes them all. It sends the release even if ctx is already done.
//
// If Release removes the grant of a canceled Acquire that is being undone at that moment, a permit
// stays unavailable for one interval.
//
// Errors:
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first
//   - ErrUnavailable: the release has not been sent yet
//   - ErrInvalid: n is below 1 or above 2^32-1; no rate is set; the name is invalid; or the key holds
//     another kind of value
//   - ErrDenied, ErrClosed
//
// After ErrUncertain or ErrUnavailable, the release continues in the background until it succeeds or the
// client is closed. It then removes at most 200 grants.
func (l *Limiter) Release(ctx context.Context, n int64) error {
	const opName = "release permits of limiter"
	if err := l.validatePermits(opName, n); err != nil {
		return err
	}
	subject := l.subject(ctx, n)
	for {
		op := numbered.Operation{Verb: "release", Args: []any{n}, OnCancel: numbered.Deliver}
		reply, err := l.obj.Mutate(ctx, opName, op)
		switch {
		case errors.Is(err, errs.ErrUncertain), errors.Is(err, errs.ErrUnavailable):
			l.obj.Svc.Emit(hold.Released{Subject: subject, Err: err})
			return err
		case err != nil:
			return err
		case reply.N == codeNoRate:
			return l.noRateError(opName)
		}
		l.wakeLocalWaiters()
		if reply.N <= codeRemainingBase {
			l.obj.Svc.Emit(hold.Released{Subject: subject})
			return nil
		}
		n = reply.N - codeRemainingBase
	}
}

// Available returns the number of permits that could be granted now. With [PerClient], that is the number
// for this client.
//
// Errors:
//   - ErrInvalid: no rate is set, the name is invalid, or the key holds another kind of value
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
func (l *Limiter) Available(ctx context.Context) (int64, error) {
	const opName = "read limiter"
	for {
		reply, err := l.obj.ReadScript(ctx, opName, time.Now().Add(l.obj.Svc.CommandTimeout), l.availableCall())
		switch {
		case err != nil:
			return 0, err
		case reply.Int() >= 0:
			return reply.Int(), nil
		case reply.Int() == -1:
			return 0, l.noRateError(opName)
		}
	}
}

// availableCall returns the call of available.lua. That script has no record key, so the limiter's key
// fills KEYS[2].
func (l *Limiter) availableCall() script.Call {
	return script.NewCall(availableScript, append([]string{l.obj.RedisKey(), l.obj.RedisKey()}, l.windowKeys...))
}

// Kind determines which clients share the permits of a limiter.
type Kind int

const (
	// Overall uses one window for all clients. Redisson: OVERALL.
	Overall Kind = 0
	// PerClient uses a separate window for each Client. Redisson: PER_CLIENT.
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

// Config is the stored configuration of a limiter.
type Config struct {
	Kind Kind
	// Rate is the maximum number of permits granted per Interval.
	Rate     int64
	Interval time.Duration
	// KeepAlive is how long an idle limiter exists. Zero means forever.
	KeepAlive time.Duration
}

// RateOption configures a rate. See [KeepAlive].
type RateOption func(*Config)

// KeepAlive makes the limiter expire after d without an attempt to acquire permits. With zero, the
// default, it exists until it is deleted.
//
// Otherwise d must be at least the interval. It is rounded up to whole milliseconds and capped at a
// century. The limiter is always kept for at least the interval plus 2 seconds.
func KeepAlive(d time.Duration) RateOption { return func(c *Config) { c.KeepAlive = d } }

// maxRate is the largest rate. Lua and Java both represent all integers up to it exactly.
const maxRate = 1 << 53

// rateArgs validates a rate and returns it as script arguments. Durations are rounded up to whole milliseconds.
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
		return nil, l.obj.Invalid(opSetRate,
			"interval %v is less than a millisecond: is a unit missing, as in 5*time.Second?", per)
	case c.KeepAlive < 0:
		return nil, l.obj.Invalid(opSetRate, "keep alive %v is negative: omit it to keep the limiter forever", c.KeepAlive)
	case c.KeepAlive > 0 && lease.Round(c.KeepAlive) < c.Interval:
		return nil, l.obj.Invalid(opSetRate,
			"keep alive %v is shorter than the interval %v: the limiter would forget what it has granted", c.KeepAlive, per)
	}
	return []any{c.Rate, c.Interval.Milliseconds(), int(c.Kind), lease.Round(c.KeepAlive).Milliseconds()}, nil
}

const opSetRate = "set rate of limiter"

// TrySetRate sets a rate of n permits per interval, unless a rate is already set, and reports whether
// it did. The interval per must be at least a millisecond. It is rounded up to whole milliseconds and
// capped at a century.
//
// Errors:
//   - ErrInvalid: n is below 1 or above 2^53; the name, kind, interval or KeepAlive is invalid; or the key
//     holds another kind of value
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first. The rate may have been set, but
//     will not be set later than one command timeout after the call.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
func (l *Limiter) TrySetRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) (bool, error) {
	return l.configure(ctx, "try", k, n, per, opts)
}

// SetRate sets the rate, replacing any existing one, and clears the window, so that all permits are
// available. With [PerClient], it clears only this client's window. This client's waiters retry
// immediately, and those of other clients when their current sleep ends.
//
// It returns the errors of [Limiter.TrySetRate].
func (l *Limiter) SetRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) error {
	_, err := l.configure(ctx, "set", k, n, per, opts)
	return err
}

// UpdateRate changes an existing rate and keeps the window, so earlier grants still count. After the rate
// is lowered, nothing is granted until enough grants have left the window.
//
// It returns the errors of [Limiter.TrySetRate], and ErrInvalid if no rate is set.
func (l *Limiter) UpdateRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) error {
	done, err := l.configure(ctx, "update", k, n, per, opts)
	if err == nil && !done {
		return l.noRateError(opSetRate)
	}
	return err
}

// EnsureRate sets the rate, replacing any existing one, and keeps the window. Call it when a service
// starts, so that a deployment with a new rate takes effect.
//
// It returns the errors of [Limiter.TrySetRate].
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
	l.wakeLocalWaiters() // also after an error, because the command may have run
	return reply.N == 1, err
}

// Config returns the stored configuration. It returns the errors of [Limiter.Available].
func (l *Limiter) Config(ctx context.Context) (Config, error) {
	const opName = "read limiter"
	vals, err := object.Read(ctx, l.obj, opName, func(ctx context.Context) ([]any, error) {
		return l.obj.Svc.Runner.Redis().HMGet(ctx, l.obj.RedisKey(), "rate", "interval", "type", "keepAliveTime").Result()
	})
	if err != nil {
		return Config{}, err
	}
	if vals[0] == nil {
		return Config{}, l.noRateError(opName)
	}
	if vals[3] == nil { // older Redisson versions do not store keepAliveTime
		vals[3] = "0"
	}
	var nums [4]int64
	for i, val := range vals {
		text, _ := val.(string)
		nums[i], err = strconv.ParseInt(text, 10, 64)
		if err != nil {
			return Config{}, l.obj.BadValueError(ctx)
		}
	}
	return Config{Rate: nums[0], Interval: millis(nums[1]), Kind: Kind(nums[2]), KeepAlive: millis(nums[3])}, nil
}

// millis converts n milliseconds to a Duration, capped at lease.Max.
func millis(n int64) time.Duration {
	return time.Duration(min(n, lease.Max.Milliseconds())) * time.Millisecond
}

// Exists reports whether a rate is set.
//
// It can return ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed or the context's error.
func (l *Limiter) Exists(ctx context.Context) (bool, error) {
	return l.obj.KeyExists(ctx, "read limiter")
}

// Expire makes the limiter expire after d, and reports whether a rate is set. d must be positive and is
// rounded up to whole milliseconds. If the rate is set again, grants from the last interval still count.
// With [KeepAlive], the next acquisition replaces the expiry.
//
// It returns the errors of [Limiter.TrySetRate].
func (l *Limiter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	const opName = "expire limiter"
	if d <= 0 {
		return false, l.obj.Invalid(opName, "%v is not positive", d)
	}
	reply, err := l.obj.Mutate(ctx, opName, numbered.Operation{Verb: "expire", Args: []any{lease.Round(d).Milliseconds()}})
	return reply.N == 1, err
}

// Delete removes the limiter and its windows, and reports whether a rate was set. With [PerClient], the
// windows of other clients remain. Waiters get ErrInvalid at their next attempt, unless a rate has been
// set again.
//
// It returns the errors of [Limiter.TrySetRate].
func (l *Limiter) Delete(ctx context.Context) (bool, error) {
	reply, err := l.obj.Mutate(ctx, "delete limiter", numbered.Operation{Verb: "delete"})
	l.wakeLocalWaiters() // also after an error, because the command may have run
	return reply.N == 1, err
}
