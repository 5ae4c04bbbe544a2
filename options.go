package holdfast

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
)

// Option configures a Client. [New] and [Open] return [ErrInvalid] if an option is invalid.
type Option func(*settings) error

// validOption returns the Option for a valid argument.
func validOption(set func(*settings)) Option {
	return func(s *settings) error {
		set(s)
		return nil
	}
}

// invalidOption returns the Option for an invalid argument. New and Open return ErrInvalid with this text.
func invalidOption(format string, args ...any) Option {
	return func(*settings) error { return errs.Invalid(format, args...) }
}

// settings is the configuration of a client under construction.
type settings struct {
	engine    core.Config
	notify    notify.Config
	idle      time.Duration // of the pub/sub connection; 0 means the default
	sharding  ShardedPubSub
	replicas  transport.Replicas
	restarts  restarts.Policy
	shedAbove int
	label     string

	givenLease, givenTokenTTL, givenReplicaTimeout time.Duration // before rounding

	withoutReports bool
	breakDeadlocks bool

	ignoresEviction   bool
	hasCommandTimeout bool         // from WithCommandTimeout
	timeouts          timeouts.Set // New and Open resolve them after the options
}

// parseOptions applies opts to the defaults.
func parseOptions(opts []Option) (settings, error) {
	s := settings{
		engine: core.Config{
			RenewalBatch:   100,
			Poll:           5 * time.Second,
			Lease:          30 * time.Second,
			FairTimeout:    5 * time.Minute,
			CommandTimeout: 3 * time.Second,
			MapName:        func(name string) string { return name },
		},
		replicas:  transport.Replicas{Mode: transport.KnownReplicas},
		shedAbove: throttle.DefaultRate,
		label:     defaultLabel,
	}
	for _, set := range opts {
		if set == nil {
			continue
		}
		if err := set(&s); err != nil {
			return s, err
		}
	}
	if s.withoutReports && s.breakDeadlocks {
		return s, errs.Invalid("WithDeadlockBreaking needs the reports that WithoutReports turns off; omit one of them")
	}
	return s, nil
}

// WithLease sets the lease that a client keeps renewing, whereas [Lease] gives one hold a fixed lease that is never
// renewed. So d doesn't limit how long a hold can last. It is how long a lock stays held after its holder's process
// dies. The client renews the lease every d/3.
//
// The default is 30 s, like Redisson's lockWatchdogTimeout. The minimum is 30 ms, and values above a century are
// capped.
func WithLease(d time.Duration) Option {
	if d < 30*time.Millisecond {
		return invalidOption("WithLease(%v): the lease must be at least 30ms to be renewed in time", d)
	}
	return validOption(func(s *settings) { s.engine.Lease, s.givenLease = lease.Round(d), d })
}

// WithRenewBatch sets the maximum number of leases that one command renews. The default is 100.
func WithRenewBatch(n int) Option {
	if n < 1 {
		return invalidOption("WithRenewBatch(%d): the batch size must be at least 1", n)
	}
	return validOption(func(s *settings) { s.engine.RenewalBatch = n })
}

// WithFairTimeout sets how long the queue of a fair lock keeps a waiter that has no wait limit of its own. The timeouts
// in the queue add up: a waiter's timeout starts when the timeout of the waiter ahead of it ends.
//
// The timeout matters mainly when a Redisson waiter dies, because the waiters behind it are blocked for that long. A
// holdfast waiter sends a heartbeat every 5 s. The queue skips that waiter after 15 s without a heartbeat, or after d
// if d is shorter.
//
// The default is 5 minutes, as in Redisson. d must be between 100 ms and 24 hours.
func WithFairTimeout(d time.Duration) Option {
	if d < 100*time.Millisecond || d > 24*time.Hour {
		return invalidOption("WithFairTimeout(%v): the timeout must be between 100ms and 24h", d)
	}
	return validOption(func(s *settings) { s.engine.FairTimeout = lease.Round(d) })
}

