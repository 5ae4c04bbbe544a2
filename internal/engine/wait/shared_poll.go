package wait

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// A sharedPoll schedules the extra polls of all callers of Loop.Acquire on one channel. If each caller polled, one name could use
// the client's whole budget, and Ensure would call load that often. Instead one caller makes each poll, and a grant wakes the
// other callers, as the missing message would.
//
// The poll goes to the caller that has slept longest, because a channel serves its receivers in order. A latch that was set
// again relies on that, because only its earlier callers find it open.
type sharedPoll struct {
	channel  string
	poller   *sched.Poller
	unfollow func()
	due      chan struct{} // capacity 1; the caller that receives must make an attempt, and then call arm
	callers  int           // guarded by the mutex of sharedPolls

	mu      sync.Mutex
	granted chan struct{} // closed and replaced by announceGrant
}

// sharedPolls has the shared polls of one client. The zero value is ready to use.
type sharedPolls struct {
	mu        sync.Mutex // the scheduler's mutexes are taken under it
	byChannel map[string]*sharedPoll
}

// join adds a caller that has just made an attempt. The caller must call leave.
func (ps *sharedPolls) join(s *sched.Scheduler, channel string) *sharedPoll {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.byChannel[channel]
	if p == nil {
		p = &sharedPoll{channel: channel, due: make(chan struct{}, 1), granted: make(chan struct{})}
		p.poller = s.NewPoller(func() { task.Wake(p.due) })
		p.unfollow = p.poller.Follow(channel)
		p.arm()
		if ps.byChannel == nil {
			ps.byChannel = make(map[string]*sharedPoll)
		}
		ps.byChannel[channel] = p
	}
	p.callers++
	p.poller.Hasten() // the interval follows the shortest wait
	return p
}

func (ps *sharedPolls) leave(p *sharedPoll) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p.callers--
	if p.callers == 0 {
		p.poller.Disarm()
		p.unfollow()
		delete(ps.byChannel, p.channel)
	}
}

// arm schedules the next poll, and drops one that is due.
func (p *sharedPoll) arm() {
	select {
	case <-p.due:
	default:
	}
	p.poller.Arm(time.Now(), sched.Unqueued, 0)
}

// dueAfter returns due, or nil if the caller's last attempt has failed, because its backoff then replaces the extra polls.
func (p *sharedPoll) dueAfter(last error) <-chan struct{} {
	if last != nil {
		return nil
	}
	return p.due
}

// nextGrant returns a channel that is closed when the next grant is announced.
func (p *sharedPoll) nextGrant() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.granted
}

// announceGrant wakes the other callers, unless they get notifications.
func (p *sharedPoll) announceGrant() {
	if !p.poller.IsRefused() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.granted)
	p.granted = make(chan struct{})
}
