package transport

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/reuse"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/clock"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// Config configures a Transport. The zero value is valid.
type Config struct {
	Log      *slog.Logger
	Tasks    *task.Group // owns the commands that no caller waits for
	Sharding script.Sharding
	Replicas Replicas
	Restarts restarts.Policy
	// Sentinels is nil unless the go-redis client is a failover client that has it as a hook.
	Sentinels *Sentinels
	Timeouts  timeouts.Set
	// ReplicaTimeout is how long READONLY is retried if no script has succeeded yet. After that the address counts
	// as a replica's. 0 means no limit.
	ReplicaTimeout time.Duration
	// ShedAbove and OnQueued are Rate and OnQueued of throttle.Config.
	ShedAbove int
	OnQueued  func(calls int)
	// CheckRole makes the transport ask whether the server is a replica. See role.go.
	CheckRole bool
	// IsOwned means that Open has made the go-redis client. So it has no user's hook, and a failover client has SentinelTimeoutHook.
	IsOwned bool
	// Recovered is called at the first reply after a failure. disconnected reports that the failure may mean
	// that commands now go to another server. It may be nil.
	Recovered func(disconnected bool)
	// Replaced is called when another process has become a server, as after a restart. It must not block, and may be nil.
	Replaced func(script.Server)
	// InfoDenied is called whenever the ACL denies a question about a restart. It must not block, and may be nil.
	InfoDenied func()
}

// Transport sends the commands of one client.
type Transport struct {
	rdb     redis.UniversalClient
	bare    redis.UniversalClient // rdb without its wrappers
	cluster *redis.ClusterClient  // bare, or nil on a single server
	cfg     Config
	runner  *script.Runner

	defaultServer *server // the only server; on a cluster, it stands for the nodes until the topology is known
	nodesMu       sync.Mutex
	nodes         map[string]*server       // of a cluster, by address
	unlisted      map[string]*redis.Client // see unlistedNode

	lineage      restarts.Lineage
	spareBatches reuse.Pool[batch, *batch]

	inline          inlineState
	hasCheckedHooks atomic.Bool                     // see checkClusterHooks
	changedKey      atomic.Pointer[changedKeyError] // see ChangedKey
	health
	evidence
	clusterState
}

var _ script.Transport = (*Transport)(nil)

// New returns a transport. It sends nothing.
func New(rdb redis.UniversalClient, cfg Config) *Transport {
	cfg.Tasks, cfg.Log = cmp.Or(cfg.Tasks, task.NewGroup()), cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	t := &Transport{rdb: rdb, bare: Unwrap(rdb), cfg: cfg, nodes: make(map[string]*server), unlisted: make(map[string]*redis.Client)}
	t.createdAt, t.inline.ctx = time.Now(), task.CanceledContext
	t.inline.isAllowed = allowsInline(t.bare)
	t.cluster, _ = t.bare.(*redis.ClusterClient)
	if t.cluster != nil {
		t.defaultServer = t.newServer(nil, nil)
	} else {
		t.defaultServer = t.newServer(t.bare, rdb)
	}
	if t.cluster != nil || !cfg.CheckRole {
		t.recordRole(roleHidden)
	}
	t.setSharding(cfg.Sharding)
	t.runner = &script.Runner{Transport: t, Timing: &t.timing, Setup: t.setup(), Clocks: clock.New(t.cluster != nil), Log: cfg.Log, Tasks: cfg.Tasks}
	return t
}

func (t *Transport) setup() script.Setup {
	s := script.Setup{IsCluster: t.cluster != nil, MayShard: script.Sharding(t.sharding.Load()) != script.Off, RequiresReplicas: t.cfg.Replicas.Mode == FixedReplicas}
	switch c := t.bare.(type) {
	case *redis.Client:
		if !IsFailover(c) { // a failover client has no fixed address
			s.Addr, s.DB = c.Options().Addr, c.Options().DB
		}
	case *redis.ClusterClient:
		s.Addr = strings.Join(slices.Sorted(slices.Values(c.Options().Addrs)), ",")
	}
	return s
}

// Runner returns the runner on top of t.
func (t *Transport) Runner() *script.Runner { return t.runner }

// Redis returns the go-redis client, for plain commands.
func (t *Transport) Redis() redis.UniversalClient { return t.rdb }

// Bare returns the go-redis client without its wrappers. Use it for the topology and the options, and send commands
// through Redis. See Unwrap.
func (t *Transport) Bare() redis.UniversalClient { return t.bare }

// CheckClosed implements script.Transport. Its command has a canceled context, and go-redis checks for a closed client
// first.
func (t *Transport) CheckClosed(key string) error {
	var err error
	node := t.rdb
	if t.cluster != nil { // the cluster client would go on to retry, and return the context's error
		node, err = t.cluster.MasterForKey(task.CanceledContext, key)
	}
	if err == nil {
		err = node.Exists(task.CanceledContext, key).Err()
	}
	if errors.Is(err, redis.ErrClosed) {
		return WrapError(err)
	}
	return nil
}
