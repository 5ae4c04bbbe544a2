package sched

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// A waiter that gets notifications needs only its regular polls. It makes extra polls in two cases:
//
//   - Redis has refused one of its channels (refusals.go), or has refused a PUBLISH to its client or to a rival for its name
//     (rivals.go). It then polls after an eighth of the time that it has waited at its place. So it is late by that share at most,
//     and a long wait soon costs no more than its regular polls. shortestAfterRefusalLocked has the lower limit.
//   - It has missed its turn; see Misses.
//
// Both depend on the waiter's place, so the polls for one name grow only with the logarithm of the number of its clients. And
// both draw on the client's budget, however many names it waits for.
//
// After a refusal, the least time between two polls is as follows, unless the poll interval is shorter. A client can save up
// ten polls of its budget.
//
//	waiter                    while over five polls are saved up  otherwise
//	with a place in a queue   8 ms times its place                25 ms times its place
//	a reader                  33 ms                               100 ms
//	any other                 100 ms                              100 ms

const (
	// pollPerPlace lets the front find an offer within its grace.
	pollPerPlace = minGrace / 2
	// unplacedPoll is the shortest interval for a waiter that has no place in a queue.
	unplacedPoll = 100 * time.Millisecond
	// speedup divides the shortest intervals after a refusal; see shortestAfterRefusalLocked.
	speedup = 3
	// waitsPerPoll is the ratio of the time waited to the interval.
	waitsPerPoll = 8
)

// shortestPoll returns the least time between two polls at a place, without the speedup.
func shortestPoll(place Place) time.Duration {
	if place < Front {
		return unplacedPoll
	}
	return time.Duration(place) * pollPerPlace
}

// Poller wakes one waiter: after a message on one of its channels, and for its extra polls. It is safe for concurrent use.
type Poller struct {
	scheduler *Scheduler
	wake      func()
	key       string // empty unless it is from NewPollerOn

	// Guarded by the mutex of the scheduler's refusals.
	refused   int // how many of the channels that it follows are refused
	place     Place
	since     time.Time     // when it got to that place; zero until the next Arm
	armedAt   time.Time     // zero unless the waiter sleeps
	afterMiss time.Duration // see Arm
	isPaused  bool          // see SetPaused
	dueAt     time.Time     // zero unless an extra poll is scheduled
	timer     *time.Timer   // nil until the first is
}

// NewPoller returns a poller that isn't armed. wake must cause an attempt. It is called on another goroutine, and possibly even
// after Disarm, or after a listener was stopped.
func (s *Scheduler) NewPoller(wake func()) *Poller { return &Poller{scheduler: s, wake: wake} }

// NewPollerOn is NewPoller for a waiter for key, which also polls beside a silent rival there.
func (s *Scheduler) NewPollerOn(key string, wake func()) *Poller {
	return &Poller{scheduler: s, wake: wake, key: key}
}

// Arm is called when the waiter begins to sleep after an attempt. It causes at most one extra poll. afterMiss is the result of
// Misses.Poll, or 0.
func (p *Poller) Arm(now time.Time, place Place, afterMiss time.Duration) {
	r := &p.scheduler.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.since.IsZero() || place != p.place {
		p.since = now
	}
	p.place = place
	p.armedAt = now
	p.afterMiss = afterMiss
	p.scheduleLocked(now)
}

// Disarm cancels the extra poll, because an attempt is under way or none is needed. p may be nil.
func (p *Poller) Disarm() {
	if p == nil {
		return
	}
	r := &p.scheduler.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	p.armedAt = time.Time{}
	p.cancelLocked()
}

// SetPaused suspends the extra poll while a hold of its own client blocks the waiter. p may be nil.
func (p *Poller) SetPaused(isPaused bool) {
	if p == nil {
		return
	}
	r := &p.scheduler.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.isPaused != isPaused {
		p.isPaused = isPaused
		p.scheduleLocked(time.Now())
	}
}

// Restart makes the wait count from the next Arm, because the waiter has got what it waited for. p may be nil.
func (p *Poller) Restart() {
	if p == nil {
		return
	}
	r := &p.scheduler.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	p.since = time.Time{}
}

// Hasten makes the wait count from now, also for the poll that is armed. That can only bring the poll forward.
func (p *Poller) Hasten() {
	r := &p.scheduler.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	p.since = time.Now()
	p.scheduleLocked(p.since)
}

