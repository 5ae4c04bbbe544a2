package pubsub

import (
	"flag"
	"testing"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// server is shared by the tests that neither count its commands nor disrupt it. Each test uses its own channels.
var server *redistest.Server

func TestMain(m *testing.M) {
	// The parallel tests mostly wait for timeouts, which needs no CPU.
	flag.Parse()
	if err := flag.Set("test.parallel", "16"); err != nil {
		panic(err)
	}
	redistest.Main(m, func(s *redistest.Server) { server = s })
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
