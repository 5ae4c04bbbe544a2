package scenarios

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/lock"
)

const (
	roundTrip = 2 * time.Millisecond
	// margin is the safety margin of the default lease.
	margin = 300 * time.Millisecond
	// moment is enough for a few commands.
	moment = 30 * time.Millisecond
)

func TestMain(m *testing.M) {
	bubble.SilenceRedis()
	lock.EnableInvariantChecks()
	os.Exit(m.Run())
}

// scene is one bubble with one server.
type scene struct {
	*bubble.World
	*testing.T
	ctx context.Context

	mu        sync.Mutex
	log       strings.Builder
	deadlocks []holdfast.DeadlockFound
}

func play(t *testing.T, f func(s *scene)) {
	t.Helper()
	playOn(t, 1, f)
}

func playOn(t *testing.T, servers int, f func(s *scene)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour) // a call that hangs fails instead
		defer cancel()
		f(&scene{World: bubble.New(t, servers), T: t, ctx: ctx})
	})
}

// client starts a process whose log and deadlocks the scene records, and returns its client for the first server.
func (s *scene) client(label string, opts ...holdfast.Option) *holdfast.Client {
	return s.clients(label, opts...)[0]
}

func (s *scene) clients(label string, opts ...holdfast.Option) []*holdfast.Client {
	observe := func(e holdfast.Event) {
		if found, ok := e.(holdfast.DeadlockFound); ok {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.deadlocks = append(s.deadlocks, found)
		}
	}
	log := slog.New(slog.NewTextHandler(logWriter{s}, nil))
	return s.Process(roundTrip, append(opts, holdfast.WithLabel(label), holdfast.WithLogger(log), holdfast.WithObserver(observe))...)
}

type logWriter struct{ *scene }

func (w logWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(p)
}

// logged returns the lines of the log that contain text.
func (s *scene) logged(text string) (lines []string) {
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

func (s *scene) found() []holdfast.DeadlockFound {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deadlocks
}

// must returns a hold, or fails the test.
func (s *scene) must(h *holdfast.Hold, err error) *holdfast.Hold {
	s.Helper()
	require.NoError(s, err)
	return h
}

func (s *scene) waits(c *holdfast.Client) holdfast.Waits {
	s.Helper()
	w, err := c.Waits(s.ctx)
	require.NoError(s, err)
	return w
}

// lineBelow returns the line after its call, as reports write it.
func lineBelow() string {
	_, file, line, _ := runtime.Caller(1)
	return fmt.Sprintf("scenarios/%s:%d", file[strings.LastIndex(file, "/")+1:], line+1)
}

// lockKinds return a lock of each kind that has one key.
var lockKinds = map[string]func(c *holdfast.Client, name string) holdfast.Locker{
	"plain":  func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) },
	"spin":   func(c *holdfast.Client, name string) holdfast.Locker { return c.SpinLock(name, nil) },
	"fair":   func(c *holdfast.Client, name string) holdfast.Locker { return c.FairLock(name) },
	"fenced": func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) },
	"write":  func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Write() },
}

// sized returns the size of a scenario, which is smaller with the race detector. Only make verify runs this
// package with the race detector.
func sized[T any](full, withRace T) T {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return withRace
	}
	return full
}
