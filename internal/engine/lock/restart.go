package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/renewal"
	"github.com/holdfast-go/holdfast/watchdog"
)

// HeldKeys implements renewal.HoldSource.
func (t *table) HeldKeys() (keys []string) {
	for _, e := range t.snapshot() {
		e.lock()
		if e.grants.len() > 0 {
			keys = append(keys, e.id.key)
		}
		e.unlock()
	}
	return keys
}

// Held implements renewal.HoldSource. All grants of an entry share its holder ID, so one recheck covers them.
func (t *table) Held(matches func(key string) bool) (held []renewal.Held) {
	for _, e := range t.snapshot() {
		if !matches(e.id.key) {
			continue
		}
		e.lock()
		if e.claim.owned && e.grants.len() > 0 {
			held = append(held, e.heldLocked())
		}
		e.unlock()
	}
	return held
}

func (e *entry) heldLocked() renewal.Held {
	c := &claimRecheck{entry: e}
	c.Lease = watchdog.Lease{Name: e.name, Key: e.id.key, Field: e.claim.holderID, Renew: e.claim.kind.Renewal, Holder: c}
	h := renewal.Held{Lease: &c.Lease}
	for g := range e.grants.backward() {
		h.Until = task.Later(h.Until, g.lease.marginEnd())
	}
	return h
}

// claimRecheck is the stand-in of a claim in the recheck after a restart.
type claimRecheck struct {
	watchdog.Lease
	entry *entry
}

// LeaseEnded implements watchdog.Holder: Redis doesn't have the holder ID. That is no loss if the client has given it up since.
func (c *claimRecheck) LeaseEnded(_ *watchdog.Lease, cause error) {
	e := c.entry
	e.lock()
	defer e.unlock()
	now := time.Now()
	e.expireLocked(now)
	if e.claim.owned && e.claim.holderID == c.Field && e.grants.len() > 0 {
		e.onGoneLocked(now, cause)
	}
}
