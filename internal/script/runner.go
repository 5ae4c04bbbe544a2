package script

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/clock"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Config configures a Runner. The zero value is enough for Once and Batch.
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
	// CheckRole makes the runner ask whether the server is a replica. See role.go.
	CheckRole bool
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
	bounded bool                  // go-redis applies context deadlines to commands
	cfg     Config

	sharding      atomic.Int32 // a Sharding; Auto until the cluster has been queried
	failures      atomic.Int32 // failure bits of all commands since the last reply
	lastWasFast   atomic.Bool  // the last command got its reply within fastReply
	poolWasBusy   atomic.Bool  // at the last command that was sent alone
	stalled       atomic.Bool  // a grace period has expired since the last reply
	roundTrip     atomic.Int64 // a time.Duration; see observeRoundTrip
	lastRoundTrip atomic.Int64 // a time.Duration: that of the last successful command

	// What decides when idle connections are closed. See discard.go.
	createdAt    time.Time
	lastAnswered atomic.Int64       // a time.Duration since createdAt: when the last successful command was sent
	discarding   singleflight.Group // by Server
	discardedAt  sync.Map           // Server -> time.Time

	// The evidence that tells a wrong setting from a passing error.
	redirections     atomic.Pointer[redirections] // the latest series; nil before the first
	hasSucceeded     atomic.Bool                  // a script has succeeded
	role             atomic.Int32                 // a role
	askingRole       singleflight.Group
	firstReadOnly    atomic.Pointer[time.Time]  // when the first READONLY arrived, or nil
	lastShardCheck   atomic.Pointer[shardCheck] // nil before the first redirection
	workedSinceProbe atomic.Bool                // a script has succeeded since the query of Sharded was last refused
	refusedProbes    atomic.Int32               // how often that query was refused after such a success

	hasSlotMap   atomic.Bool // see slotmap.go
	loadingSlots singleflight.Group

	backlogs sync.Map // Server -> *Backlog

	mu           sync.Mutex
	lanes        map[string]*lane   // by Server; "" on a single server
	inlineCtx    context.Context    //nolint:containedctx // see inlineContext
	cancelInline context.CancelFunc // never called: the deadline cancels inlineCtx
}

// NewRunner returns a runner. It sends nothing.
func NewRunner(rdb redis.UniversalClient, cfg Config) *Runner {
	r := &Runner{rdb: rdb, bare: Unwrap(rdb), cfg: cfg, lanes: make(map[string]*lane), inlineCtx: task.CanceledContext}
	r.createdAt = time.Now()
	if c, ok := r.bare.(*redis.Client); ok {
		o := c.Options()
		r.bounded = o.ContextTimeoutEnabled && o.ReadTimeout >= 0 && o.WriteTimeout >= 0 // else it sets no deadlines
	}
	r.cluster, _ = r.bare.(*redis.ClusterClient)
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

// WaitsForReplicas reports whether replicas must acknowledge acquisitions and renewals.
func (r *Runner) WaitsForReplicas() bool { return r.cfg.Replicas.N > 0 }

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
func (r *Runner) Once(ctx context.Context, c Call) Reply { return r.once(ctx, &c, false) }

// once implements Once. With load it sends the source, because the server doesn't have the script.
func (r *Runner) once(ctx context.Context, c *Call, load bool) Reply {
	sentAt := time.Now()
	text, err := r.textOf(ctx, c)
	if err != nil {
		return Reply{SentAt: sentAt, Err: WrapError(err)}
	}
	val, acks, err := r.sendToPrimary(ctx, c, text, load)
	if isNoScript(err) {
		val, acks, err = r.sendToPrimary(ctx, c, text, true)
	}
	took := time.Since(sentAt)
	r.lastWasFast.Store(err == nil && took < fastReply)
	if err == nil {
		r.lastRoundTrip.Store(int64(min(took, connectTimeout/2)))
		r.observeRoundTrip(took)
	}
	reply := r.reply(ctx, c, sentAt, val, err)
	if err == nil && r.needsReplicas(c) && acks < int64(r.cfg.Replicas.N) && c.granted(val) {
		reply.Err = &errs.NotReplicatedError{Acks: int(acks), Want: r.cfg.Replicas.N, Timeout: r.cfg.Replicas.Timeout}
		reply.MaybeRan = true
	}
	return reply
}

// reply builds the Reply of one attempt and updates the server's health. If both val and err are set, the script
// ran and WAIT failed.
func (r *Runner) reply(ctx context.Context, c *Call, sentAt time.Time, val any, err error) Reply {
	if err == nil {
		r.lastAnswered.Store(int64(sentAt.Sub(r.createdAt)))
		r.recovered()
		return Reply{SentAt: sentAt, Val: val}
	}
	err = r.Diagnose(ctx, err)
	if r.isDemoted(err) || r.suggestsDeadConns(c, sentAt, err) {
		r.discardIdleConns(c.keys[0], sentAt)
	}
	class, ran := classify(err), val != nil
	if class != rejected {
		r.failed(err)
	}
	if r.cluster != nil && (class != rejected || isTLSFailure(err)) {
		// Otherwise go-redis would keep using a dead node for up to a minute. The reload runs in the background.
		r.cluster.ReloadState(ctx)
	}
	return Reply{
		SentAt:       sentAt,
		Err:          c.explain(err),
		MaybeRan:     class == maybeRan || (ran && class != rejected),
		PartiallyRan: partiallyRan(err) || (ran && class == rejected),
	}
}

// Batch makes one attempt of each call and returns the replies in order. It uses one pipeline, or one per node on
// a cluster. Calls that fail with NOSCRIPT are resent concurrently with their source.
//
// Calls that replicas must acknowledge are sent concurrently instead, because WAIT applies to one connection.
func (r *Runner) Batch(ctx context.Context, calls []Call) []Reply {
	replies := make([]Reply, len(calls))
	if len(calls) > 0 && r.needsReplicas(&calls[0]) { // all calls of a batch are alike in this
		task.Each(len(calls), replicatedConcurrency, func(i int) error {
			replies[i] = r.Once(ctx, calls[i])
			return nil
		})
		return replies
	}
	sentAt, cmds := time.Now(), make([]redis.Cmder, len(calls))
	for i, c := range calls {
		text, _ := r.textOf(ctx, &c) // on error this is plain PUBLISH, and waiters may have to poll
		cmds[i] = c.command(ctx, text, false)
	}
	r.exec(ctx, r.rdb.Pipeline(), cmds...)
	var loading sync.WaitGroup
	for i, cmd := range cmds {
		if val, err := result(cmd.(command), cmd.Err()); isNoScript(err) {
			loading.Go(func() { replies[i] = r.once(context.WithoutCancel(ctx), &calls[i], true) })
		} else {
			replies[i] = r.reply(ctx, &calls[i], sentAt, val, err)
		}
	}
	loading.Wait()
	return replies
}
