package lock

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// table has an entry for every lock that this client holds or waits for.
type table struct {
	svc *core.Services
	seq atomic.Uint64 // last sequence number used in a holder ID or an update

	mu      sync.Mutex // taken before entry.mu
	entries map[entryKey]*entry

	spares    spares
	losses    losses
	unlocked  boundedMap[ownerKey, bool]      // the explicit owners that have recently unlocked a hold; only for the text of an error
	impatient boundedMap[entryKey, time.Time] // see Lock.PausePatience
}

// entryKey identifies a lock: its key in Redis and its Kind.Layout.
type entryKey struct{ key, layout string }

// ownerKey identifies an explicit owner of a lock.
type ownerKey struct {
	entry entryKey
	owner string
}

// tableFor returns the table of a client.
func tableFor(svc *core.Services) *table {
	return core.StateOf(svc, func() *table { return &table{svc: svc, entries: make(map[entryKey]*entry)} })
}

// ref returns the entry of a lock, creating it if necessary. The caller must call unref.
func (t *table) ref(id entryKey, name string) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	if e == nil {
		e = &entry{table: t, svc: t.svc, id: id, name: name}
		t.entries[id] = e
		t.svc.Drain.BeginRequest() // Shutdown waits until the entry is gone
		t.svc.Reports.Wake()
	}
	e.refs.Add(1)
	return e
}

// unref drops a reference. It removes the entry if nobody holds, wants or uses the lock.
func (e *entry) unref() {
	t := e.table
	t.mu.Lock()
	defer t.mu.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.refs.Add(-1) > 0 || e.sending {
		return
	}
	if len(e.pending) == 0 && e.waiterCountLocked() == 0 { // otherwise the client was closed meanwhile
		e.dropActivityLocked()
	}
	if !e.isHeldLocked() && t.entries[e.id] == e {
		e.stopTimerLocked()
		delete(t.entries, e.id)
		t.svc.Drain.EndRequest()
	}
}

func (e *entry) unlockAndUnref() {
	defer e.unref()
	e.unlock()
}

// snapshot returns the current entries.
func (t *table) snapshot() []*entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.entries))
}

// noOwner stands for the owner ID in the holder ID of a call without an explicit owner.
const noOwner = "go"

// HasOwner reports whether holderID is that of a live hold that a holdfast client acquired for an explicit owner.
func HasOwner(holderID string) bool {
	withoutNumber := strings.TrimRight(holderID, "0123456789")
	return strings.Contains(holderID, "/") && !strings.HasPrefix(holderID, "done.") && !strings.HasSuffix(withoutNumber, ":"+noOwner+":")
}

// newHolderID returns a holder ID that was never used before, not even by the same explicit owner or by an
// attempt that got no reply.
func (t *table) newHolderID(o *owner.Owner) string {
	id := noOwner
	if o != nil {
		id = o.ID()
	}
	var digits [20]byte
	return t.svc.ClientID + ":" + id + ":" + string(strconv.AppendUint(digits[:0], t.seq.Add(1), 10))
}

// seqOf returns the sequence number of a holder ID, or 0 if it has none.
func seqOf(holderID string) uint64 {
	seq, _ := strconv.ParseUint(holderID[strings.LastIndex(holderID, ":")+1:], 10, 64)
	return seq
}

// boundedMap is a map that is emptied when it is full. It is safe for concurrent use.
type boundedMap[K comparable, V any] struct {
	mu     sync.Mutex
	values map[K]V
}

const boundedMapSize = 4096

func (m *boundedMap[K, V]) get(key K) V {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.values[key]
}

func (m *boundedMap[K, V]) set(key K, value V) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil || len(m.values) >= boundedMapSize {
		m.values = make(map[K]V)
	}
	m.values[key] = value
}
