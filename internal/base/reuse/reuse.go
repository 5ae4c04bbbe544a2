// Package reuse keeps the memory that every command needs for a moment, so that it isn't garbage.
//
// A value may be reused only if no caller, hook, observer, timer or late reply can reach it any more. A pool belongs to one client,
// because a channel or a timer can't leave the synctest bubble in which it was made.
package reuse

import (
	"sync"
	"sync/atomic"
)

// Poisoner is a pointer to a value that can be reused.
type Poisoner[T any] interface {
	*T
	// Poison drops the value's references, and gives it an impossible state, so that a later use fails a test. It may keep what the next user needs.
	Poison()
}

// Pool has unused values. The zero value is empty. It is safe for concurrent use.
type Pool[T any, P Poisoner[T]] struct{ unused sync.Pool }

// Get returns a value that is zero or poisoned. The caller must overwrite the poison.
func (p *Pool[T, P]) Get() *T {
	if v, ok := p.unused.Get().(*T); ok {
		return v
	}
	return new(T)
}

// Put poisons v, and keeps it for Get.
func (p *Pool[T, P]) Put(v P) {
	v.Poison()
	if !quarantine.isOn.Load() || quarantine.puts.Add(1)%3 == 0 {
		p.unused.Put(v)
	}
}

var quarantine struct {
	isOn atomic.Bool
	puts atomic.Uint32
}

// Quarantine makes all pools reuse only every third value, so that a late use finds the poison of the others. Tests call it.
func Quarantine() { quarantine.isOn.Store(true) }
