// Package renewal keeps the holds and permits of a client alive in Redis, and finds those that are gone. It renews the leases that
// package watchdog schedules (renew.go), checks fixed leases (check.go), and checks all holds after a restart (restart.go).
package renewal

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Config configures a Renewer.
type Config struct {
	Runner *script.Runner
	Tasks  *task.Group
	// Lease, Batch, Log and Observe are those of watchdog.Config. Checks aren't logged or observed.
	Lease   time.Duration
	Batch   int
	Log     *slog.Logger
	Observe func(*watchdog.Lease, watchdog.Result)
	// Sources returns what has the holds of the client.
	Sources func() []HoldSource
}

// Renewer renews and checks the leases of one client. It is safe for concurrent use.
type Renewer struct {
	// Watchdog tracks the leases of holds and permits. Add one with Keep of the Renewer.
	Watchdog *watchdog.Watchdog
	// Checks tracks the stand-ins of fixed leases; see Check.
	Checks *watchdog.Watchdog

	cfg              Config
	restarts         restartWatch
	lastOverdueCheck atomic.Pointer[time.Time] // see StartCheck
}

// New returns a renewer. It has goroutines only while it sends commands.
func New(cfg Config) *Renewer {
	s := &Renewer{cfg: cfg}
	s.Checks = watchdog.New(watchdog.Config{Lease: cfg.Lease, Batch: cfg.Batch, Renew: s.runChecks, Server: s.serverOf, Tasks: cfg.Tasks})
	s.Watchdog = watchdog.New(watchdog.Config{
		Lease: cfg.Lease, Batch: cfg.Batch, Renew: s.renewLeases, Server: s.serverOf, Tasks: cfg.Tasks, Log: cfg.Log, Observe: cfg.Observe,
	})
	return s
}

// serverOf is watchdog.Config.Server.
func (s *Renewer) serverOf(key string) any {
	if addr := s.cfg.Runner.Server(key).NodeAddr(); addr != "" {
		return addr
	}
	return nil
}