// WithCommandTimeout sets how long a call keeps retrying when Redis doesn't reply. It applies to calls that don't wait
// for a lock or permit. The default is 3 s. d must be between 1 ms and 1 minute. The [timeout of one reply] is derived
// from d. With TLS, passing the default of 3 s is not the same as omitting the option: it changes the timeout of one
// reply.
//
// While grants are paused but the primary answers, as after a replica has failed, such a call keeps retrying for up to three
// times d. The time that a command spends in the client's queue doesn't count toward d as long as Redis keeps replying to
// earlier commands. If your process runs under a CPU limit, calls can fail with [ErrUnavailable] although Redis is
// idle. In that case, raise the CPU limit or d.
//
// [timeout of one reply]: https://github.com/holdfast-go/holdfast/blob/main/docs/setup.md#timeouts
func WithCommandTimeout(d time.Duration) Option {
	if d < time.Millisecond || d > time.Minute {
		return invalidOption("WithCommandTimeout(%v): the timeout must be between 1ms and 1m", d)
	}
	return validOption(func(s *settings) {
		s.engine.CommandTimeout = d
		s.hasCommandTimeout = true
	})
}

// WithPollFallback sets how long a waiter waits for a notification before it polls Redis. This limits the delay
// when notifications are lost. Waiters poll sooner if Redis refuses their channels. The default is 5 s, and the minimum is
// 10 ms.
func WithPollFallback(d time.Duration) Option {
	if d < 10*time.Millisecond {
		return invalidOption("WithPollFallback(%v): the interval must be at least 10ms", d)
	}
	return validOption(func(s *settings) { s.engine.Poll = min(d, lease.Max) })
}

// WithPubSubIdleTimeout sets how long the pub/sub connection and its goroutines are kept after the last wait. The
// default is 30 s, and the minimum is 1 ms. A short time suits tests that share a client and check for leaked goroutines.
func WithPubSubIdleTimeout(d time.Duration) Option {
	if d < time.Millisecond {
		return invalidOption("WithPubSubIdleTimeout(%v): the timeout must be at least 1ms", d)
	}
	return validOption(func(s *settings) { s.idle = min(d, lease.Max) })
}

// WithoutEvictionCheck lets [Client.Idempotent] and holdfasthttp.Idempotency start work on a server that has evicted keys. Work
// whose result was evicted then runs again, and nothing reports that. By default they fail with [ErrEvicts] there.
func WithoutEvictionCheck() Option {
	return validOption(func(s *settings) { s.ignoresEviction = true })
}

// WithoutRestartPause lets the client grant locks and permits at once after Redis has restarted. By default it grants none for
// 3 s, so calls with a shorter deadline fail even if the restart has lost nothing; see [restarts].
//
// Holders still notice the restart and check their holds. If Redis has lost a lock, two holders then overlap for about a second. So
// use the option for a server with appendfsync always, for locks that only save work, and in tests that restart a server.
//
// go-redis stops dialing for a second after many failed dials. So with this option, [Open] repeats refused dials to a single server
// for half a second after the first refusal. With [New] and a single server, DialerRetries: 5 in place of the advised 1 also
// outlasts a short restart, but it delays commands in a long outage and repeats dials that hang.
//
// [restarts]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#restarts
func WithoutRestartPause() Option {
	return validOption(func(s *settings) { s.restarts = restarts.KeepsGranting })
}

// WithoutReplicas makes the client wait for no replica. A failover can then give a lock two holders, and lose permits,
// results and the records of jobs. In return, a grant saves a round trip to the replicas, and doesn't pause when one fails.
//
// By default, a grant or renewal counts only when every replica that keeps up has acknowledged it; see [failovers]. If both
// WithoutReplicas and [WithReplicas] are given, the last one applies.
//
// [failovers]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#failovers-and-replicas
func WithoutReplicas() Option {
	return validOption(func(s *settings) { s.replicas, s.givenReplicaTimeout = transport.Replicas{}, 0 })
}

