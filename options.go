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

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Option configures a Client. Options are checked in New and Open.
type Option func(*settings) error

// accept makes the Option for an argument that is fine.
func accept(set func(*settings)) Option {
	return func(s *settings) error {
		set(s)
		return nil
	}
}

// refuse makes the Option for an argument that isn't: New and Open return ErrInvalid with this text.
func refuse(format string, args ...any) Option {
	return func(*settings) error { return errs.Invalid(format, args...) }
}

// settings are the services of a client that is about to be made, and what else it is told.
type settings struct {
	*core.Services
	batch    int
	poll     time.Duration
	sharding ShardedPubSub
	replicas script.Replicas
	label    string
}

// collect applies opts to the defaults.
func collect(opts []Option) (settings, error) {
	s := settings{batch: 100, poll: 5 * time.Second, label: defaultLabel, Services: &core.Services{
		Lease:          30 * time.Second,
		FairTimeout:    5 * time.Minute,
		CommandTimeout: 3 * time.Second,
		MapName:        func(name string) string { return name },
		Log:            slog.New(slog.DiscardHandler),
	}}
	for _, set := range opts {
		if set == nil {
			continue
		}
		if err := set(&s); err != nil {
			return s, err
		}
	}
	return s, nil
}

// WithLease sets the lease of holds that are renewed: how long a lock stays
// taken after its holder's process died. Renewed every third of it. Default
// 30 s, Redisson's lockWatchdogTimeout; at least 30 ms, at most a century.
func WithLease(d time.Duration) Option {
	if d < 30*time.Millisecond {
		return refuse("WithLease(%v): the lease must be at least 30ms to be renewed in time", d)
	}
	return accept(func(s *settings) { s.Lease = lease.Round(d) })
}

// WithRenewBatch sets how many names one renewal command carries at most.
// Default 100.
func WithRenewBatch(n int) Option {
	if n < 1 {
		return refuse("WithRenewBatch(%d): the batch size must be at least 1", n)
	}
	return accept(func(s *settings) { s.batch = n })
}

// WithFairTimeout sets how long the queue of a fair lock keeps the place of a waiter
// that gave no time to wait, counted from the end of the place before. It matters for
// waiters of Redisson that died: the next ones wait for so long. Waiters of this module
// report every 5 s, and are passed over after 15 s of silence, or after this time if
// that is shorter. Default 5 minutes, as Redisson's; at least 100 ms, at most a day.
func WithFairTimeout(d time.Duration) Option {
	if d < 100*time.Millisecond || d > 24*time.Hour {
		return refuse("WithFairTimeout(%v): the timeout must be between 100ms and 24h", d)
	}
	return accept(func(s *settings) { s.FairTimeout = lease.Round(d) })
}

// WithCommandTimeout sets how long a call that doesn't wait goes on without an
// answer: it sends its command again, as the same request, until then. It does so when a
// connection broke, or after the ReadTimeout of the go-redis client: 5 s by default, so
// set that to half of this time or less. (Open does.)
// Default 3 s; from 1 ms to 1 minute, which is how long a copy of a command may
// be late without harm.
func WithCommandTimeout(d time.Duration) Option {
	if d < time.Millisecond || d > time.Minute {
		return refuse("WithCommandTimeout(%v): the timeout must be between 1ms and 1m", d)
	}
	return accept(func(s *settings) { s.CommandTimeout = d })
}

// WithPollFallback sets after how long a waiter that hears nothing asks Redis
// again: it bounds a wait where notifications are lost, refused or missing.
// Default 5 s.
func WithPollFallback(d time.Duration) Option {
	if d < 10*time.Millisecond {
		return refuse("WithPollFallback(%v): the interval must be at least 10ms", d)
	}
	return accept(func(s *settings) { s.poll = min(d, lease.Max) })
}

// WithReplicas has what is acquired or renewed count only once n replicas of its
// server have it: WAIT n timeout goes out behind each such script. Default: none;
// Redisson's default is all that are known, with a timeout of 1 s, of which one
// has to answer. A failover can then promote only a replica that knows the lock,
// as far as n covers all that may be promoted, and an old master that is cut off
// renews nothing.
//
// An acquisition that fewer than n confirm within timeout is undone, and the call
// fails at once with ErrNotReplicated (a *NotReplicatedError), also where it could
// wait: whether to try again is the caller's to say. Such a renewal is tried again
// until the hold's deadline; then the hold is lost. n is at least 1; timeout, in
// whole milliseconds, rounded up, at most a third of the lease (WithLease), and
// no more than the command timeout, and below the read timeout of the go-redis client. It counts towards Wait.
func WithReplicas(n int, timeout time.Duration) Option {
	if n < 1 {
		return refuse("WithReplicas(%d, %v): at least one replica is required; omit the option to wait for none", n, timeout)
	}
	if timeout <= 0 {
		return refuse("WithReplicas(%d, %v): the timeout must be positive, or Redis would wait forever", n, timeout)
	}
	return accept(func(s *settings) { s.replicas = script.Replicas{N: n, Timeout: lease.Round(timeout)} })
}

// WithClockTokens makes the fencing tokens of fenced locks and elections keep growing when Redis
// loses data, without FencedLock.RaiseToken. Each token is the larger of the previous one plus one
// and the server's time in microseconds. By default tokens count from 1, and repeat after a restart
// or failover that loses the counter.
//
// Two conditions apply. Every client of the name must use the option: any other client, Redisson
// included, still increments the counter, but continues from the old value, or from 1, if it
// acquires first after a loss. And the clock skew between the servers must be less than the time
// that the failover or restart takes.
//
// Tokens have 16 digits, so store them in 64 bits. They stay that large if the option is removed,
// and reach the limit of 2^52 - 1 in the year 2112. An ACL user needs the SET command.
func WithClockTokens() Option {
	return accept(func(s *settings) { s.ClockTokens = true })
}

