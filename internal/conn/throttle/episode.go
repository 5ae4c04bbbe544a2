package throttle

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

const (
	// tickInterval is how often an episode is assessed.
	tickInterval = 250 * time.Millisecond
	// hungTime is how long a server must have been without replies to count as hung instead of slow.
	hungTime = time.Second
	// episodeGap is how long nothing must have been queued for an episode to end. It limits the messages in the log.
	episodeGap = 10 * time.Second
)

// cause is why turns are queued, as far as the log has said.
type cause uint8

const (
	causeSlow cause = 1 << iota
	causeHung
	causeOutage
)

// episode is a period in which turns are queued.
type episode struct {
	began    time.Time // zero between episodes
	queuedAt time.Time // when the queue was last seen with a turn
	calls    int       // that were queued
	reported int       // how many of those Config.OnQueued has got
	logged   cause
	outageAt time.Time // see Gate.Unserved; also the end of a silence of hungTime
	// isTicking means that tick will run. Otherwise the episode only awaits a reply.
	isTicking bool

	growth       int  // turns that have arrived since the last tick, less those that have started
	isOverloaded bool // growth was positive at the last tick
}

// recordQueuedLocked counts a turn that has to wait, and begins an episode if there is none.
func (g *Gate) recordQueuedLocked(now time.Time) {
	if g.episode.began.IsZero() {
		g.episode = episode{began: now}
	}
	if !g.episode.isTicking {
		g.episode.isTicking = true
		time.AfterFunc(tickInterval, g.tick)
	}
	g.episode.queuedAt = now
	g.episode.calls++
}

func (g *Gate) tick() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if task.IsClosed(g.cfg.Closed) {
		return
	}
	now, e := time.Now(), &g.episode
	e.isOverloaded, e.growth = e.growth > 0, 0
	if e.calls > e.reported && g.cfg.OnQueued != nil {
		g.cfg.OnQueued(e.calls - e.reported)
	}
	e.reported = e.calls
	if g.queue.len() > 0 {
		e.queuedAt = now
	}
	if now.Sub(e.queuedAt) >= episodeGap {
		e.isTicking = false
		g.endEpisodeIfOverLocked()
		return
	}
	g.logCauseLocked(now)
	time.AfterFunc(tickInterval, g.tick)
}

// endEpisodeIfOverLocked ends an episode in which nothing has been queued for episodeGap. That takes a reply, because the
// queue also empties if commands fail at once.
func (g *Gate) endEpisodeIfOverLocked() {
	e := &g.episode
	if e.began.IsZero() || e.isTicking || g.progress.repliedAt.Before(e.queuedAt) {
		return
	}
	g.cfg.Log.Info("holdfast: new calls are no longer held back", "calls", e.calls, "lasted", e.queuedAt.Sub(e.began).Round(time.Millisecond))
	*e = episode{}
}

// logCauseLocked logs each cause once per episode.
func (g *Gate) logCauseLocked(now time.Time) {
	e, repliedAt := &g.episode, g.progress.repliedAt
	switch {
	case now.Sub(e.began) < hungTime: // replies may have been on their way when the server hung
	case e.logged != 0 && now.Sub(e.queuedAt) >= hungTime: // no call is held back any more
	case g.inFlight > 0 && now.Sub(task.Later(repliedAt, e.began)) >= hungTime && now.Sub(e.queuedAt) < hungTime:
		if e.logged&causeHung == 0 {
			g.cfg.Log.Warn("holdfast: Redis doesn't reply, so new calls are held back", "in_flight", g.inFlight, "queued", g.queue.len())
		}
		e.logged |= causeHung
	case now.Sub(e.outageAt) < hungTime:
		if e.logged&(causeHung|causeOutage) == 0 {
			g.cfg.Log.Warn("holdfast: Redis is unavailable or grants are paused, so new calls are held back", "in_flight", g.inFlight, "queued", g.queue.len())
		}
		e.logged |= causeOutage
	case e.logged == 0 && repliedAt.After(e.began) && e.outageAt.IsZero(), e.logged&causeSlow == 0 && e.isOverloaded && now.Sub(repliedAt) < tickInterval:
		g.cfg.Log.Warn("holdfast: Redis is slower than the calls arrive, so new calls are held back; renewals and releases are not",
			"in_flight", g.inFlight, "queued", g.queue.len())
		e.logged |= causeSlow
	}
}
