package rlimiter

import (
	"context"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// Kind determines which clients share the permits of a limiter.
type Kind int

const (
	// Overall uses one window for all clients. Redisson: OVERALL.
	Overall Kind = 0
	// PerClient uses a separate window for each Client. A window expires a minute after its last grant has left it, or
	// together with the limiter if the limiter has an expiry. Redisson: PER_CLIENT.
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

// Config returns the stored configuration. It returns the errors of [Limiter.Available].
func (l *Limiter) Config(ctx context.Context) (Config, error) {
	const opName = "read limiter"
	fields := []string{"rate", "interval", "type", "keepAliveTime"}
	stored, err := l.obj.Read(ctx, opName, script.NewQuery(script.HMGet, l.obj.RedisKey(), fields...))
	if err != nil {
		return Config{}, err
	}
	if _, ok := stored.Fields["rate"]; !ok {
		return Config{}, l.noRateError(opName)
	}
	if _, ok := stored.Fields["keepAliveTime"]; !ok { // older Redisson versions do not store keepAliveTime
		stored.Fields["keepAliveTime"] = "0"
	}
	var nums [4]int64
	for i, field := range fields {
		nums[i], err = strconv.ParseInt(stored.Fields[field], 10, 64)
		if err != nil {
			return Config{}, l.obj.BadValueError(ctx)
		}
	}
	return Config{Rate: nums[0], Interval: millis(nums[1]), Kind: Kind(nums[2]), KeepAlive: millis(nums[3])}, nil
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

const opSetRate = "set rate of limiter"

// rateArgs validates a rate and returns it as script arguments. Durations are rounded up to whole milliseconds.
func (l *Limiter) rateArgs(k Kind, n int64, per time.Duration, opts []RateOption) (script.Args, error) {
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
	case slip.MissingUnit(per) != "":
		return nil, l.obj.Invalid(opSetRate, "interval %s", slip.MissingUnit(per))
	case slip.MissingUnit(c.KeepAlive) != "":
		return nil, l.obj.Invalid(opSetRate, "keep alive %s", slip.MissingUnit(c.KeepAlive))
	case c.KeepAlive < 0:
		return nil, l.obj.Invalid(opSetRate, "keep alive %v is negative: omit it to keep the limiter forever", c.KeepAlive)
	case c.KeepAlive > 0 && lease.Round(c.KeepAlive) < c.Interval:
		return nil, l.obj.Invalid(opSetRate,
			"keep alive %v is shorter than the interval %v: the limiter would forget what it has granted", c.KeepAlive, per)
	}
	l.obj.Svc.Notify.Setup.CheckUnit(notify.LimiterInterval, per)
	if c.KeepAlive != per {
		l.obj.Svc.Notify.Setup.CheckUnit("KeepAlive", c.KeepAlive)
	}
	return script.ArgsOf(c.Rate, c.Interval.Milliseconds(), int(c.Kind), lease.Round(c.KeepAlive).Milliseconds()), nil
}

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
// available. With [PerClient], it clears only this client's window.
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
	reply, err := l.obj.Mutate(ctx, opSetRate, l.passOn(numbered.Operation{Verb: "rate", Args: script.ArgsOf(mode, args)}))
	return reply.N == 1, err
}

// millis converts n milliseconds to a Duration, capped at lease.Max.
func millis(n int64) time.Duration {
	return time.Duration(min(n, lease.Max.Milliseconds())) * time.Millisecond
}
