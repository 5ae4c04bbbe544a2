package load

import (
	"os"
	"runtime/debug"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

//go:noinline
func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the worlds are small and short-lived
	bubble.SilenceLogs()
	os.Exit(m.Run())
}

// world is the servers and processes of one bubble.
type world struct{ *bubble.World }

// process has one client for each server.
type process []*holdfast.Client

func newWorld(t *testing.T, servers int) *world { return &world{bubble.New(t, servers)} }

func (w *world) process(roundTrip time.Duration) process { return w.Process(roundTrip) }

// stall silences the links of the processes until resume is called.
func (w *world) stall(processes []process) (resume func() error) {
	for _, p := range processes {
		w.Link(p[0]).Silence()
	}
	return func() error {
		for _, p := range processes {
			w.Link(p[0]).Speak(0)
		}
		return nil
	}
}
