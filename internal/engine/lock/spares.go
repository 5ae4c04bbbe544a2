package lock

import (
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/reuse"
)

// spares are the parts of a client's entries that are reused. They are half of the memory that a free lock needs.
type spares struct {
	// Only a turn's server points into an activity while the entry's mutex is free.
	activities reuse.Pool[activity, *activity]
	// A line ends with its activity. The waiters that still point to it have ended, and notifications name it by its ID.
	lines reuse.Pool[line, *line]
	// A waiter is reused only if it is the only one of its activity, and ends with it, after its call. A deadlock check may keep
	// a waiter that was reported, and a transfer one that it fails, so those aren't reused.
	waiters reuse.Pool[waiter, *waiter]
	// A command ends with the handling of its reply. The transport gets copies of its arguments.
	commands reuse.Pool[command, *command]
	// A timer is reused only if it was stopped before it fired.
	timers reuse.Pool[entryTimer, *entryTimer]
}

func (a *activity) Poison() {
	*a = activity{wake: a.wake, runSender: a.runSender, waiters: waiterSet{len: -1}}
}

func (l *line) Poison()       { *l = line{id: lineCount, blocking: math.MinInt, lastReplied: math.MaxUint64} }
func (w *waiter) Poison()     { *w = waiter{state: math.MaxUint8, mode: math.MaxUint8} }
func (c *command) Poison()    { *c = command{kind: cmdCount} }
func (t *entryTimer) Poison() { *t = entryTimer{timer: t.timer} }

// ensureActiveLocked creates the entry's activity if it has none.
func (e *entry) ensureActiveLocked() {
	if e.active != nil {
		return
	}
	a := e.table.spares.activities.Get()
	a.entry = e
	a.waiters.len = 0
	if a.wake == nil {
		a.wake = make(chan struct{}, 1)
		a.runSender = func() { a.entry.runSender(a.firstCommand) }
	}
	e.active = a
}

// dropActivityLocked gives up the entry's activity, if it has one. There must be no sender and no waiter.
func (e *entry) dropActivityLocked() {
	if e.active == nil {
		return
	}
	e.active.turn.Cancel() // a sender that Close has ended may have left it
	for l := range e.active.waiters.allLines() {
		e.table.spares.lines.Put(l)
	}
	if w := e.active.onlyWaiter; w != nil && w.reportID == 0 && e.transfer == nil {
		e.table.spares.waiters.Put(w)
	}
	e.table.spares.activities.Put(e.active)
	e.active = nil
}

// ensureLineLocked returns a line, and creates it if necessary.
func (e *entry) ensureLineLocked(id lineID) *line {
	lines := &e.active.waiters.lines
	if lines[id] == nil {
		lines[id] = e.table.spares.lines.Get()
		*lines[id] = line{id: id}
		lines[id].contender = e.svc.Scheduler.NewContender()
	}
	return lines[id]
}

// newWaiterLocked returns a waiter that its caller must overwrite. Call it before the waiter's line is created.
func (e *entry) newWaiterLocked() *waiter {
	w := e.table.spares.waiters.Get()
	e.active.onlyWaiter = nil
	if e.active.waiters.lines == [lineCount]*line{} {
		e.active.onlyWaiter = w
	}
	return w
}

// newCommand returns a copy of c, which lasts until its reply has been handled.
func (e *entry) newCommand(c command) *command {
	spare := e.table.spares.commands.Get()
	*spare = c
	return spare
}

// newTimer returns a timer that runs onTimer after d.
func (e *entry) newTimer(d time.Duration) *entryTimer {
	t := e.table.spares.timers.Get()
	t.entry = e
	if t.timer == nil {
		t.timer = time.AfterFunc(d, func() { t.entry.svc.Tasks.Do(t.entry.onTimer) })
	} else {
		t.timer.Reset(d)
	}
	return t
}
