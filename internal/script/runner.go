package script

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/clock"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Config configures a Runner. The zero value is valid.
type Config struct {
	Log      *slog.Logger
	Tasks    *task.Group // owns the commands that Do no longer waits for
	Sharding Sharding
	Replicas Replicas
	// ReadTimeout is how long a command waits for its reply, if the go-redis client applies context deadlines
	// to reads. See sendContext.
	ReadTimeout time.Duration
	// ReplicaTimeout is how long READONLY is retried if no script has succeeded yet. After that the address counts
	// as a replica's. 0 means no limit.
	ReplicaTimeout time.Duration
	// ShedAbove and OnQueued are Rate and OnQueued of throttle.Config.
	ShedAbove int
	OnQueued  func(calls int)
	// CheckRole makes the runner ask whether the server is a replica. See role.go.
	CheckRole bool
	// HasSentinelHook means that a failover client is known to have SentinelTimeoutHook.
	HasSentinelHook bool
	// Recovered is called at the first reply after a failure. disconnected reports that the failure may mean
	// that commands now go to another server. It may be nil.
	Recovered func(disconnected bool)
}

// Runner sends scripts for one client.
type Runner struct {
	// Clocks estimates the servers' clocks. Code that finds a timestamp in a reply passes it to Clocks.Observe.
	Clocks *clock.Clocks
	// MayShard reports whether SPUBLISH may be used, as far as is known before any command.
	MayShard bool

	rdb     redis.UniversalClient
	bare    redis.UniversalClient // rdb without its wrappers
	cluster *redis.ClusterClient  // bare, or nil on a single server
	cfg     Config

	fallback *server // the only server; on a cluster, it stands for the nodes until the topology is known
	nodesMu  sync.Mutex
	nodes    map[string]*server // of a cluster, by address

	inline inlineState
	health
	evidence
	clusterState
}

// NewRunner returns a runner. It sends nothing.
func NewRunner(rdb redis.UniversalClient, cfg Config) *Runner {
	cfg.Tasks, cfg.Log = cmp.Or(cfg.Tasks, task.NewGroup()), cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	r := &Runner{rdb: rdb, bare: Unwrap(rdb), cfg: cfg, nodes: make(map[string]*server)}
	r.createdAt, r.inline.ctx = time.Now(), task.CanceledContext
	r.inline.isAllowed = allowsInline(r.bare) && cfg.Replicas.N == 0
	r.cluster, _ = r.bare.(*redis.ClusterClient)
	if r.Cluster() {
		r.fallback = newServer(&r.cfg, nil, nil)
	} else {
		r.fallback = newServer(&r.cfg, r.bare, rdb)
	}
	if r.Cluster() || !cfg.CheckRole {
		r.recordRole(roleHidden)
	}
	r.Clocks = clock.New(r.Cluster())
	r.setSharding(cfg.Sharding)
	return r
}

// Redis returns the go-redis client, for plain commands.
func (r *Runner) Redis() redis.UniversalClient { return r.rdb }

// Bare returns the go-redis client without its wrappers. Use it for the topology and the options, and send commands
// through Redis. See Unwrap.
func (r *Runner) Bare() redis.UniversalClient { return r.bare }

// CheckClosed returns ErrClosed if the go-redis client was closed. It sends nothing: its command has a canceled
// context, and go-redis checks for a closed client first.
func (r *Runner) CheckClosed(key string) error {
	var err error
	node := r.rdb
	if r.cluster != nil { // the cluster client would go on to retry, and return the context's error
		node, err = r.cluster.MasterForKey(task.CanceledContext, key)
	}
	if err == nil {
		err = node.Exists(task.CanceledContext, key).Err()
	}
	if errors.Is(err, redis.ErrClosed) {
		return WrapError(err)
	}
	return nil
}

// Once makes one attempt, and leaves retries to the caller. It blocks until the reply or the read timeout, even if
// ctx is canceled meanwhile. After an error, Reply.MaybeRan reports whether the script may have run or may still run.
func (r *Runner) Once(ctx context.Context, c Call) Reply {
	if c.timeout > 0 {
		return r.onceWithShortTimeout(ctx, c)
	}
	return r.once(ctx, &c)
}

func (r *Runner) once(ctx context.Context, c *Call) Reply {
	sentAt := time.Now()
	text, err := r.textOf(ctx, c)
	if err != nil {
		return Reply{SentAt: sentAt, Err: WrapError(err)}
	}
	got := r.sendToPrimary(ctx, c, text, false)
	if isNoScript(got.err) {
		got = r.sendToPrimary(ctx, c, text, true).after(got)
	}
	took := time.Since(sentAt)
	r.inline.lastWasFast.Store(got.err == nil && took < fastReply)
	if got.err == nil {
		r.lastRoundTrip.Store(int64(min(took, connectTimeout/2)))
		r.roundTrip.Store(int64(nextRoundTrip(r.RoundTrip(), took)))
	}
	return r.reply(ctx, c, sentAt, got)
}

// reply builds the Reply of one attempt and updates the server's health.
func (r *Runner) reply(ctx context.Context, c *Call, sentAt time.Time, got outcome) Reply {
	if got.err == nil {
		r.lastAnswered.Store(int64(sentAt.Sub(r.createdAt)))
		r.recovered()
		reply := Reply{SentAt: sentAt, Val: got.val, Resent: got.hasUnseenRun, leftAt: got.leftAt}
		if want := r.cfg.Replicas; r.classOf(c) == replicated && got.acks < int64(want.N) && c.granted(got.val) {
			reply.Err, reply.MaybeRan = &errs.NotReplicatedError{Acks: int(got.acks), Want: want.N, Timeout: want.Timeout}, true
			reply.Unconfirmed = true
		}
		return reply
	}
	err := r.Diagnose(ctx, got.err)
	if r.isDemoted(err) || r.suggestsDeadConns(c, sentAt, err) {
		r.discardIdleConns(c.keys[0], sentAt)
	}
	class, ran := classify(err), got.val != nil
	if class != rejected {
		r.failed(err)
	}
	if r.cluster != nil && (class != rejected || isTLSFailure(err)) {
		// Otherwise go-redis would keep using a dead node for up to a minute. The reload runs in the background.
		r.cluster.ReloadState(ctx)
	}
	reply := Reply{
		SentAt:       sentAt,
		Err:          c.explain(err),
		MaybeRan:     got.hasUnseenRun || class == maybeRan || (ran && class != rejected),
		PartiallyRan: partiallyRan(err) || (ran && class == rejected),
		isRejected:   class == rejected,
		leftAt:       got.leftAt,
	}
	if got.leftAt.IsZero() { // it had no batch, which would have recorded that
		r.serverOf(c.keys[0]).recordError(err)
	}
	if ran && class == rejected && r.classOf(c) == replicated && !isMisconfigured(err) { // WAIT was rejected
		reply.Val, reply.Unconfirmed = got.val, true
	}
	return reply
}
