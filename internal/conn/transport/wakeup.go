package transport

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// With I/O threads, Redis 8.6 and 8.8 can leave a WAIT asleep until their next event. With little traffic that is their next
// tick, up to 100 ms later. A command on any other connection is such an event, so a late WAIT gets a PING. That needs a
// second connection, which a client may lack in its first 1.5 s.

// wakeupMargin is how much longer than a plain command a WAIT may take before it is late.
const wakeupMargin = time.Millisecond

// wakeups is the schedule of those PINGs.
type wakeups struct {
	areNeeded atomic.Bool // INFO shows I/O threads

	timer    *time.Timer
	interval time.Duration // it doubles with each PING
}

// scheduleWakeupLocked starts the schedule again, because b leaves. That wakes the server too, so a busy client sends no PING.
func (s *server) scheduleWakeupLocked(b *batch) {
	w := &s.wakeups
	if b.isAside || !w.areNeeded.Load() || s.batches.byClass[replicated].inFlight == 0 {
		return
	}
	w.interval = s.batches.byClass[plain].roundTrip + wakeupMargin
	if w.timer == nil {
		w.timer = time.AfterFunc(w.interval, func() { s.cfg.Tasks.Do(s.wakeUp) })
	} else {
		w.timer.Reset(w.interval)
	}
}

// wakeUp sends a PING if a WAIT is in flight, and a connection is idle that no batch waits for.
func (s *server) wakeUp() {
	b := s.startWakeup()
	if b == nil {
		return
	}
	defer s.finish(b)
	ctx, cancel := s.cfg.attemptContext(context.Background(), 0)
	defer cancel()
	if b.route.isSingle {
		b.cmds[0].SetErr(s.client.Process(ctx, b.cmds[0]))
	} else {
		exec(ctx, s.client.Pipeline(), b.cmds)
	}
}

// startWakeup schedules the next PING, and returns the batch of this one, or nil if there is none.
func (s *server) startWakeup() *batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, w := time.Now(), &s.wakeups
	if s.batches.byClass[replicated].inFlight == 0 || s.conns.silence(now) > s.cfg.waitTimeout() {
		return nil
	}
	w.interval *= 2
	w.timer.Reset(w.interval)
	free, _ := s.conns.lookUnreserved(s.node)
	idle := route{pool: pipelinePool}
	if free[mainPool].idle > 0 {
		idle = route{pool: mainPool, isSingle: true}
	}
	if free[idle.pool].idle <= 0 || s.batches.waiting() > 0 || s.batches.byClass[readOnly].inFlight > 0 {
		return nil
	}
	b := &batch{class: readOnly, isUrgent: true, isAside: true, cmds: []redis.Cmder{newCommand(context.Background(), "ping")}}
	s.startLocked(now, b, idle)
	return b
}
