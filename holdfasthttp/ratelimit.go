package holdfasthttp

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/rquota"
)

// RateLimitConfig configures [RateLimit]. Name and Key are required, and either Limit and Per, or Limits.
type RateLimitConfig struct {
	// Limit is the maximum number of requests per key in any period of the length Per. Per is at least a millisecond.
	Limit int64
	Per   time.Duration
	// Key returns the key that a request counts against, such as its account. Requests with an empty key share one limit.
	//
	// To limit by address, return r.RemoteAddr, or a key that contains it. The middleware drops the port from it, and replaces an
	// IPv6 address with its /64 prefix, because one client can use that whole range. An address in 64:ff9b::/96, from NAT64, counts as
	// its IPv4 address.
	//
	// Behind a proxy, that is the proxy's address, so all users would share one limit. In outer middleware, join the X-Forwarded-For
	// fields, and set r.RemoteAddr to the last entry, without its spaces. Keep r.RemoteAddr if there is none. A client can forge the
	// earlier entries. Go back one entry for each further proxy of yours, and one for Google's load balancer, which appends its own
	// address. The entry may have a port, as with Azure's Application Gateway. holdfast isn't tested with either.
	Key func(*http.Request) string
	// Name is the name of the policy in the response's header fields, and is part of the keys in Redis. Middleware with
	// the same Name, Limit and Per shares its counts. If Limits is set, Name is used only in Redis, and middleware with
	// the same Name shares the counts of limits with the same name. Changing Name resets every key's usage. It has up to
	// 64 letters, digits and any of -_.
	Name string
	// Timeout is how long the middleware waits for Redis before it treats Redis as failed. The timeout restarts whenever
	// any request with the same key gets a reply. It excludes time in which this process is too busy to read a reply, and
	// time in which the holdfast client works off a burst of calls. While calls keep arriving faster than Redis serves them,
	// a request waits for at most four times Timeout. The first request needs about six round trips, to connect and to load
	// a script. The default is 250 ms.
	Timeout time.Duration
	// FailClosed refuses requests with 503 while Redis fails, is overloaded or is out of memory. By default each
	// process then limits requests by itself; see [RateLimit].
	FailClosed bool
	// Log receives the failures of Redis and the invalid results of Limits, at most one of each per second. The default is
	// slog.Default. Log also receives the warnings about this configuration, which otherwise go to the client's logger.
	Log *slog.Logger
	// Limits returns the limits of a request's key, such as the limits of the account's plan. The request costs 1 under
	// each limit, and the header fields list each limit under its own name. A changed limit applies to the next request,
	// even if the key was just refused, and keeps the count of the earlier limit with the same name. Limits is called
	// concurrently.
	//
	// If Limits returns no limit or an invalid limit, the request gets 500 and the cause is logged, even without
	// FailClosed. To exempt a request, route it around the middleware.
	Limits func(*http.Request) []rquota.Limit
}

// QuotaName returns the name of the quota that counts the requests of a key under Limits. Pass it to Client.Quota, with
// the key's limits, to read or reset its usage. The name contains only a digest of the key, because the key may be a
// secret. If Key has returned r.RemoteAddr, write that part as the middleware does: 192.0.2.7, or 2001:db8:0:1::/64.
func (cfg RateLimitConfig) QuotaName(key string) string {
	return "ratelimit:" + cmp.Or(cfg.Name, "default") + ":quota:" + digest(key)
}

// keyOf returns the key of a request. With the client's port in it, each connection would have a limit of its own.
func (cfg RateLimitConfig) keyOf(r *http.Request) string {
	key := cfg.Key(r)
	if !strings.Contains(key, r.RemoteAddr) {
		return key
	}
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil { // middleware for proxies sets it without a port
		host = strings.Trim(r.RemoteAddr, "[]")
	}
	addr, err := netip.ParseAddr(host)
	if err != nil { // as with a Unix socket
		return key
	}
	if addr = addr.Unmap().WithZone(""); nat64.Contains(addr) {
		addr, _ = netip.AddrFromSlice(addr.AsSlice()[nat64.Bits()/8:])
	}
	if addr.Is6() {
		return strings.ReplaceAll(key, r.RemoteAddr, netip.PrefixFrom(addr, 64).Masked().String())
	}
	return strings.ReplaceAll(key, r.RemoteAddr, addr.String())
}

