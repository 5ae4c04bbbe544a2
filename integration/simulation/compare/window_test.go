package compare

import (
	"strings"
	"sync"
	"time"
)

const (
	// usualWindow lets a queue build up that never drains. A window ends earlier once it has mostCalls, but never before
	// each group has leastCalls.
	usualWindow = 10 * time.Second
	mostCalls   = 5000
	leastCalls  = 200
)

// figures describe the calls of one group that began in the window.
type figures struct {
	served  float64       // percent
	grants  float64       // per second
	wait    time.Duration // the median
	scripts float64       // per second, of the whole load; they aren't judged
}

// A window is the part of a run that is measured. It is safe for concurrent use.
type window struct {
	start time.Time

	mu      sync.Mutex
	end     time.Time // zero until it has enough calls
	groups  map[group]*tally
	scripts int
}

// tally is what a window has seen of one group.
type tally struct {
	calls, grants int
	waits         []time.Duration
}

func newWindow(start time.Time, groups []group) *window {
	w := &window{start: start, groups: make(map[group]*tally)}
	for _, of := range groups {
		w.groups[of] = new(tally)
	}
	return w
}

func (w *window) isOpenLocked() bool { return !time.Now().Before(w.start) && w.end.IsZero() }

func (w *window) hasEnoughLocked() bool {
	calls := 0
	for _, g := range w.groups {
		if g.calls < leastCalls {
			return false
		}
		calls += g.calls
	}
	return calls >= mostCalls || time.Since(w.start) >= usualWindow
}

// admit reports whether a call that begins now is measured. If so, the caller must record its result.
func (w *window) admit(of group) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isOpenLocked() {
		return false
	}
	w.groups[of].calls++
	if w.hasEnoughLocked() {
		w.end = time.Now()
	}
	return true
}

func (w *window) hasEndedFor(d time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.end.IsZero() && time.Since(w.end) >= d
}

func (w *window) recordGrant(of group, wait time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.groups[of].grants++
	w.groups[of].waits = append(w.groups[of].waits, wait)
}

func (w *window) recordRefusal(of group, wait time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.groups[of].waits = append(w.groups[of].waits, wait)
}

func (w *window) countScript(command []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if strings.HasPrefix(command[0], "EVAL") && w.isOpenLocked() {
		w.scripts++
	}
}

// figures returns the figures of each group, once all calls have returned.
func (w *window) figures() map[group]figures {
	w.mu.Lock()
	defer w.mu.Unlock()
	seconds := w.end.Sub(w.start).Seconds()
	results := make(map[group]figures)
	for of, g := range w.groups {
		results[of] = figures{
			served:  100 * float64(g.grants) / float64(g.calls),
			grants:  float64(g.grants) / seconds,
			wait:    median(g.waits),
			scripts: float64(w.scripts) / seconds,
		}
	}
	return results
}
