package simulation

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// leases is the state of the lease check: the deadline of every live hold and permit must be before
// its expiry in Redis. The check finds a shortened lease at once. The history would show it only if
// the renewals then failed and another client entered in the gap.
//
// It is accessed only while no command runs: see [server.Server.Exclusively].
type leases struct {
	tracked    []trackedLease
	detaching  map[int64]bool // the acquisitions on which Detach was called
	violations []history.Violation
}

// trackedLease is the lease of a hold or permit on one name.
type trackedLease struct {
	call     int64 // the ID of the acquisition
	process  int
	name     string
	deadline func() time.Time     // until when the client relies on it; zero once it has ended
	ttl      func() time.Duration // how long Redis still keeps it; 0 if it is gone
}

// trackHold checks a hold from now until it ends or is untracked.
func (a *actor) trackHold(v visit, id int64, h *rlock.Hold) {
	client := a.ID()
	for _, name := range v.op.AllNames() {
		ttl := func() time.Duration { return a.holdTTL(name, client, v.reads, a.leases.detaching[id]) }
		a.track(trackedLease{id, a.process, name, h.ExpiresAt, ttl})
	}
}

// markDetaching makes the lease check count a detached holder for an acquisition. Call it before Detach.
func (w *world) markDetaching(id int64) {
	w.server.Exclusively(func() {
		if w.leases.detaching == nil {
			w.leases.detaching = make(map[int64]bool)
		}
		w.leases.detaching[id] = true
	})
}

// trackPermit checks a permit from now until it ends or is untracked.
func (a *actor) trackPermit(id int64, p *rsemaphore.Permit) {
	a.track(trackedLease{id, a.process, p.Name(), p.ExpiresAt, func() time.Duration { return a.permitTTL(p.Name(), p.ID()) }})
}

func (w *world) track(l trackedLease) {
	w.server.Exclusively(func() {
		w.leases.tracked = append(w.leases.tracked, l)
		w.checkLeases(func() string { return "after an acquisition" })
	})
}

// untrack checks an acquisition for the last time. Call it before the release.
func (w *world) untrack(id int64) {
	w.server.Exclusively(func() {
		w.checkLeases(func() string { return "before a release" }) // a reply may have moved the deadline since the last command
		w.leases.tracked = slices.DeleteFunc(w.leases.tracked, func(l trackedLease) bool { return l.call == id })
	})
}

// holdsLease reports whether a client has a live hold or permit.
func (w *world) holdsLease(c *client) (holds bool) {
	w.server.Exclusively(func() {
		holds = slices.ContainsFunc(w.leases.tracked, func(l trackedLease) bool { return l.process == c.process })
	})
	return holds
}

// checkLeasesAfter runs after every command.
func (w *world) checkLeasesAfter(command []string) {
	w.checkLeases(func() string { return "after " + server.Describe(command) })
}

// checkLeases records a violation, once, for each lease that ends in Redis before its deadline.
func (w *world) checkLeases(when func() string) {
	w.leases.tracked = slices.DeleteFunc(w.leases.tracked, func(l trackedLease) bool {
		deadline := l.deadline()
		left := time.Until(deadline)
		if left <= 0 {
			return deadline.IsZero()
		}
		ttl := l.ttl()
		if left < ttl || w.mayPredateLoss(deadline) {
			return false
		}
		w.leases.violations = append(w.leases.violations, history.Violation{
			Kind: "lease", Name: l.name, At: w.record.now(),
			Text: fmt.Sprintf("client %d relies on #%d for another %v, but it expires in Redis in %v, %s",
				l.process, l.call, left, ttl, w.record.short.Replace(when())),
		})
		return true
	})
}

// mayPredateLoss reports whether a deadline may come from a command that ran before the server lost
// data. No client can prevent such a deadline from being wrong, and later holds can inherit it.
func (w *world) mayPredateLoss(deadline time.Time) bool {
	lost, ok := w.record.lastLoss()
	w.mu.Lock()
	defer w.mu.Unlock()
	// The longest lease is that of an Extend. Setting the server's clock back adds to it.
	return ok && deadline.Before(lost.Add(w.lease+10*w.pace+w.back))
}

// reliedOn returns the data that must cover every lease: the replica's, if it may be promoted at any time.
func (w *world) reliedOn() *miniredis.RedisDB {
	if w.replica != nil && w.kind.replication != degraded {
		return w.replica.DB()
	}
	return w.server.DB()
}

// holdTTL returns how long Redis keeps a client's hold on a lock, or 0 if it has none.
func (w *world) holdTTL(name, client string, reads, detaching bool) time.Duration {
	db := w.reliedOn()
	fields, err := db.HKeys(name)
	if err != nil { // the key is gone
		return 0
	}
	var own, detached time.Duration
	for _, field := range fields {
		ttl := db.TTL(name)
		switch {
		case w.kind.is != history.RW, strings.HasSuffix(field, ":write"): // a write hold protects the writer's read holds, too
		case reads:
			ttl = min(ttl, db.TTL("{"+name+"}:"+field+":rwlock_timeout:1"))
		default:
			continue
		}
		if strings.HasPrefix(field, client+":") {
			own = max(own, ttl)
		} else if strings.Contains(field, ":detached:") {
			detached = max(detached, ttl)
		}
	}
	// During Detach the hold is alive until the reply arrives, but Redis has the handle's holder. An entry of the
	// client itself can then be the leftover of a delayed duplicate.
	if detaching {
		return max(own, detached)
	}
	return own
}

// permitTTL returns how long Redis keeps a permit, or 0 if it is gone.
func (w *world) permitTTL(name, id string) time.Duration {
	member, err := hex.DecodeString(id)
	if err != nil { // Redis can't have it
		return 0
	}
	expiries, err := w.reliedOn().SortedSet("{" + name + "}:timeout")
	if err != nil { // the key is gone
		return 0
	}
	return max(time.UnixMilli(int64(expiries[string(member)])).Sub(w.server.Now()), 0)
}
