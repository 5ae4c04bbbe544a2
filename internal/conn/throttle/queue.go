package throttle

import (
	"container/list"
	"time"
)

const (
	// shortBudget divides the queued turns into two groups that alternate. A burst of callers without a deadline then
	// doesn't use up the time of a request, and a flood of requests doesn't starve those callers.
	shortBudget = 2 * time.Second
	// oldestShare is how many turns of the long group start for each one that goes to its oldest caller.
	oldestShare = 16
)

// queue is the turns that wait.
//
// They start in order of arrival as long as that serves everybody. In a longer overload the oldest callers are about to
// give up, so that order would serve nobody. Once a caller has given up, the newest turn goes first. The oldest callers
// of the long group keep a small share, because they may never give up.
type queue struct {
	short, long list.List // of *Turn, the oldest first
	isLongNext  bool
	longStarts  uint
	gaveUpAt    time.Time // when a caller last gave up

	watching map[*Turn]struct{} // the turns that have an OnProgress
}

func (q *queue) len() int { return q.short.Len() + q.long.Len() }

func (q *queue) isNewestFirst(now time.Time) bool { return now.Sub(q.gaveUpAt) < calmTime }

// put queues t, or updates its place after it has got a new caller.
func (q *queue) put(now time.Time, t *Turn) {
	group := &q.short
	if t.work.Until.Sub(t.since) > shortBudget {
		group = &q.long
	}
	if t.group != group || q.isNewestFirst(now) {
		q.remove(t)
		t.group, t.item = group, group.PushBack(t)
	}
	if t.work.OnProgress != nil {
		if q.watching == nil {
			q.watching = make(map[*Turn]struct{})
		}
		q.watching[t] = struct{}{}
	}
}

// remove takes t out of the queue, if it is queued.
func (q *queue) remove(t *Turn) {
	if t.group != nil {
		t.group.Remove(t.item)
		t.group, t.item = nil, nil
		delete(q.watching, t)
	}
}

// next returns the turn that starts next. It returns nil if the newest turns have no more than need left, because other
// clients can make better use of the server.
func (q *queue) next(now time.Time, need time.Duration) *Turn {
	for range 2 {
		group := &q.short
		if q.isLongNext {
			group = &q.long
		}
		q.isLongNext = !q.isLongNext
		if group.Len() == 0 {
			continue
		}
		if group == &q.long {
			q.longStarts++
		}
		if !q.isNewestFirst(now) || group == &q.long && q.longStarts%oldestShare == 0 {
			return group.Front().Value.(*Turn)
		}
		if t := group.Back().Value.(*Turn); need == 0 || t.work.Until.Sub(now) > need {
			return t
		}
	}
	return nil
}
