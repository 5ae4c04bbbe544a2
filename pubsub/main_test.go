package pubsub

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	redistest.Main(m, nil)
}

// channels is the number of channels subscribed or about to be.
func (h *Hub) channels() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, l := range h.links {
		n += len(l.topics)
	}
	return n
}