// nat64 has the addresses that stand for the IPv4 address in their last four bytes (RFC 6052).
var nat64 = netip.MustParsePrefix("64:ff9b::/96")

const (
	defaultRateTimeout = 250 * time.Millisecond
	// maxLimit is the largest integer of a structured field.
	maxLimit = 999_999_999_999_999
)

var policyName = regexp.MustCompile(`^[\w.-]{1,64}$`)

// RateLimit returns middleware that limits the rate of requests per key, with at most one Redis command per request. A
// request beyond the limit gets 429 and Retry-After. Unless Redis has failed, each response lists the key's limits in
// the header fields RateLimit-Policy and RateLimit.
//
// Set Limit and Per if all keys have the same rate. They are an exact sliding window, which takes about 100 bytes per
// request in the window. Changing them starts a new count. Set Limits for limits per plan, bursts, days or months. Each
// key then has a quota; see [RateLimitConfig.QuotaName]. A switch from Limit to Limits starts new counts for every key.
// While a key is over its limit, Redis is asked only every 100 ms, and observers don't see the requests in between.
//
// If Redis returns an error, answers none of a key's requests for [RateLimitConfig.Timeout], or stays overloaded, each
// process limits requests by itself, or refuses them with 503 if FailClosed is set. A process that limits by itself
// never refuses a key that keeps within its limits. It counts in fixed windows, and in each window admits twice a
// limit's amount, plus the burst of a Rate.
//
// The package comment describes the header fields, and how a process counts without Redis.
//
// RateLimit returns ErrInvalid if client is nil or the configuration is invalid.
func RateLimit(client *holdfast.Client, cfg RateLimitConfig) (Middleware, error) {
	cfg.Name, cfg.Timeout = strings.Clone(cfg.Name), cmp.Or(cfg.Timeout, defaultRateTimeout)
	switch {
	case client == nil || cfg.Key == nil:
		return nil, errs.Invalid("RateLimit needs a client and a Key function")
	case cfg.Limits != nil && (cfg.Limit != 0 || cfg.Per != 0):
		return nil, errs.Invalid("RateLimit: set either Limit and Per, or Limits")
	case cfg.Limits == nil && (cfg.Limit < 1 || cfg.Limit > maxLimit):
		return nil, errs.Invalid("RateLimit: Limit is %d; it must be between 1 and %d, unless Limits is set", cfg.Limit, int64(maxLimit))
	case cfg.Limits == nil && cfg.Per < time.Millisecond:
		return nil, errs.Invalid("RateLimit: Per (%v) must be at least a millisecond: is a unit missing, as in time.Minute?", cfg.Per)
	case slip.MissingUnit(cfg.Per) != "":
		return nil, errs.Invalid("RateLimit: Per %s", slip.MissingUnit(cfg.Per))
	case cfg.Timeout < time.Millisecond:
		return nil, errs.Invalid("RateLimit: Timeout (%v) must be at least a millisecond: is a unit missing, as in time.Second?", cfg.Timeout)
	case cfg.Name == "":
		return nil, errs.Invalid(`RateLimit needs a Name, because middleware with the same name shares its counts: give each its own. "default" keeps the counts of one that had no Name`)
	case !policyName.MatchString(cfg.Name):
		return nil, errs.Invalid("RateLimit: Name %s must have 1 to 64 letters, digits or any of -_.", errs.Quote(cfg.Name))
	}
	core.ServicesOf(client).Notify.Setup.CheckUnitTo(cfg.Log, notify.LimiterInterval, cfg.Per)
	l := &rateLimit{
		cfg:      cfg,
		failures: failureLog{log: cfg.Log},
		mistakes: failureLog{log: cfg.Log},
		keys:     activeKeys{states: make(map[string]*keyState)},
		silence:  silenceTimer{timeout: cfg.Timeout, watches: make(map[*silenceWatch]struct{})},
		local:    localCounts{origin: time.Now()},
	}
	if cfg.Limits != nil {
		l.counterOf, l.keys.maxCommands = quotaCounters(client, cfg), maxQuotaCommands
	} else {
		l.counterOf = windowCounters(client, cfg)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			serveUnlessRefused(l.refuse(w, r), next, w, r)
		})
	}, nil
}

