package lock

import (
	"log/slog"
	"runtime"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
)

// leakCheck logs a hold that is garbage collected without Unlock. Such a hold is renewed until the client is
// closed. The check costs too much for short holds, so it starts at the first renewal.
type leakCheck struct {
	unwatched *Hold // keeps the caller's Hold reachable until the check starts
	cleanup   runtime.Cleanup
}

func (e *entry) stopLeakCheckLocked(g *grant) {
	if g.leak.unwatched != nil {
		g.leak.unwatched = nil
		e.unwatched--
	}
	g.leak.cleanup.Stop()
}

// ArmLeakCheck starts the leak check of all grants. Each renewal calls it.
func (l *heldLease) ArmLeakCheck() {
	e := l.entry
	if !e.mu.TryLock() { // a renewal never waits for this; the next one tries again
		return
	}
	defer e.mu.Unlock()
	e.armLeakChecksLocked()
}

// armLeakChecksLocked starts the leak checks that haven't started. They belong to the newest grants.
func (e *entry) armLeakChecksLocked() {
	for g := range e.grants.backward() {
		if e.unwatched == 0 {
			return
		}
		e.armLeakCheckLocked(g)
	}
}

// armLeakCheckLocked starts the leak check of g, unless it needs none or has one.
func (e *entry) armLeakCheckLocked(g *grant) {
	if g.leak.unwatched == nil {
		return
	}
	// The cleanup must not capture g: that can lead through a context to the Hold, and keep it reachable.
	leak := leakedHold{notify: e.svc.Notify, name: e.name, holderID: g.holderID, site: g.callSite, outer: g.outer()}
	g.leak.cleanup = runtime.AddCleanup(g.leak.unwatched, leakedHold.log, leak)
	g.leak.unwatched = nil
	e.unwatched--
}

// leakedHold describes a hold that has been garbage collected.
type leakedHold struct {
	notify         *notify.Notifier
	name, holderID string
	site           hold.CallSite
	outer          *grant // may be nil
}

// outer returns the hold of any lock with whose context g was acquired, or nil.
func (g *grant) outer() (outer *grant) {
	if len(g.scope.Holds) > 0 {
		outer, _ = g.scope.Holds[0].(*grant)
	}
	return outer
}

// log logs the leak. It is only a suspicion while an outer hold lasts, because Lock.Unlock accepts that hold's context.
func (l leakedHold) log() {
	outer := l.outer
	for outer != nil && outer.callSite == l.site { // an earlier member of the same multi lock
		outer = outer.outer()
	}
	if outer != nil && !outer.ended.Load() {
		l.notify.LogAboutHold(slog.LevelWarn, l.site, "holdfast: a hold was dropped without Unlock, so it may leak: ignore this if the lock's Unlock gets the context that acquired it",
			"name", l.name, "owner", l.holderID)
		return
	}
	l.notify.LogAboutHold(slog.LevelError, l.site, "holdfast: a hold was dropped without Unlock: it stays held until the client is closed",
		"name", l.name, "owner", l.holderID)
}
