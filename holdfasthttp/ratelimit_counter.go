package holdfasthttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/ceiling"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rquota"
)

// A counter is what one request counts against in Redis.
type counter interface {
	// id is equal for requests that have the same key and limits, so that a refusal of one holds for the others.
	id() string
	// allow asks Redis.
	allow(ctx context.Context) (rquota.Decision, error)
	// ceilings returns what a process may admit by itself under each limit. Equal ids have equal ceilings.
	ceilings() []ceiling.Ceiling
	// prepareReply returns d with the times that the response announces, and what is available of each limit. It
	// doesn't modify d.Limits, which is shared.
	prepareReply(d rquota.Decision) (rquota.Decision, []int64)
}

// windowCounter is the sliding window of Limit and Per.
type windowCounter struct {
	client *holdfast.Client
	cfg    *RateLimitConfig
	name   string
	rate   rlimiter.LimiterOption
}

func windowCounters(client *holdfast.Client, cfg RateLimitConfig) func(*http.Request) (counter, error) {
	// With the rate in the name, servers that disagree on it during a deploy each enforce their own.
	prefix := fmt.Sprintf("ratelimit:%s:%d:%d:", cfg.Name, cfg.Limit, cfg.Per.Milliseconds())
	rate := rlimiter.Default(rlimiter.Overall, cfg.Limit, cfg.Per, rlimiter.KeepAlive(cfg.Per))
	return func(r *http.Request) (counter, error) {
		return windowCounter{client, &cfg, prefix + digest(cfg.keyOf(r)), rate}, nil
	}
}

func (c windowCounter) id() string { return c.name }

func (c windowCounter) allow(ctx context.Context) (rquota.Decision, error) {
	d, err := c.client.RateLimiter(c.name, c.rate).Allow(ctx, 1)
	state := rquota.State{Name: c.cfg.Name, Limit: d.Limit, Period: d.Interval, Remaining: d.Remaining, Reset: d.Reset}
	return rquota.Decision{Allowed: d.Allowed, RetryAfter: d.RetryAfter, Limits: []rquota.State{state}}, err
}

func (c windowCounter) ceilings() []ceiling.Ceiling {
	return []ceiling.Ceiling{ceiling.OfWindows(c.cfg.Limit, c.cfg.Per)}
}

func (windowCounter) prepareReply(d rquota.Decision) (rquota.Decision, []int64) {
	s := d.Limits[0]
	// A permit returns up to a millisecond after the interval. That must not round up to another second, so the
	// response waits for it.
	if d.RetryAfter > s.Period {
		time.Sleep(time.Millisecond)
	}
	s.Reset = min(s.Reset, s.Period)
	d.RetryAfter, d.Limits = min(d.RetryAfter, s.Period), []rquota.State{s}
	return d, []int64{available(s)}
}

// maxQuotaCommands is how many requests of one key may await Redis. A quota doesn't combine calls as a limiter does, so
// a flood would otherwise send all its commands before the first refusal arrives, and delay those of other keys.
const maxQuotaCommands = 100

// quotaCounter is the quota of Limits.
type quotaCounter struct {
	quota  *rquota.Quota
	limits []rquota.Limit
}

func quotaCounters(client *holdfast.Client, cfg RateLimitConfig) func(*http.Request) (counter, error) {
	return func(r *http.Request) (counter, error) {
		limits := cfg.Limits(r)
		quota := client.Quota(cfg.QuotaName(cfg.keyOf(r)), limits...)
		// An empty pause only validates. The ErrInvalid of Allow may also be about the server, which FailClosed decides.
		if err := quota.Pause(r.Context(), 0); errors.Is(err, holdfast.ErrInvalid) {
			return nil, err
		}
		return quotaCounter{quota, limits}, nil
	}
}

func (c quotaCounter) id() string { return c.quota.Name() + fmt.Sprint(c.limits) }

func (c quotaCounter) allow(ctx context.Context) (rquota.Decision, error) { return c.quota.Allow(ctx) }

func (c quotaCounter) ceilings() []ceiling.Ceiling {
	ceilings := make([]ceiling.Ceiling, len(c.limits))
	for i, l := range c.limits {
		ceilings[i] = ceiling.Of(l)
	}
	return ceilings
}

// prepareReply announces when an empty bucket has its next token. Clients would otherwise wait until it is full.
func (c quotaCounter) prepareReply(d rquota.Decision) (rquota.Decision, []int64) {
	d.Limits = slices.Clone(d.Limits)
	amounts := make([]int64, len(d.Limits))
	isPaused := !d.Allowed && !slices.ContainsFunc(d.Limits, func(s rquota.State) bool { return s.Remaining == 0 }) // or others wait
	for i, s := range d.Limits {
		amounts[i] = available(s)
		isBucket := isRate(c.limits[i], s)
		if isBucket {
			amounts[i] = max(amounts[i], paced(s))
		}
		if isBucket && s.Remaining == 0 {
			next := d.RetryAfter
			if d.Allowed {
				next = s.Period / time.Duration(s.Limit)
			}
			s.Reset = min(s.Reset, next)
		}
		if isPaused {
			amounts[i], s.Reset = 0, d.RetryAfter
		}
		d.Limits[i].Reset = max(s.Reset, time.Millisecond)
	}
	return d, amounts
}

// isRate reports whether l, whose state is s, is a Rate with any burst.
func isRate(l rquota.Limit, s rquota.State) bool {
	return l.Burst(1) == rquota.Rate(s.Name, s.Limit, s.Period).Burst(1)
}
