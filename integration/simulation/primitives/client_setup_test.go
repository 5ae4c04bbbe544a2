package primitives

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/schedule"
)

// slipOutcome is what a public input does with a value that people type by mistake.
type slipOutcome string

const (
	warns   slipOutcome = "warns"   // the slip would be silent and harmful
	refuses slipOutcome = "refuses" // with ErrInvalid
	ignores slipOutcome = "ignores" // the slip is harmless, or shows in the errors of the calls
)

// input passes a value to a public input. It returns the error of that call.
type input[T any] struct {
	outcome slipOutcome
	use     func(s scene, value T) error
}

func option[T any](outcome slipOutcome, with func(T) holdfast.Option) input[T] {
	return input[T]{outcome, func(s scene, value T) error {
		c, err := holdfast.New(s.Dial(0, bubble.RoundTrip), with(value), holdfast.WithLogger(s.logger()))
		if err != nil {
			return err
		}
		c.Lock("a")
		return c.Close()
	}}
}

// argument uses the value twice, because a warning must be logged once.
func argument[T any](outcome slipOutcome, use func(context.Context, *holdfast.Client, T) error) input[T] {
	return input[T]{outcome, func(s scene, value T) (err error) {
		c := s.client("a")
		for range 2 {
			err = use(s.timeout(time.Second), c, value)
			time.Sleep(3 * time.Second)
		}
		return err
	}}
}

func (s scene) logger() *slog.Logger { return slog.New(slog.NewTextHandler(logWriter{s}, nil)) }

func acquisitions(inputs map[string]input[time.Duration], name string, with func(time.Duration) rlock.Option) {
	for kind, l := range checkedKinds {
		inputs[name+" of a "+kind+" lock"] = argument(warns, func(ctx context.Context, c *holdfast.Client, d time.Duration) error {
			return l(c).Do(ctx, nothing, with(d))
		})
	}
	inputs[name+" of Idempotent"] = argument(warns, func(ctx context.Context, c *holdfast.Client, d time.Duration) error {
		return bubble.ErrOf(c.Idempotent(ctx, "a", time.Hour, noResult, with(d)))
	})
}

func noResult(context.Context) ([]byte, error) { return nil, nil }

func anyCaller(*http.Request) string { return "anyone" }

