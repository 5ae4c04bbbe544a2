package script

import (
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

// server decides what is sent to one Redis server or cluster node, and when.
type server struct {
	cfg   *Config
	node  redis.UniversalClient // without wrappers; nil while a cluster's topology is unknown
	pools pools

	discards discards

	// Callers may hold their own mutexes when they take mu. Only that of the log queue is taken under it.
	mu        sync.Mutex
	admission admission
	batches   batches
	movedAt   time.Time // of the last reply that arrived while others waited for their turn
	timer     *time.Timer
	timerAt   time.Time // zero unless the timer is set
}

func newServer(cfg *Config, node redis.UniversalClient) *server {
	s := &server{cfg: cfg, node: node, pools: poolsOf(node), admission: admission{window: newWindow()}}
	s.batches.size = s.maxBatchSize()
	return s
}

// serverOf returns the server of key. It doesn't block.
func (r *Runner) serverOf(key string) *server {
	if r.cluster == nil {
		return r.fallback
	}
	node, err := r.cluster.MasterForKey(task.CanceledContext, key)
	if err != nil {
		return r.fallback
	}
	return r.serverAt(node)
}

// serverAt returns the server of a cluster node. go-redis makes a new client for a node that leaves and returns.
func (r *Runner) serverAt(node *redis.Client) *server {
	addr := node.Options().Addr
	r.nodesMu.Lock()
	defer r.nodesMu.Unlock()
	if s := r.nodes[addr]; s == nil || s.node != node {
		r.nodes[addr] = newServer(&r.cfg, node)
	}
	return r.nodes[addr]
}

// advanceLocked sends the batches that are due, and admits the work that fits. It must follow every change.
func (s *server) advanceLocked(now time.Time) {
	s.dispatchLocked(now)
	s.admitLocked(now)
}

// advanceAtLocked makes advanceLocked run at the given time at the latest. Timers can be a millisecond late, so in a
// busy client the next command or reply comes first.
func (s *server) advanceAtLocked(now, at time.Time) {
	if !s.timerAt.IsZero() && !at.Before(s.timerAt) {
		return
	}
	if s.timerAt = at; s.timer == nil {
		s.timer = time.AfterFunc(at.Sub(now), s.onTimer)
	} else {
		s.timer.Reset(at.Sub(now))
	}
}

func (s *server) onTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timerAt = time.Time{}
	s.advanceLocked(time.Now())
}

func (s *server) isClosed() bool { return task.IsClosed(s.cfg.Tasks.Done()) }