// WithReplicas makes an acquisition or renewal succeed only after n replicas acknowledge it. Unless n covers every replica,
// that is less safe than the default: a failover can give a lock two holders, because a replica that isn't promoted can
// acknowledge in place of the one that is. If n covers them all, a lock survives each failover, except [during a slot migration].
//
// The client uses the Redis command WAIT with n and timeout. Unlike the default, it never gives up on a silent replica, and
// also covers rate limiters and quotas. Use it if two holders are worse than an outage.
//
// An acquisition with too few acknowledgments is undone, except for the Allow of a quota or a rate limiter. The call
// returns a [NotReplicatedError] at once, even if it is a blocking call. A renewal is retried until the lease expires.
// The option also covers Extend, Detach, replayed results and the records of jobs. A failover can still lose other
// changes, such as a release, TrySetPermits, CountDown or RaiseToken.
//
// n must be at least 1. The wait for the replicas counts toward the time set by [Wait]. timeout must be positive, at
// most a third of [WithLease], at most [WithCommandTimeout], and less than the ReadTimeout of the go-redis client.
//
// [during a slot migration]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#a-failover-during-a-migration
func WithReplicas(n int, timeout time.Duration) Option {
	if n < 1 {
		return invalidOption("WithReplicas(%d, %v): at least one replica is required; use WithoutReplicas to wait for none", n, timeout)
	}
	if timeout <= 0 {
		return invalidOption("WithReplicas(%d, %v): the timeout must be positive, or Redis would wait forever", n, timeout)
	}
	return validOption(func(s *settings) {
		s.replicas = transport.Replicas{Mode: transport.FixedReplicas, N: n, Timeout: lease.Round(timeout)}
		s.givenReplicaTimeout = timeout
	})
}

// WithStringLocks lets the client share lock names with redsync, or with code that uses SET NX, during a rollout.
// [Client.Lock], and multi locks and quorums of such locks, then treat a key that holds a Redis string with a TTL as a
// busy lock. IsLocked and TTL report such a string as a held lock. ForceUnlock leaves it in place and returns false. A
// string without a TTL still causes [ErrInvalid], and so does any string for the other kinds of lock. The option also
// applies to the patterns that use a plain lock, such as [Client.Idempotent].
//
// Those libraries publish no notification when they release a lock, so waiters poll frequently while one of them holds
// it. The client also releases the lock in Redis after every hold, instead of passing it to its next waiter, so that
// the other libraries get a turn. Both cost extra commands, so remove the option after the rollout. An ACL user needs
// the TYPE command.
func WithStringLocks() Option {
	return validOption(func(s *settings) { s.engine.StringLocks = true })
}

// WithTokenTTL makes the keys of a fenced lock, an election or a group's shard expire once that lock, election or shard
// has had no holder for d. By default they never expire. d must be at least 1 s, and should be longer than it takes to
// deploy the option to all processes.
//
// Tokens keep growing after their key has expired, because they come from the server's clock. Two conditions apply:
//
//   - That clock never goes back by more than d, not even in a failover.
//   - Redisson doesn't acquire the name, because it would start again from 1.
//
// An existing key gets its expiry at the next acquisition. An acquisition by a client without the option removes the
// expiry. The key can expire during a hold if a client without the option resumes that hold, or if a FencedLock
// re-enters another kind of lock. Later tokens are still larger. The key of an old name that is never acquired again
// gets no expiry, so call FencedLock.DeleteToken to remove it. Once the key has expired, FencedLock.CurrentToken
// returns 0.
func WithTokenTTL(d time.Duration) Option {
	if d < time.Second {
		return invalidOption("WithTokenTTL(%v): the TTL must be at least 1s, and more than the server's clock can go back; omit the option to keep tokens forever", d)
	}
	if problem := slip.MissingUnit(d); problem != "" {
		return invalidOption("WithTokenTTL: %s", problem)
	}
	return validOption(func(s *settings) { s.engine.TokenTTL, s.givenTokenTTL = lease.Round(d), d })
}

func (s *settings) timeoutOptions() timeouts.Options {
	return timeouts.Options{Command: s.engine.CommandTimeout, HasCommand: s.hasCommandTimeout, Lease: s.engine.Lease, Replicas: s.replicas.Timeout}
}