// IsRefused reports whether a refusal makes the waiter poll.
func (p *Poller) IsRefused() bool {
	r := &p.scheduler.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	return p.isRefusedLocked(time.Now())
}

func (p *Poller) isRefusedLocked(now time.Time) bool {
	r := &p.scheduler.refusals
	return p.refused > 0 || r.affectsAllLocked(now) || r.rivals.hasOn(now, p.key)
}

// intervalLocked returns the time from Arm to the next poll. It is the poll interval or more if no extra poll is needed.
func (p *Poller) intervalLocked(now time.Time) time.Duration {
	interval := p.scheduler.Poll
	if p.afterMiss > 0 {
		interval = p.afterMiss
	}
	if p.isRefusedLocked(now) {
		var waited time.Duration
		if !p.since.IsZero() {
			waited = p.armedAt.Sub(p.since)
		}
		interval = min(interval, max(p.shortestAfterRefusalLocked(now), waited/waitsPerPoll))
	}
	return interval
}

// shortestAfterRefusalLocked returns the least time between two polls that a refusal causes.
//
// An offer leaves the name idle until its client polls. With slow polls, callers then queue faster than they are served, even at
// a name that is mostly free. So a waiter with a place polls sooner. Readers must do so too, or they would miss the gaps between
// read phases, in which they get a ticket. A client with many busy names gets no speedup, which would only waste its budget.
// The price of the speedup is that a saturated semaphore with many permits can make a fifth fewer grants.
func (p *Poller) shortestAfterRefusalLocked(now time.Time) time.Duration {
	takesTurns := p.place >= Front || p.place == Reader
	if takesTurns && p.scheduler.budget.isAmple(now) {
		return shortestPoll(p.place) / speedup
	}
	return shortestPoll(p.place)
}

// scheduleLocked sets the time of the extra poll anew.
func (p *Poller) scheduleLocked(now time.Time) {
	if p.armedAt.IsZero() || p.isPaused {
		p.cancelLocked()
		return
	}
	p.pollAtLocked(now, p.armedAt.Add(p.intervalLocked(now)))
}

// pollAtLocked sets the timer, unless the regular poll comes first.
func (p *Poller) pollAtLocked(now, at time.Time) {
	if at.Sub(p.armedAt) >= p.scheduler.Poll {
		p.cancelLocked()
		return
	}
	p.dueAt = at
	if p.timer == nil {
		p.timer = time.AfterFunc(at.Sub(now), p.onTimer)
	} else {
		p.timer.Reset(at.Sub(now))
	}
}

func (p *Poller) cancelLocked() {
	p.dueAt = time.Time{}
	if p.timer != nil {
		p.timer.Stop()
	}
}

// onTimer wakes the waiter if the budget allows it. Otherwise it backs off, so that thousands of waiters cost few timers.
func (p *Poller) onTimer() {
	s := p.scheduler
	s.refusals.mu.Lock()
	defer s.refusals.mu.Unlock()
	switch now := time.Now(); {
	case p.dueAt.IsZero(), now.Before(p.dueAt), task.IsClosed(s.Done): // the timer was stopped or reset too late
	case s.budget.take(now, p.afterMiss > 0):
		p.armedAt = time.Time{}
		p.dueAt = time.Time{}
		s.Go(p.wake)
	default:
		p.pollAtLocked(now, now.Add(task.Jitter(now.Sub(p.armedAt))))
	}
}

// A budget allows a client 100 extra polls a second. Without it, a client that waits for thousands of names would have no
// time left for its other calls.
type budget struct {
	spentUntil time.Time // when the polls so far would end, if they were evenly spaced
}

const (
	budgetSpacing = time.Second / 100
	budgetBurst   = 10 * budgetSpacing
)

// isAmple reports whether over half of the burst is left.
func (b *budget) isAmple(now time.Time) bool { return b.spentUntil.Before(now.Add(budgetBurst / 2)) }

// take reports whether a poll is allowed now, and counts it if so. A poll after a miss comes first, because its waiter
// would otherwise miss every turn while other names use up the budget.
func (b *budget) take(now time.Time, isAfterMiss bool) bool {
	burst := budgetBurst
	if isAfterMiss {
		burst += 5 * budgetSpacing
	}
	b.spentUntil = task.Later(b.spentUntil, now)
	if b.spentUntil.Sub(now) >= burst {
		return false
	}
	b.spentUntil = b.spentUntil.Add(budgetSpacing)
	return true
}