type rateLimit struct {
	cfg RateLimitConfig
	// counterOf returns an error if the limits of the request are invalid.
	counterOf func(*http.Request) (counter, error)
	failures  failureLog // of Redis
	mistakes  failureLog // errors of counterOf
	keys      activeKeys
	silence   silenceTimer
	local     localCounts
}

// refuse returns 0 if the request may proceed. Otherwise it replies, and returns the status.
func (l *rateLimit) refuse(w http.ResponseWriter, r *http.Request) int {
	arrivedAt := time.Now()
	c, err := l.counterOf(r)
	if err != nil {
		l.mistakes.add("holdfast: a request was refused, because RateLimitConfig.Limits returned no valid limits", err)
		refuse(w, http.StatusInternalServerError, "The rate limit is misconfigured. Contact the operator.")
		return http.StatusInternalServerError
	}
	id := c.id()
	d, isKnown := l.check(r.Context(), id, c)
	if !isKnown {
		if r.Context().Err() != nil || l.cfg.FailClosed { // disconnecting must not be a way around the limit
			refuseFor(w, http.StatusServiceUnavailable, time.Second, "The rate limit could not be checked. Retry later.")
			return http.StatusServiceUnavailable
		}
		if retryAfter, isAdmitted := l.local.admit(id, c.ceilings(), arrivedAt); !isAdmitted {
			return refuseExcess(w, retryAfter)
		}
		return 0
	}
	d, available := c.prepareReply(d)
	announce(w.Header(), d.Limits, available)
	if !d.Allowed {
		return refuseExcess(w, d.RetryAfter)
	}
	l.local.drop(id)
	return 0
}

// refuseExcess replies to a request that is over its limit, and returns the status.
func refuseExcess(w http.ResponseWriter, retryAfter time.Duration) int {
	refuseFor(w, http.StatusTooManyRequests, retryAfter, "The rate limit is exceeded. Retry after the time in Retry-After.")
	return http.StatusTooManyRequests
}

// check decides a request. isKnown is false if Redis has failed or the request was canceled.
func (l *rateLimit) check(request context.Context, id string, c counter) (d rquota.Decision, isKnown bool) {
	key, refusal := l.keys.enter(id)
	if key == nil {
		return refusal, true
	}
	ctx, stop := l.silence.watch(request, &key.signs)
	defer stop()
	d, err := l.keys.decide(ctx, key, func() (rquota.Decision, error) {
		return l.allow(task.WithProgress(ctx, key.signs.add), c)
	})
	if err == nil {
		return d, true
	}
	if request.Err() == nil {
		l.failures.add("holdfast: a rate limit could not be checked", err)
	}
	return l.keys.leaveFailed(key)
}

// allow asks Redis. If the command timeout ends a call that has outlasted Timeout, ctx is still live because this
// process is overloaded. That isn't a failure of Redis, so allow asks again.
func (l *rateLimit) allow(ctx context.Context, c counter) (rquota.Decision, error) {
	for {
		start := time.Now()
		d, err := c.allow(ctx)
		if !errors.Is(err, holdfast.ErrUnavailable) || ctx.Err() != nil || time.Since(start) <= l.cfg.Timeout {
			return d, err
		}
	}
}
