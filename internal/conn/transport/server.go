package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// server decides what is sent to one Redis server or cluster node, and when.
type server struct {
	cfg      *Config
	nodeAddr string                // empty unless it is a node of a cluster
	node     redis.UniversalClient // without wrappers; nil while a cluster's topology is unknown
	client   redis.UniversalClient // node, or on a single server the wrapper around it
	// gates has the gate for new work that needs no replica. If the client may wait for replicas, a second gate follows, so
	// that a slow replica doesn't hold back that work.
	gates []*throttle.Gate

	replicas *replicas.Rule // nil unless the client has KnownReplicas
	restarts *restarts.Rule
	firstUse singleflight.Group // what the first commands share

	// reloadSlots makes a cluster client reload its slot map in the background. It is nil unless the server is a node.
	reloadSlots func()

	stop func() bool // lets the server be collected before the client is closed

	discards       discards
	isMainPoolBusy atomic.Bool           // when the latest batch left, the application was using all its connections
	lastErr        atomic.Pointer[error] // see Err

	// Callers may hold their own mutexes when they take mu. Those of the gates and of go-redis are taken under it.
	mu        sync.Mutex
	batches   batches
	conns     conns
	following following
	movedAt   time.Time // of the last reply that arrived while others waited for their turn
	pausedAt  time.Time // see PausedAt
	wakeups   wakeups
	asking    asking
	// reloadedAt is when the server's silence last caused a reload of the slot map.
	reloadedAt time.Time
	timer      *time.Timer
	timerAt    time.Time // zero unless the timer is set
}

func (t *Transport) newServer(node, client redis.UniversalClient) *server {
	cfg := &t.cfg
	s := &server{cfg: cfg, node: node, client: client, conns: conns{pools: poolsOf(node)}}
	s.batches.size = s.maxBatchSize()
	name := s.conns.addr
	if cfg.Sentinels != nil { // go-redis has the same placeholder for every failover client
		name = cfg.Sentinels.Master
	}
	gate := throttle.Config{Rate: cfg.ShedAbove, Closed: cfg.Tasks.Done(), Log: cfg.Log.With("server", name), OnQueued: cfg.OnQueued}
	s.gates = append(s.gates, throttle.New(gate))
	if cfg.Replicas.Mode != NoReplicas {
		s.gates = append(s.gates, throttle.New(gate))
	}
	if cfg.Replicas.Mode == KnownReplicas {
		s.replicas = replicas.New(time.Now(), gate.Log, cfg.Sentinels != nil || t.cluster != nil)
	}
	s.restarts = restarts.New(gate.Log, &t.lineage, cfg.Restarts)
	s.stop = context.AfterFunc(cfg.Tasks.Context(), s.onTimer) // all batches of a closed client leave
	return s
}

// NodeAddr implements script.Server.
func (s *server) NodeAddr() string { return s.nodeAddr }

// Gate implements script.Server.
func (s *server) Gate(grants bool) *throttle.Gate {
	if grants && s.Need() > 0 {
		return s.gates[1]
	}
	return s.gates[0]
}

// Server implements script.Transport.
func (t *Transport) Server(key string) script.Server { return t.serverOf(key) }

// serverOf returns the server of key. It doesn't block.
func (t *Transport) serverOf(key string) *server {
	if t.cluster == nil {
		return t.defaultServer
	}
	node, err := t.cluster.MasterForKey(task.CanceledContext, key)
	if err != nil {
		return t.defaultServer
	}
	return t.serverAt(node)
}

// serverAt returns the server of a cluster node. go-redis makes a new client for a node that leaves and returns.
func (t *Transport) serverAt(node *redis.Client) *server {
	addr := node.Options().Addr
	t.nodesMu.Lock()
	defer t.nodesMu.Unlock()
	if s := t.nodes[addr]; s == nil || s.node != node {
		if s != nil {
			s.stop()
		}
		t.nodes[addr] = t.newServer(node, node)
		t.nodes[addr].nodeAddr = addr
		t.nodes[addr].reloadSlots = func() { t.cluster.ReloadState(context.Background()) }
	}
	return t.nodes[addr]
}

// dispatchAtLocked makes dispatchLocked run at the given time at the latest. Timers can be a millisecond late, so in a busy
// client the next command or reply comes first.
func (s *server) dispatchAtLocked(now, at time.Time) {
	switch {
	case !s.timerAt.IsZero() && !at.Before(s.timerAt):
	case s.timer == nil:
		s.timerAt, s.timer = at, time.AfterFunc(at.Sub(now), s.onTimer)
	default:
		s.timerAt = at
		s.timer.Reset(at.Sub(now))
	}
}

func (s *server) onTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timerAt = time.Time{}
	s.dispatchLocked(time.Now())
}

func (s *server) isClosed() bool { return task.IsClosed(s.cfg.Tasks.Done()) }
