package transport

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// A redirection or READONLY passes if a failover caused it, and never passes if the client has the wrong address.
// The reply is the same in both cases, so the transport also considers what it has seen before.

// evidence is what tells a wrong setting from a passing error.
type evidence struct {
	hasSucceeded   atomic.Bool  // a script has succeeded
	role           atomic.Int32 // a role
	askingRole     singleflight.Group
	firstReadOnly  atomic.Pointer[time.Time]    // when the first READONLY arrived, or nil
	redirections   atomic.Pointer[redirections] // the latest series; nil before the first
	lastShardCheck atomic.Pointer[shardCheck]   // nil before the first redirection
}

// misconfiguredError is a reply that would be temporary, but that retries won't change for this client.
type misconfiguredError struct {
	remedy string
	reply  error
}

func (e *misconfiguredError) Error() string { return e.remedy + ": " + e.reply.Error() }
func (e *misconfiguredError) Unwrap() error { return e.reply }

func (e *misconfiguredError) Is(target error) bool { return target == script.ErrMisconfigured }

func isMisconfigured(err error) bool { return errors.Is(err, script.ErrMisconfigured) }

const (
	useCluster = "the server is a node of a cluster: use a redis+cluster:// URL or redis.NewClusterClient"
	usePrimary = "the server is a replica: use the address of its primary, or a redis+sentinel:// URL"
)

// remedies says how to fix the permanent errors that a wrong setting causes.
var remedies = []struct {
	prefixes []string
	text     string
}{
	{ // the latter if there are many arguments
		[]string{"NOAUTH", "ERR Protocol error: unauthenticated "},
		"the server requires a password: redis://user:password@host",
	},
	{
		[]string{"WRONGPASS", "ERR invalid password"},
		"wrong user name or password: redis://user:password@host (special characters escaped)",
	},
	{[]string{"ERR AUTH <password> called without", "ERR Client sent AUTH"}, "the server has no password: remove it from the settings"},
	{[]string{"ERR This instance has cluster support disabled"}, "the server is not a cluster: use a redis:// URL or redis.NewClient"},
	{[]string{"ERR SELECT is not allowed in cluster mode", "CROSSSLOT"}, useCluster + ", with database 0"},
	{[]string{"ERR DB index is out of range"}, "the server has no such database: choose a lower number"},
	{
		[]string{"ERR unknown command 'eval", "ERR unknown command `eval"},
		"the server runs no scripts: enable EVAL and EVALSHA, or use a redis+sentinel:// URL if it is a sentinel",
	},
}

// diagnose returns the error of a command, marked as permanent if the client's settings are its cause. It may query
// the server.
func (t *Transport) diagnose(ctx context.Context, err error) error {
	switch {
	case err == nil, t.cluster != nil, isMisconfigured(err):
	case hasReplyPrefix(err, "MOVED", "ASK"):
		lasted := t.recordRedirection(time.Now())
		if t.needsClusterClient(t.countShards(ctx), lasted) {
			return &misconfiguredError{useCluster, err}
		}
	case IsFailover(t.bare):
		return blameSentinel(err)
	case hasReplyPrefix(err, "READONLY"):
		if t.hasWorked() {
			break
		}
		t.firstReadOnly.CompareAndSwap(nil, new(time.Now()))
		if t.persists(time.Since(*t.firstReadOnly.Load())) {
			return &misconfiguredError{usePrimary, err}
		}
	}
	return err
}

// persists reports whether an error has lasted for too long to be caused by a failover.
func (t *Transport) persists(lasted time.Duration) bool {
	return t.cfg.ReplicaTimeout > 0 && lasted > t.cfg.ReplicaTimeout
}

// needsClusterClient reports whether a series of redirections is permanent. A cluster with one shard works
// without a cluster client, and redirects only during a failover.
func (t *Transport) needsClusterClient(shards shardCount, lasted time.Duration) bool {
	switch shards {
	case severalShards:
		return true
	case oneShard:
		return !t.hasWorked() && t.persists(lasted)
	case shardsDenied:
		return !t.hasWorked() || t.persists(lasted)
	case shardsUnknown:
	}
	return !t.hasWorked()
}

// redirections is a series of MOVED or ASK replies without a long gap.
type redirections struct{ first, last time.Time }

// recordRedirection returns how long the current series of redirections has lasted.
func (t *Transport) recordRedirection(now time.Time) time.Duration {
	series := redirections{first: now, last: now}
	if old := t.redirections.Load(); old != nil && now.Sub(old.last) < 3*script.MaxBackoff {
		series.first = old.first
	}
	t.redirections.Store(&series)
	return now.Sub(series.first)
}

// shardCount is what CLUSTER INFO says about the size of the server's cluster.
type shardCount int

const (
	shardsUnknown shardCount = iota
	shardsDenied             // the user may not ask
	oneShard
	severalShards
)

// shardCheck is the result of one CLUSTER INFO.
type shardCheck struct {
	at    time.Time
	count shardCount
}

// shardCheckInterval is how long a shardCheck is reused, so that a batch of redirections costs one query.
const shardCheckInterval = time.Second

var sizeAboveOne = regexp.MustCompile(`cluster_size:([2-9]|\d\d)`)

// countShards asks the server how many shards its cluster has.
func (t *Transport) countShards(ctx context.Context) (count shardCount) {
	last := t.lastShardCheck.Load()
	if last != nil && time.Since(last.at) < shardCheckInterval {
		return last.count
	}
	ctx, cancel := t.sendContext(ctx)
	defer cancel()
	switch info, err := t.rdb.ClusterInfo(ctx).Result(); {
	case err == nil && sizeAboveOne.MatchString(info):
		count = severalShards
	case err == nil:
		count = oneShard
	case hasReplyPrefix(err, "NOPERM"):
		count = shardsDenied
	}
	t.lastShardCheck.Store(&shardCheck{time.Now(), count})
	return count
}

// wrapMisconfigured implements WrapError for a misconfiguredError. A replica may still be promoted, so that error
// also matches ErrUnavailable.
func wrapMisconfigured(err error) error {
	if hasReplyPrefix(err, "READONLY") {
		return fmt.Errorf("%w: %w: %w", errs.ErrUnavailable, errs.ErrDenied, err)
	}
	return fmt.Errorf("%w: %w", errs.ErrDenied, err)
}