// checkReplicas validates the timeout of WithReplicas against the lease and the other timeouts.
func (s *settings) checkReplicas() error {
	read := s.timeouts.Socket
	switch r := s.replicas; { // without replicas the timeout is zero
	case r.Timeout > s.engine.Lease/3:
		return errs.Invalid("WithReplicas(%d, %v): the timeout exceeds a third of the lease of %v, which leaves no time to renew; shorten it or raise WithLease", r.N, r.Timeout, s.engine.Lease)
	case r.Timeout > s.engine.CommandTimeout:
		return errs.Invalid("WithReplicas(%d, %v): the timeout exceeds the command timeout of %v; shorten it or raise WithCommandTimeout", r.N, r.Timeout, s.engine.CommandTimeout)
	case read > 0 && r.Timeout >= read:
		return errs.Invalid("WithReplicas(%d, %v): the timeout must be below the go-redis read timeout of %v; shorten it or raise ReadTimeout", r.N, r.Timeout, read)
	}
	return nil
}

// ShardedPubSub is a mode of [WithShardedPubSub]. It is an integer type.
type ShardedPubSub = script.Sharding

// Modes of [WithShardedPubSub].
const (
	// Auto selects On for a cluster that supports sharded pub/sub (Redis 7 or later, Valkey), and Off otherwise.
	Auto ShardedPubSub = script.Auto
	// On uses SPUBLISH and SSUBSCRIBE, so a release notification stays within its shard.
	On ShardedPubSub = script.On
	// Off uses PUBLISH and SUBSCRIBE, so every node of a cluster receives every release notification.
	Off ShardedPubSub = script.Off
)

// WithShardedPubSub sets how waiters are notified of releases. The default is [Auto], which asks one node of the
// cluster whether it supports sharded pub/sub, and repeats the question until it gets an answer. Set [On] or [Off]
// explicitly while the nodes of a cluster are being upgraded.
//
// Redisson has the same three modes and the same default. Services that share locks must use the same mode.
// Otherwise they miss each other's notifications and fall back to polling.
func WithShardedPubSub(mode ShardedPubSub) Option {
	if mode < Auto || mode > Off {
		return invalidOption("WithShardedPubSub(%d): choose Auto, On or Off", mode)
	}
	return validOption(func(s *settings) { s.sharding = mode })
}

// WithPrefix adds a prefix to every name to form its Redis key. Use a different prefix for each application that
// shares a server. The equivalent in Redisson is a NameMapper.
//
// A prefix is invalid if it has what a .env file can leave in a value, such as a carriage return, quotes, a trailing space or
// an unexpanded ${VARIABLE}. Its process would lock other keys than a process with the clean prefix.
func WithPrefix(prefix string) Option {
	if cause := slip.PrefixCause(prefix); cause != "" {
		return invalidOption("WithPrefix(%s): the prefix has %s, so processes with the clean prefix would lock other keys; correct it. "+
			"If running processes have this prefix, stop them first, or keep it with WithNameMapper", errs.Quote(prefix), cause)
	}
	prefix = strings.Clone(prefix)
	return WithNameMapper(func(name string) string { return prefix + name })
}

// WithNameMapper sets the function that maps a name to its Redis key. It must be a pure function, and services that
// share locks must use the same mapping. If both WithNameMapper and [WithPrefix] are given, the last one applies.
//
// The function is also called with the name "holdfast:waits", under which clients publish their reports. See
// [Client.Waits].
func WithNameMapper(key func(name string) string) Option {
	if key == nil {
		return invalidOption("WithNameMapper(nil): omit the option instead")
	}
	return validOption(func(s *settings) { s.engine.MapName = key })
}

// WithLabel sets a human-readable name for the client, such as "orders-7f9c". The default is
// <program>.<process ID>@<host>.
//
// The label is the first part of [Client.ID]. It therefore appears in Redis, logs, errors, [Client.Inspect] and the
// output of holdfast ls. A client created by [Open] also uses it as its connection name in CLIENT LIST.
//
// A label has 1 to 100 characters, which are ASCII letters, digits or any of -_.@+=. It must not begin with "done.".
func WithLabel(label string) Option {
	if label == "" || len(label) > maxLabel || cleanLabel(label) != label {
		return invalidOption("WithLabel(%s): a label must have 1 to %d letters, digits or any of -_.@+= and must not begin with \"done.\"", errs.Quote(label), maxLabel)
	}
	label = strings.Clone(label)
	return validOption(func(s *settings) { s.label = label })
}

const maxLabel = 100

