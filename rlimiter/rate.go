package rlimiter

import (
	"context"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
)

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
func KeepAlive(d time.Duration) RateOption {
	return func(c *Config) { c.KeepAlive = d }
}

// maxRate is the largest rate: up to here Lua and Java agree on numbers.
const maxRate = 1 << 53

// rateArgs checks what a rate is to be, and returns it as the scripts take it. Times are
// rounded up to whole milliseconds.
func (l *Limiter) rateArgs(k Kind, n int64, per time.Duration, opts []RateOption) ([]any, error) {
	c := Config{Kind: k, Rate: n, Interval: lease.Round(per)}
	for _, set := range opts {
		if set != nil {
			set(&c)
		}
	}
	switch {
	case k != Overall && k != PerClient:
		return nil, l.o.Invalid(settingRate, "%v is no kind: take Overall or PerClient", k)
	case n < 1 || n > maxRate:
		return nil, l.o.Invalid(settingRate, "rate %d is not between 1 and 2^53", n)
	case per <= 0:
		return nil, l.o.Invalid(settingRate, "interval %v is not positive", per)
	case per < time.Millisecond:
		return nil, l.o.Invalid(settingRate, "interval %v is less than a millisecond: is a unit missing, as in 5*time.Second?", per)
	case c.KeepAlive < 0:
		return nil, l.o.Invalid(settingRate, "keep alive %v is negative: leave it out to keep the limiter for ever", c.KeepAlive)
	case c.KeepAlive > 0 && lease.Round(c.KeepAlive) < c.Interval:
		return nil, l.o.Invalid(settingRate, "keep alive %v is shorter than the interval %v: the limiter would forget what it has granted", c.KeepAlive, per)
	}
	return []any{c.Rate, c.Interval.Milliseconds(), int(c.Kind), lease.Round(c.KeepAlive).Milliseconds()}, nil
}

const settingRate = "set rate of limiter"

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
		return l.noRate(settingRate)
	}
	return err
}

// EnsureRate makes the rate what the code says, whatever it was before, and keeps the window: what
// a service calls when it starts, so that a new rate in a deploy counts. Errors: as TrySetRate.
func (l *Limiter) EnsureRate(ctx context.Context, k Kind, n int64, per time.Duration, opts ...RateOption) error {
	_, err := l.configure(ctx, "ensure", k, n, per, opts)
	return err
}

func (l *Limiter) configure(ctx context.Context, how string, k Kind, n int64, per time.Duration, opts []RateOption) (bool, error) {
	args, err := l.rateArgs(k, n, per, opts)
	if err != nil {
		return false, err
	}
	reply, err := l.o.Do(ctx, settingRate, numbered.Operation{Do: "rate", Args: append([]any{how}, args...)})
	l.changed() // also if that isn't known
	return reply.N == 1, err
}

// Config is what the rate was set to. Errors: as Available.
func (l *Limiter) Config(ctx context.Context) (Config, error) {
	const what = "look at limiter"
	vals, err := object.Ask(ctx, l.o, what, func(ctx context.Context) ([]any, error) {
		return l.o.Runner.Redis().HMGet(ctx, l.o.RedisKey(), "rate", "interval", "type", "keepAliveTime").Result()
	})
	if err != nil {
		return Config{}, err
	}
	if vals[0] == nil {
		return Config{}, l.noRate(what)
	}
	if vals[3] == nil { // an older Redisson's
		vals[3] = "0"
	}
	var nums [4]int64
	for i, val := range vals {
		text, _ := val.(string)
		if nums[i], err = strconv.ParseInt(text, 10, 64); err != nil {
			return Config{}, l.o.NotOurs(ctx)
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
	return l.o.KeyExists(ctx, "look at limiter")
}

// Expire has the limiter go after d, a positive time in whole milliseconds, rounded
// up, and reports whether a rate is set. What it has granted within an interval counts
// if the rate is set again by then. With KeepAlive the next call of Acquire sets another
// time. Errors: as TrySetRate.
func (l *Limiter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	const what = "expire limiter"
	if d <= 0 {
		return false, l.o.Invalid(what, "%v is not positive", d)
	}
	reply, err := l.o.Do(ctx, what, numbered.Operation{Do: "expire", Args: []any{lease.Round(d).Milliseconds()}})
	return reply.N == 1, err
}

// Delete removes the limiter with its windows, those of other clients of a PerClient
// limiter excepted, and reports whether a rate was set. Callers that wait get
// ErrInvalid at their next try, unless a rate is set again. Errors: as TrySetRate.
func (l *Limiter) Delete(ctx context.Context) (bool, error) {
	reply, err := l.o.Do(ctx, "delete limiter", numbered.Operation{Do: "delete"})
	l.changed() // also if that isn't known
	return reply.N == 1, err
}
