package primitives

import (
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// sightings is the log and the deadlocks of the clients that scene.client has started.
type sightings struct {
	mu        sync.Mutex
	log       strings.Builder
	deadlocks []holdfast.DeadlockFound
}

// client starts a process whose log and deadlocks the scene records, and returns its client for the first server.
func (s scene) client(label string, opts ...holdfast.Option) *holdfast.Client {
	return s.clients(label, opts...)[0]
}

func (s scene) clients(label string, opts ...holdfast.Option) []*holdfast.Client {
	observe := func(e holdfast.Event) {
		if found, ok := e.(holdfast.DeadlockFound); ok {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.deadlocks = append(s.deadlocks, found)
		}
	}
	log := slog.New(slog.NewTextHandler(logWriter{s}, nil))
	return s.Process(bubble.RoundTrip, append(opts, holdfast.WithLabel(label), holdfast.WithLogger(log), holdfast.WithObserver(observe))...)
}

type logWriter struct{ scene }

func (w logWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(p)
}

// logged returns the lines of the log that contain text.
func (s scene) logged(text string) (lines []string) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for line := range strings.Lines(s.log.String()) {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

func (s scene) found() []holdfast.DeadlockFound {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deadlocks
}

func (s scene) waits(c *holdfast.Client) holdfast.Waits {
	s.Helper()
	w, err := c.Waits(s.Ctx)
	require.NoError(s, err)
	return w
}

// lineBelow returns the line after its call, as reports write it.
func lineBelow() string {
	_, file, line, _ := runtime.Caller(1)
	return fmt.Sprintf("primitives/%s:%d", file[strings.LastIndex(file, "/")+1:], line+1)
}

// lockKinds return a lock of each kind that has one key.
var lockKinds = map[string]func(c *holdfast.Client, name string) holdfast.Locker{
	"plain":  func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) },
	"spin":   func(c *holdfast.Client, name string) holdfast.Locker { return c.SpinLock(name, nil) },
	"fair":   func(c *holdfast.Client, name string) holdfast.Locker { return c.FairLock(name) },
	"fenced": func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) },
	"write":  func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Write() },
}