// defaultLabel is computed once, because os.Hostname may read files.
var defaultLabel = func() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown-host"
	}
	return cleanLabel(fmt.Sprintf("%.24s.%d@%.60s", filepath.Base(os.Args[0]), os.Getpid(), host))
}()

// cleanLabel replaces each character that could be misread in a holder ID with a dash.
func cleanLabel(s string) string {
	if rest, isMark := strings.CutPrefix(s, "done."); isMark { // marks a released lock that stays reserved; see AtLeast
		s = "done-" + rest
	}
	return strings.Map(func(r rune) rune {
		if r < 128 && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.@+=", r)) {
			return r
		}
		return '-'
	}, s)
}

// WithLogger sets the logger for lost holds, failed renewals, lost connections and requests that time out.
// Set it in production. go-redis logs separately to stderr; see [RedisLogger].
//
// Without this option, the client logs to [slog.Default], but only errors, warnings about your set-up or code, failed
// releases, and calls that have been blocked for 10 s. It omits most repeated records. The manual lists the [three rules] that decide
// which records are logged. WithLogger(slog.New(slog.DiscardHandler)) silences the client.
//
// The handler runs on a background goroutine, so it never delays a call, a renewal or the end of a hold. If it
// falls 65,536 records behind, further records are dropped and a warning reports their number. [Client.Close] waits
// a limited time for the queue to drain, so call it before the process exits.
//
// [three rules]: https://github.com/holdfast-go/holdfast/blob/main/docs/logs.md#without-a-logger
func WithLogger(log *slog.Logger) Option {
	if log == nil {
		return invalidOption("WithLogger(nil): omit the option instead")
	}
	return validOption(func(s *settings) { s.notify.Log = log })
}

// RedisLogger returns an adapter that makes go-redis write its messages to log as warnings, instead of to stderr:
//
//	redis.SetLogger(holdfast.RedisLogger(log))
//
// That setting applies to the whole process, so [Open] doesn't change it.
func RedisLogger(log *slog.Logger) interface {
	Printf(ctx context.Context, format string, v ...any)
} {
	return redisLogger{log}
}

type redisLogger struct{ log *slog.Logger }

// Printf implements the logger interface of go-redis.
func (l redisLogger) Printf(ctx context.Context, format string, v ...any) {
	l.log.WarnContext(ctx, "go-redis: "+transport.RedactText(fmt.Sprintf(format, v...)))
}

// checkContext returns an error for a nil context, which would otherwise panic far from the call.
func checkContext(ctx context.Context, call string) error {
	if ctx == nil {
		return errs.Invalid("%s was given a nil context: pass context.Background()", call)
	}
	return nil
}

// WithLoadSheddingAbove sets the threshold for load shedding: the client never sheds load while its rate of new calls
// is at or below callsPerSecond. The rate is per server, and must not be negative. Acquiring a lock and releasing it
// count as one call. The default is 500.
//
// Above that rate, the client sheds load if callers give up because replies are slow, or if replies take more than 500
// ms. It then sends only as many calls as Redis serves promptly, but at least callsPerSecond. The other calls are [held
// back]: they wait in the client, at most until their context is done or the time set by [Wait] has elapsed. A call
// that is held back never reports a busy lock.
//
// Keep the default, except in these two cases:
//
//   - Use 0 if many clients, each below the rate, can together saturate their Redis. INFO commandstats shows whether
//     scripts take most of the server's CPU time at your peak load. In a large fleet, 0 bridges only [a short
//     overload]. The clients then also shed most calls needlessly if something else makes Redis slow. Don't use 0 if a
//     round trip can take a fifth of the time that callers allow for a call: most calls may then be shed for a minute
//     or more.
//   - Use a rate above your peak, or math.MaxInt, if one client exceeds 500 calls per second and other clients or
//     applications make its Redis slow. The risk is that all calls may miss their deadlines if this client itself
//     overloads Redis.
//
// [held back]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#under-overload
// [a short overload]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#limits-of-load-shedding
func WithLoadSheddingAbove(callsPerSecond int) Option {
	if callsPerSecond < 0 {
		return invalidOption("WithLoadSheddingAbove(%d): the rate must not be negative; math.MaxInt turns shedding off", callsPerSecond)
	}
	return validOption(func(s *settings) { s.shedAbove = callsPerSecond })
}
