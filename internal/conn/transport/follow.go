package transport

import (
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// followInterval is the least time between two attempts to find the current primary. Each may cost that primary connections.
const followInterval = time.Second

// following is the latest of those attempts.
type following struct {
	began time.Time
	done  chan struct{} // nil before the first
	// leavesUntil is for how long each batch that ends closes the idle connections; see leavePrimary.
	leavesUntil time.Time
	leftAt      time.Time
}

// followPrimary makes go-redis look for the current primary in the background, and returns a channel that is closed when it has.
//
// A failover client asks a sentinel whenever it dials, and closes all its connections if the answer has changed. That is the
// only way to move a client whose subscription the sentinel refuses.
func (t *Transport) followPrimary(s *server) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, now := &s.following, time.Now()
	if f.done != nil && (!task.IsClosed(f.done) || now.Sub(f.began) < followInterval) {
		return f.done
	}
	done := make(chan struct{})
	f.began, f.done = now, done
	follow := func() {
		defer close(done)
		if s.reloadSlots != nil {
			s.reloadSlots()
		} else if IsFailover(s.node) {
			redial(s.node.(*redis.Client).Options())
		}
	}
	if !t.cfg.Tasks.Go(follow) {
		close(done)
	}
	return done
}

// leavePrimary is followPrimary for a server that has probably been replaced. With a plain address, only a new connection can lead
// to its successor. Busy connections are idle only for a moment, so they are closed when a grant is next refused.
func (t *Transport) leavePrimary(s *server) {
	if t.cluster != nil || IsFailover(s.node) {
		t.followPrimary(s)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.following.leavesUntil = time.Now().Add(followInterval)
}

// leaveIfDue closes the idle connections, at most once per followInterval, if leavePrimary has asked for that.
func (s *server) leaveIfDue() {
	s.mu.Lock()
	f, now := &s.following, time.Now()
	isDue := now.Before(f.leavesUntil) && now.Sub(f.leftAt) >= followInterval
	if isDue {
		f.leftAt = now
	}
	s.mu.Unlock()
	if isDue {
		s.discardIdleConns(now)
	}
}
