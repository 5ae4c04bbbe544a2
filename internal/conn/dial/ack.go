package dial

import (
	"sync"
	"sync/atomic"
	"time"
)

// ackTimer finds a connection dead once its latest write has gone unacknowledged for a timeout. A nil ackTimer never does.
//
// It asks the kernel at that time, instead of setting TCP_USER_TIMEOUT. That option counts from a retransmission, so it fires
// about two round trips later, and a call on a slow link has no time left for its retry. The option also ends an idle
// connection after one lost keep-alive probe.
type ackTimer struct {
	timeout    time.Duration
	hasUnacked func() bool
	onDead     func()
	isDead     atomic.Bool

	mu        sync.Mutex
	timer     *time.Timer // calls check; nil until the first write
	writtenAt time.Time
	isStopped bool
}

// restart must precede each write.
func (a *ackTimer) restart() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isStopped {
		return
	}
	a.writtenAt = time.Now()
	if a.timer == nil {
		a.timer = time.AfterFunc(a.timeout, a.check)
	} else {
		a.timer.Reset(a.timeout)
	}
}

func (a *ackTimer) check() {
	a.mu.Lock()
	defer a.mu.Unlock()
	isLatest := time.Since(a.writtenAt) >= a.timeout // a write may have come since the timer fired
	if isLatest && !a.isStopped && a.hasUnacked() {
		a.isDead.Store(true)
		a.onDead()
	}
}

func (a *ackTimer) hasExpired() bool { return a != nil && a.isDead.Load() }

// stop is final: later writes don't restart the timer.
func (a *ackTimer) stop() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isStopped = true
	if a.timer != nil {
		a.timer.Stop()
	}
}
