package watchdog

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
)

func (w *Watchdog) run() {
	for {
		batches, sleep := w.look(time.Now())
		for _, b := range batches {
			w.cfg.Tasks.Go(func() { w.renew(b) })
		}
		select {
		case <-w.cfg.Tasks.Context().Done():
			return
		case <-w.wake:
		case <-time.After(sleep):
		}
	}
}

// look goes over all leases. It returns the batches to send now, and the time until the next look.
func (w *Watchdog) look(now time.Time) (batches []*batch, sleep time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// The wall clock runs ahead of the monotonic one when a machine is suspended.
	jumped := !w.lastLook.IsZero() && now.Round(0).Sub(w.lastLook)-now.Sub(w.lastLook) >= wallJump
	w.lastLook, w.asleepUntil = now, time.Time{}
	at := now.Sub(w.began)
	for _, k := range w.kept {
		if jumped {
			k.stopAlarm() // it would ring too late
			w.watchEnd(k.Lease, now)
		}
		if k.due <= at || jumped && k.due != never {
			w.attend(k.Lease, now)
		}
	}
	w.fillUp(at)

	sleep = longestSleep
	for name, s := range w.servers {
		for b := w.start(s, now); b != nil; b = w.start(s, now) {
			batches = append(batches, b)
		}
		for _, l := range s.waiting { // no place in flight is free
			w.watchEnd(l, now)
			sleep = min(sleep, w.tick)
		}
		if len(s.waiting)+len(s.flying) == 0 {
			delete(w.servers, name)
		}
	}
	for _, k := range w.kept {
		sleep = min(sleep, k.due-at)
	}
	sleep = max(sleep, w.tick/4)
	if len(w.kept)+len(w.servers) == 0 && !w.used {
		sleep = lease.Max // nothing to watch for a while: Keep wakes
	}
	w.used, w.asleepUntil = false, now.Add(sleep)
	return batches, sleep
}

// attend sees to a lease that is due.
func (w *Watchdog) attend(l *Lease, now time.Time) {
	w.kept[l.place-1].due = never
	switch left := w.watchEnd(l, now); {
	case l.Renew == nil && l.alarm == nil:
		w.plan(l, now.Add(left-w.period))
	case l.Renew == nil, left <= 0: // its alarm does the rest
	case l.sent >= maxUnanswered:
		w.plan(l, now.Add(w.tick))
	default:
		name := w.idOf(l)
		if w.servers[name] == nil {
			w.servers[name] = &server{flying: make(map[*batch]bool)}
		}
		w.servers[name].waiting = append(w.servers[name].waiting, l)
	}
}

// fillUp adds leases that are due within half a period to batches that have room, the nearest
// first. So leases that were taken at different moments fall into step, and batches are full.
func (w *Watchdog) fillUp(now time.Duration) {
	room := 0
	for _, s := range w.servers {
		room += w.room(s)
	}
	// Each pass looks one tick further ahead, until there were enough leases for all the room.
	for from := now; room > 0 && from < now+ticksPerPeriod/2*w.tick; from += w.tick {
		for i, k := range w.kept {
			if k.due < from || k.due >= from+w.tick {
				continue
			}
			room--
			if k.Renew == nil || k.sent > 0 { // the answer to one in flight may still come
				continue
			}
			if s := w.servers[w.idOf(k.Lease)]; s != nil && w.room(s) > 0 {
				s.waiting, w.kept[i].due = append(s.waiting, k.Lease), never
			}
		}
	}
}

// watchEnd sets an alarm for the deadline of a lease, if that is near. Then nothing that
// hangs can hold up its end. It returns the time until the deadline.
func (w *Watchdog) watchEnd(l *Lease, now time.Time) time.Duration {
	left := l.Left(now)
	if l.alarm == nil && l.place > 0 && left <= w.period {
		l.alarm = time.AfterFunc(left, func() { w.cfg.Tasks.Go(func() { w.expire(l) }) })
		w.wakeBefore(now.Add(longestSleep)) // the wall clock may run ahead of the alarm
	}
	return left
}

func (l *Lease) stopAlarm() {
	if l.alarm != nil {
		l.alarm.Stop()
		l.alarm = nil
	}
}

// expire ends a lease whose alarm has rung, unless it was stopped or extended since.
func (w *Watchdog) expire(l *Lease) {
	w.mu.Lock()
	watched, ended := l.place > 0, l.Passed(time.Now())
	w.dropLocked(l)
	if watched && !ended {
		w.keepLocked(l)
	}
	why := l.RanOut()
	if l.lastErr != nil {
		why = fmt.Errorf("%w; the last renewal failed: %w", why, l.lastErr)
	}
	w.mu.Unlock()
	if watched && ended && !l.Expire(time.Now(), why) {
		w.Keep(l) // extended in this moment
	}
}