func serve(middleware holdfasthttp.Middleware, err error) error {
	if err == nil {
		r := httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/", nil)
		r.Header.Set("Idempotency-Key", "1")
		middleware(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
	}
	return err
}

// durationInputs lists every public duration that a client gets. fence.KeepFence, which has no client, has its own test.
// The others can't do harm: the ttl of fence.Values.Set, holdfasttest.Server.FastForward, the predicates of inspect.Info,
// and packages watchdog and pubsub, which are for building primitives.
func durationInputs() map[string]input[time.Duration] {
	type (
		ctx    = context.Context
		client = *holdfast.Client
		dur    = time.Duration
	)
	held := func(use func(ctx, *holdfast.Hold, dur) error) input[dur] {
		return argument(warns, func(ctx ctx, c client, d dur) error {
			h := must(c.Lock("a").Lock(ctx))
			defer h.Unlock(ctx)
			return use(ctx, h, d)
		})
	}
	job := func(with func(dur) schedule.Option) input[dur] {
		return argument(warns, func(ctx ctx, c client, d dur) error { return schedule.Run(ctx, c, "a", "@daily", succeed, with(d)) })
	}
	limiter := func(ctx ctx, c client, per dur, opts ...rlimiter.RateOption) error {
		return c.RateLimiter("a").SetRate(ctx, rlimiter.Overall, 1, per, opts...)
	}
	daily := rquota.Rate("day", 1, 24*time.Hour)
	inputs := map[string]input[dur]{
		"WithLease":             option(warns, holdfast.WithLease),
		"WithTokenTTL":          option(warns, holdfast.WithTokenTTL),
		"WithFairTimeout":       option(ignores, holdfast.WithFairTimeout),
		"WithCommandTimeout":    option(ignores, holdfast.WithCommandTimeout),
		"WithPollFallback":      option(ignores, holdfast.WithPollFallback),
		"WithPubSubIdleTimeout": option(ignores, holdfast.WithPubSubIdleTimeout),
		"WithReplicas":          option(warns, func(dur) holdfast.Option { return holdfast.WithReplicas(1, 100) }),

		"Wait": argument(ignores, func(ctx ctx, c client, d dur) error { return c.Lock("a").Do(ctx, nothing, holdfast.Wait(d)) }),
		"ConstantBackoff": argument(ignores, func(ctx ctx, c client, d dur) error {
			return c.SpinLock("a", rlock.ConstantBackoff(d)).Do(ctx, nothing)
		}),
		"ExponentialBackoff": argument(ignores, func(ctx ctx, c client, d dur) error {
			return c.SpinLock("a", rlock.ExponentialBackoff{Initial: d, Max: d}).Do(ctx, nothing)
		}),
		"Hold.Extend":  held(func(ctx ctx, h *holdfast.Hold, d dur) error { return h.Extend(ctx, d) }),
		"Hold.AtLeast": held(func(_ ctx, h *holdfast.Hold, d dur) error { return h.AtLeast(d) }),
		"Lease of Ensure": argument(warns, func(ctx ctx, c client, d dur) error {
			return bubble.ErrOf(holdfast.Ensure(ctx, c, "a", func(context.Context) ([]byte, bool, error) { return nil, false, nil }, noResult, holdfast.Lease(d)))
		}),
		"keep of Idempotent": argument(warns, func(ctx ctx, c client, d dur) error { return bubble.ErrOf(c.Idempotent(ctx, "a", d, noResult)) }),

		"Lease of a permit":  argument(warns, func(ctx ctx, c client, d dur) error { return onePermit(c).Do(ctx, nothing, holdfast.Lease(d)) }),
		"AtMost of a permit": argument(warns, func(ctx ctx, c client, d dur) error { return onePermit(c).Do(ctx, nothing, holdfast.AtMost(d)) }),
		"Expirable.Extend": argument(warns, func(ctx ctx, c client, d dur) error {
			p := must(onePermit(c).Acquire(ctx))
			defer p.Release(ctx)
			return onePermit(c).Extend(ctx, p.ID(), d)
		}),
		"Semaphore.Expire": argument(warns, func(ctx ctx, c client, d dur) error { return bubble.ErrOf(c.Semaphore("a").Expire(ctx, d)) }),
		"Expirable.Expire": argument(warns, func(ctx ctx, c client, d dur) error { return bubble.ErrOf(c.ExpirableSemaphore("a").Expire(ctx, d)) }),
		"TrySetPermitsFor": argument(warns, func(ctx ctx, c client, d dur) error {
			return bubble.ErrOf(c.Semaphore("a").TrySetPermitsFor(ctx, 1, d))
		}),

		"interval of a limiter": argument(warns, func(ctx ctx, c client, d dur) error { return limiter(ctx, c, d) }),
		"rlimiter.Default": argument(warns, func(ctx ctx, c client, d dur) error {
			return bubble.ErrOf(c.RateLimiter("a", rlimiter.Default(rlimiter.Overall, 1, d)).Allow(ctx, 1))
		}),
		"KeepAlive":      argument(warns, func(ctx ctx, c client, d dur) error { return limiter(ctx, c, time.Second, rlimiter.KeepAlive(d)) }),
		"Limiter.Expire": argument(warns, func(ctx ctx, c client, d dur) error { return bubble.ErrOf(c.RateLimiter("a").Expire(ctx, d)) }),
		"rquota.Rate":    argument(warns, func(ctx ctx, c client, d dur) error { return c.Quota("a", rquota.Rate("r", 1, d)).Reset(ctx) }),
		"rquota.Window":  argument(warns, func(ctx ctx, c client, d dur) error { return c.Quota("a", rquota.Window("w", 1, d)).Reset(ctx) }),
		"Quota.Pause":    argument(warns, func(ctx ctx, c client, d dur) error { return c.Quota("a", daily).Pause(ctx, d) }),

		"AtMost of a job": job(schedule.AtMost),
		"StartWithin":     job(schedule.StartWithin),
		"schedule.AtLeast": argument(warns, func(ctx ctx, c client, d dur) error {
			return schedule.Once(c, "a", nothing, schedule.AtLeast(d), schedule.LogTo(slog.New(slog.DiscardHandler)))(ctx)
		}),

		"IdempotencyConfig.Keep": argument(warns, func(_ ctx, c client, d dur) error {
			return serve(holdfasthttp.Idempotency(c, holdfasthttp.IdempotencyConfig{Caller: anyCaller, Keep: d}))
		}),
		"RateLimitConfig.Per": argument(warns, func(_ ctx, c client, d dur) error {
			return serve(holdfasthttp.RateLimit(c, holdfasthttp.RateLimitConfig{Name: "default", Key: anyCaller, Limit: 1, Per: d}))
		}),
		"RateLimitConfig.Timeout": argument(refuses, func(_ ctx, c client, _ dur) error {
			return serve(holdfasthttp.RateLimit(c, holdfasthttp.RateLimitConfig{Name: "default", Key: anyCaller, Limit: 1, Per: time.Hour, Timeout: 250}))
		}),
	}
	acquisitions(inputs, "Lease", holdfast.Lease)
	acquisitions(inputs, "AtLeast", holdfast.AtLeast)
	acquisitions(inputs, "AtMost", holdfast.AtMost)
	acquisitions(inputs, "MayStay", rlock.MayStay)
	return inputs
}

// stringInputs lists every string that becomes part of a key. The middleware uses only digests of a request's keys, and
// the key of fence.Values is the application's own.
func stringInputs() map[string]input[string] {
	type (
		ctx    = context.Context
		client = *holdfast.Client
	)
	named := func(create func(client, string)) input[string] {
		return argument(warns, func(_ ctx, c client, name string) error { create(c, name); return nil })
	}
	idle := func(ctx ctx, _ rgroup.Shard) error { <-ctx.Done(); return nil }
	return map[string]input[string]{
		"WithPrefix": option(refuses, holdfast.WithPrefix),
		"WithNameMapper": option(warns, func(prefix string) holdfast.Option {
			return holdfast.WithNameMapper(func(name string) string { return prefix + ":" + name })
		}),
		"WithLabel": option(refuses, holdfast.WithLabel),

		"Lock":               named(func(c client, name string) { c.Lock(name) }),
		"FairLock":           named(func(c client, name string) { c.FairLock(name) }),
		"FencedLock":         named(func(c client, name string) { c.FencedLock(name) }),
		"SpinLock":           named(func(c client, name string) { c.SpinLock(name, nil) }),
		"RWLock":             named(func(c client, name string) { c.RWLock(name) }),
		"Semaphore":          named(func(c client, name string) { c.Semaphore(name) }),
		"ExpirableSemaphore": named(func(c client, name string) { c.ExpirableSemaphore(name) }),
		"Latch":              named(func(c client, name string) { c.Latch(name) }),
		"RateLimiter":        named(func(c client, name string) { c.RateLimiter(name) }),
		"Quota":              named(func(c client, name string) { c.Quota(name) }),
		"Election":           named(func(c client, name string) { c.Election(name) }),
		"Group":              named(func(c client, name string) { c.Group(name) }),

		"shard":  argument(warns, func(ctx ctx, c client, name string) error { return c.Group("g").Serve(ctx, []string{name}, idle) }),
		"ByName": argument(warns, func(ctx ctx, c client, name string) error { return c.ByName().RLock(ctx, name) }),
		"Idempotent": argument(warns, func(ctx ctx, c client, name string) error {
			return bubble.ErrOf(c.Idempotent(ctx, name, time.Hour, noResult))
		}),
		"job": argument(warns, func(ctx ctx, c client, name string) error { return schedule.Run(ctx, c, name, "@daily", succeed) }),

		"name of a limit": argument(refuses, func(ctx ctx, c client, name string) error {
			return c.Quota("a", rquota.Rate(name, 1, time.Hour)).Reset(ctx)
		}),
		"RateLimitConfig.Name": argument(refuses, func(_ ctx, c client, name string) error {
			return serve(holdfasthttp.RateLimit(c, holdfasthttp.RateLimitConfig{Key: anyCaller, Limit: 1, Per: time.Hour, Name: name}))
		}),
	}
}

func checkInputs[T any](t *testing.T, inputs map[string]input[T], slip T, warning string) {
	t.Helper()
	playEach(t, 1, inputs, func(s scene, in input[T]) {
		err := in.use(s, slip)
		if in.outcome == refuses {
			require.ErrorIs(s, err, holdfast.ErrInvalid)
			return
		}
		require.NotErrorIs(s, err, holdfast.ErrInvalid)
		require.Len(s, s.logged(warning), map[slipOutcome]int{warns: 1}[in.outcome])
	})
}

// A day in milliseconds is 86.4 ms, and 14 days are 1.2096 s. Nobody means those.
func TestTimeToKeepOrPeriodWithoutItsUnitIsRefused(t *testing.T) {
	inputs := durationInputs()
	for name, in := range inputs {
		if regexp.MustCompile(`(?i)keep|AtLeast|MayStay|Expire|PermitsFor|TokenTTL|interval|Default|rquota|Per$`).MatchString(name) {
			in.outcome = refuses
			inputs[name] = in
		}
	}
	checkInputs(t, inputs, 14*86_400_000, "may lack its unit")
}

func TestEveryInputAnswersASlip(t *testing.T) {
	t.Parallel()
	const thirtyDays = 30 * 86_400_000 // in milliseconds
	t.Run("no unit", func(t *testing.T) { checkInputs(t, durationInputs(), thirtyDays, "may lack its unit") })
	for cause, text := range map[string]string{"carriage return": "app\r", "quotes": `"app"`, "white space": "app "} {
		t.Run(cause, func(t *testing.T) { checkInputs(t, stringInputs(), text, cause) })
	}
}
