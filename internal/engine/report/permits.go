package report

import (
	"sync"
	"time"
)

// maxCountedNames bounds the memory of HeldPermits. A plain semaphore's permits may never be released by their process.
const maxCountedNames = 16_384

// maxEmptiedNames does the same for the names whose last permit was released.
const maxEmptiedNames = 1024

// HeldPermits counts the permits that a client has acquired and not released, to explain a wait. The zero value is ready to use.
type HeldPermits struct {
	mu        sync.Mutex
	byKey     map[string]permitCount
	emptiedAt map[string]time.Time // of some names without permits
}

type permitCount struct {
	held       int64
	heldSince  time.Time // when held rose above 0
	releasedAt time.Time // zero if no release is known
}

// Has reports whether the client holds a permit of the semaphore with the given key.
func (p *HeldPermits) Has(key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, isHeld := p.byKey[key]
	return isHeld
}

// Count records that the client has acquired n permits of a semaphore, or has given up -n.
func (p *HeldPermits) Count(key string, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	count, isKnown := p.byKey[key]
	count.held += n
	if count.held <= 0 {
		delete(p.byKey, key)
		if p.emptiedAt == nil || len(p.emptiedAt) >= maxEmptiedNames {
			p.emptiedAt = make(map[string]time.Time)
		}
		p.emptiedAt[key] = time.Now()
		return
	}
	if p.byKey == nil {
		p.byKey = make(map[string]permitCount)
	}
	if !isKnown && len(p.byKey) >= maxCountedNames {
		for other := range p.byKey { // any one
			delete(p.byKey, other)
			break
		}
	}
	if !isKnown {
		count.heldSince = time.Now()
		count.releasedAt = p.emptiedAt[key]
	} else if n < 0 {
		count.releasedAt = time.Now()
	}
	p.byKey[key] = count
}

// mayBlock reports whether the client's own permits may be what blocks a wait: it holds some, and has released none for Stuck.
// A name without permits can be forgotten, so permits that are younger than the wait may have followed a release.
func (p *HeldPermits) mayBlock(w *waitGroup) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	count, isHeld := p.byKey[w.Key]
	mayFollowRelease := count.heldSince.After(w.Since) && time.Since(count.heldSince) < Stuck
	return isHeld && !mayFollowRelease && time.Since(count.releasedAt) >= Stuck
}