// checkReplicas looks at what WithReplicas has to fit in with.
func (s *settings) checkReplicas(rdb redis.UniversalClient) error {
	var read time.Duration
	switch c := rdb.(type) {
	case *redis.Client:
		read = c.Options().ReadTimeout
	case *redis.ClusterClient:
		read = c.Options().ReadTimeout
	}
	switch r := s.replicas; { // without replicas the timeout is zero
	case r.Timeout > s.Lease/3:
		return errs.Invalid("WithReplicas(%d, %v): the timeout exceeds a third of the lease of %v, which leaves no time to renew; shorten it or raise WithLease", r.N, r.Timeout, s.Lease)
	case r.Timeout > s.CommandTimeout:
		return errs.Invalid("WithReplicas(%d, %v): the timeout exceeds the command timeout of %v; shorten it or raise WithCommandTimeout", r.N, r.Timeout, s.CommandTimeout)
	case read > 0 && r.Timeout >= read:
		return errs.Invalid("WithReplicas(%d, %v): the timeout must be below the go-redis read timeout of %v; shorten it or raise ReadTimeout", r.N, r.Timeout, read)
	}
	return nil
}

// ShardedPubSub is a mode of WithShardedPubSub.
type ShardedPubSub = script.Sharding

// Modes of WithShardedPubSub.
const (
	// Auto is On where the nodes of a cluster know sharded pub/sub (Redis 7,
	// Valkey), else Off.
	Auto = script.Auto
	// On is SPUBLISH and SSUBSCRIBE: a release is told in its shard only.
	On = script.On
	// Off is PUBLISH and SUBSCRIBE: every node of a cluster is told every release.
	Off = script.Off
)

// WithShardedPubSub sets how releases are told to waiters. Default Auto, which
// one node of the cluster is asked for, once: a cluster whose nodes are being
// upgraded needs On or Off. Redisson has the same three modes, AUTO by default;
// services that share locks must agree, else their waiters only poll each other.
func WithShardedPubSub(mode ShardedPubSub) Option {
	if mode < Auto || mode > Off {
		return refuse("WithShardedPubSub(%d): choose Auto, On or Off", mode)
	}
	return accept(func(s *settings) { s.sharding = mode })
}

// WithPrefix puts a prefix before every name: one per application that shares a
// Redis. Redisson services do the same with a NameMapper.
func WithPrefix(prefix string) Option {
	return WithNameMapper(func(name string) string { return prefix + name })
}

// WithNameMapper makes the key of every name. It must be a pure function;
// services that share locks must agree on it. It replaces WithPrefix.
func WithNameMapper(key func(name string) string) Option {
	if key == nil {
		return refuse("WithNameMapper(nil): omit the option instead")
	}
	return accept(func(s *settings) { s.MapName = key })
}

// WithLabel sets by what name people know this client: "orders-7f9c". It stands before the UUID
// in Client.ID, and so in Redis, in logs, in errors and in what Inspect and holdfast ls show.
// Connections of a client made by Open have it as their name, too (CLIENT LIST). Up to 100
// letters, digits and any of -_.@+=, not "done." at the beginning. Default: <program>.<process
// id>@<host>.
func WithLabel(label string) Option {
	if label == "" || len(label) > maxLabel || cleanLabel(label) != label {
		return refuse("WithLabel(%s): a label must have 1 to %d letters, digits or any of -_.@+= and must not begin with \"done.\"", errs.Quote(label), maxLabel)
	}
	return accept(func(s *settings) { s.label = label })
}

const maxLabel = 100

// defaultLabel is made once: the host's name may take a file or two.
var defaultLabel = func() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown-host"
	}
	return cleanLabel(fmt.Sprintf("%.24s.%d@%.60s", filepath.Base(os.Args[0]), os.Getpid(), host))
}()

// cleanLabel puts a dash in place of whatever could be taken for something else in Redis.
func cleanLabel(s string) string {
	if rest, isMark := strings.CutPrefix(s, "done."); isMark { // of a lock that was released: see AtLeast
		s = "done-" + rest
	}
	return strings.Map(func(r rune) rune {
		if r < 128 && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.@+=", r)) {
			return r
		}
		return '-'
	}, s)
}

// WithLogger sets where the client logs lost holds, failed renewals, lost connections
// and requests that get no answer. Default: nowhere, so set it. (go-redis has a log of
// its own, to stderr: see RedisLogger.)
//
// The handler runs on a goroutine of the client, so it never delays a call, a renewal or the end of a
// hold. If it falls 65,536 records behind, further ones are dropped and counted in a warning. Close waits
// up to 2 s for the queue: call it before the process exits.
func WithLogger(log *slog.Logger) Option {
	if log == nil {
		return refuse("WithLogger(nil): omit the option instead")
	}
	return accept(func(s *settings) { s.Log = log })
}

// RedisLogger has go-redis log to log, as warnings, instead of to stderr:
//
//	redis.SetLogger(holdfast.RedisLogger(log))
//
// That counts for the whole process, so Open doesn't do it by itself.
func RedisLogger(log *slog.Logger) interface {
	Printf(ctx context.Context, format string, v ...any)
} {
	return redisLogger{log}
}

type redisLogger struct{ log *slog.Logger }

// Printf is what go-redis calls.
func (l redisLogger) Printf(ctx context.Context, format string, v ...any) {
	l.log.WarnContext(ctx, "go-redis: "+fmt.Sprintf(format, v...))
}

// checkContext turns a nil context into an error: it would panic far from here.
func checkContext(ctx context.Context, call string) error {
	if ctx == nil {
		return errs.Invalid("%s was given a nil context: pass context.Background()", call)
	}
	return nil
}
