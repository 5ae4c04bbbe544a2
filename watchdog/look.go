package watchdog

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
)

// todo is what a look found.
type todo struct {
	over    []ended // by the wall clock
	batches []*batch
	sleep   time.Duration
}

// ended is a lease that has ended, and why.
type ended struct {
	*Lease
	why error
}

// look goes over all leases, and takes out what there is to do now.
func (w *Watchdog) look(now time.Time) (t todo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	jumped := w.clockJumped(now)
	at := now.Sub(w.began)
	w.next = at + longestSleep
	var soon [ticksPerPeriod / 2]int        // how many are due in each of the next ticks
	for i := len(w.kept) - 1; i >= 0; i-- { // backwards: see dropLocked
		l, due := w.kept[i].Lease, w.kept[i].due
		if jumped && l.alarm != nil { // it would ring too late
			l.alarm.Stop()
			l.alarm = nil
			w.watchEnd(l, now)
		}
		switch {
		case jumped && l.Passed(now): // what the monotonic clock doesn't show
			t.over = append(t.over, ended{l, whyEnded(l)})
			w.dropLocked(l)
		case due <= at, jumped && due != never:
			w.attend(l, now)
		default:
			w.next = min(w.next, due)
			if tick := (due - at) / w.tick; tick < time.Duration(len(soon)) {
				soon[tick]++
			}
		}
	}
	w.fillUp(at, soon[:])
	for name, s := range w.servers {
		s.giveUpPlaces(now)
		for b := w.start(s, now); b != nil; b = w.start(s, now) {
			t.batches = append(t.batches, b)
		}
		for _, b := range s.waiting { // no place in flight is free
			w.next = min(w.next, at+w.tick)
			for _, l := range b.leases {
				w.watchEnd(l, now)
			}
		}
		if len(s.waiting)+len(s.flying) == 0 {
			delete(w.servers, name)
		}
	}
	t.sleep = max(w.next-at, w.tick/4)
	if len(w.kept)+len(w.servers) == 0 && !w.used {
		t.sleep = lease.Max // nothing to watch for a while: Keep wakes
	}
	w.used = false
	w.asleepUntil = now.Add(t.sleep)
	return t
}

// clockJumped reports whether the wall clock ran ahead of the monotonic one since the
// last look, as it does when a machine was suspended.
func (w *Watchdog) clockJumped(now time.Time) bool {
	last := w.lastLook
	w.lastLook = now
	return !last.IsZero() && time.Duration(now.UnixNano()-last.UnixNano())-now.Sub(last) >= wallJump
}

// attend sees to a lease that is due.
func (w *Watchdog) attend(l *Lease, now time.Time) {
	ends := w.watchEnd(l, now)
	switch {
	case l.Renew == nil && ends: // its alarm is set
		w.kept[l.place-1].due = never
	case l.Renew == nil:
		w.plan(l, now.Add(l.Left(now)-w.period))
	case l.sent >= maxUnanswered:
		w.plan(l, now.Add(w.tick))
	default:
		w.enqueue(w.serverOf(l), l)
	}
}

// fillUp adds leases that soon will be due to batches that have room: so those that were taken
// at different moments fall into step, and batches are full. soon says how many there are.
func (w *Watchdog) fillUp(now time.Duration, soon []int) {
	room := 0
	for _, s := range w.servers {
		room += w.room(s)
	}
	ahead := time.Duration(0)
	for _, n := range soon {
		if room <= 0 {
			break
		}
		room, ahead = room-n, ahead+w.tick
	}
	for i := 0; i < len(w.kept) && ahead > 0; i++ {
		l, wait := w.kept[i].Lease, w.kept[i].due-now
		if wait <= 0 || wait >= ahead || l.Renew == nil || l.sent > 0 { // the answer to one in flight may still come
			continue
		}
		if s := w.servers[w.idOf(l)]; s != nil && w.room(s) > 0 {
			w.enqueue(s, l)
		}
	}
}

// watchEnd sets an alarm for the deadline of a lease, if that is near. Then nothing that
// hangs can hold up its end. It reports whether there is an alarm now.
func (w *Watchdog) watchEnd(l *Lease, now time.Time) bool {
	left := l.Left(now)
	if l.alarm == nil && l.place > 0 && left <= w.period {
		l.alarm = time.AfterFunc(left, func() { w.cfg.Tasks.Go(func() { w.expire(l) }) })
	}
	return l.alarm != nil
}

// expire ends a lease whose alarm has rung, unless it was extended since it was set.
func (w *Watchdog) expire(l *Lease) {
	w.mu.Lock()
	l.alarm = nil
	if l.place == 0 {
		w.mu.Unlock()
		return // stopped
	}
	ended := l.Passed(time.Now())
	w.dropLocked(l)
	if !ended {
		w.keepLocked(l)
	}
	why := whyEnded(l)
	w.mu.Unlock()
	if ended && !l.Expire(time.Now(), why) {
		w.Keep(l) // extended in this moment
	}
}
