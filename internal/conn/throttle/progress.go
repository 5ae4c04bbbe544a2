package throttle

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// progressInterval is the least time between two calls of a Work.OnProgress.
const progressInterval = 2 * time.Millisecond

// progress is what a gate knows of the server's replies.
type progress struct {
	repliedAt time.Time
	notifyAt  time.Time // no Work.OnProgress is called before then
}

// Unserved records that the server has failed a command for a reason other than its speed. That only changes what is logged.
func (g *Gate) Unserved(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.episode.outageAt = now
}

// Replied records a reply to any command, which took latency. It reports whether calls only wait for their turn, in
// the gate or in an overloaded server. Such calls must not time out.
func (g *Gate) Replied(now time.Time, latency time.Duration) (callsWait bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if e := &g.episode; !e.began.IsZero() && now.Sub(task.Later(e.began, g.progress.repliedAt)) >= hungTime {
		e.outageAt = now
	}
	g.progress.repliedAt = now
	g.endEpisodeIfOverLocked()
	if watching := g.queue.watching; len(watching) > 0 && !now.Before(g.progress.notifyAt) {
		g.progress.notifyAt = now.Add(progressInterval + time.Duration(len(watching))*time.Microsecond) // bounds the cost in a flood
		step := task.Closer
		if g.episode.isOverloaded {
			step = task.OthersServed
		}
		for t := range watching {
			t.work.OnProgress(step)
		}
	}
	return g.queue.len() > 0 || latency > maxLatency || g.window.mode != open && g.window.isSlow(latency)
}
