package report

import "sync"

// maxCountedNames bounds the memory of heldPermits. A plain semaphore's permits may never be released by their process.
const maxCountedNames = 16_384

// heldPermits counts the permits that a client has acquired and not released, for the hint in a slow wait's record.
type heldPermits struct {
	mu    sync.Mutex
	byKey map[string]int64
}

// CountPermits records that the client has acquired n permits of a semaphore, or has given up -n. r may be nil.
func (r *Reporter) CountPermits(key string, n int64) {
	if r == nil {
		return
	}
	p := &r.permits
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.byKey[key] + n
	if held <= 0 {
		delete(p.byKey, key)
		return
	}
	if p.byKey == nil {
		p.byKey = make(map[string]int64)
	}
	if p.byKey[key] == 0 && len(p.byKey) >= maxCountedNames {
		for other := range p.byKey { // any one
			delete(p.byKey, other)
			break
		}
	}
	p.byKey[key] = held
}

func (p *heldPermits) has(key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byKey[key] > 0
}
