package wait

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// unsetWarnAfter is how long a caller waits for a semaphore that has no number of permits before that is logged. Another
// process may be about to set the number.
const unsetWarnAfter = time.Second

// watchUnsetLocked calls Loop.OnUnset once for each current waiter, if the last refusal still says that the number is unset
// after unsetWarnAfter. A caller without a deadline would never see the error that says so.
func (q *queue) watchUnsetLocked() {
	if !q.last.busy.Unset || q.unsetTimer != nil || q.line.Len() == 0 || q.unsetSeq == q.lastSeq {
		return
	}
	lastSeq := q.lastSeq
	q.unsetTimer = time.AfterFunc(unsetWarnAfter, func() {
		q.loop.mu.Lock()
		defer q.loop.mu.Unlock()
		q.unsetTimer = nil
		if !q.last.busy.Unset {
			return
		}
		for w := range q.line.Waiting(sched.AnySize) {
			if q.unsetSeq < w.seq && w.seq <= lastSeq {
				q.loop.OnUnset(w.Name, w.Site)
			}
		}
		q.unsetSeq = lastSeq
	})
}
