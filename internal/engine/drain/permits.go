package drain

import "sync"

// maxPlainNames bounds the names whose plain permits are counted, because a process may leave every release to others.
const maxPlainNames = 16_384

// plainPermits counts the permits of plain semaphores that the client has acquired and not released.
type plainPermits struct {
	mu        sync.Mutex
	acquiring int
	byKey     map[string]int64
}

// BeginPermits records a call that acquires permits of a plain semaphore. The caller must call EndPermits.
func (s *State) BeginPermits() {
	s.permits.mu.Lock()
	defer s.permits.mu.Unlock()
	s.permits.acquiring++
}

// EndPermits records that such a call has acquired n permits, which may be 0.
func (s *State) EndPermits(key string, n int64) {
	defer s.notify()
	p := &s.permits
	p.mu.Lock()
	defer p.mu.Unlock()
	p.acquiring--
	if n == 0 {
		return
	}
	if p.byKey[key] == 0 && len(p.byKey) >= maxPlainNames {
		for other := range p.byKey { // any one
			delete(p.byKey, other)
			break
		}
	}
	p.byKey[key] += n
}

// ReleasedPermits records a release whose call has ended. Its permits may be those of another process.
func (s *State) ReleasedPermits(key string, n int64) {
	defer s.notify()
	p := &s.permits
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byKey[key] > n {
		p.byKey[key] -= n
	} else {
		delete(p.byKey, key)
	}
}

// UnreleasedPermits returns how many permits of plain semaphores the client hasn't released, and the key of one of them.
func (s *State) UnreleasedPermits() (key string, n int64) {
	s.permits.mu.Lock()
	defer s.permits.mu.Unlock()
	for other, count := range s.permits.byKey {
		key, n = other, n+count
	}
	return key, n
}

func (p *plainPermits) areReleased() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.acquiring == 0 && len(p.byKey) == 0
}
