// Package notify tells the application what a client does: through its log, its observer and its instrumentation. It also words
// the warnings about the caller's code. What no call of the user's has caused goes through a queue, so that a handler or an observer
// that blocks can't delay a renewal, a release or the end of a hold.
package notify

import (
	"log/slog"

	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Config is what the user has asked to be told. The zero value logs to slog.Default; see defaultHandler.
type Config struct {
	Log         *slog.Logger
	Observe     func(hold.Event)
	Instruments []Instrumentation
}

// Notifier is the log and the observers of one client. It is safe for concurrent use.
type Notifier struct {
	// Log hands its records to a goroutine that calls the user's handler.
	Log     *slog.Logger
	Setup   Setup
	Repeats repeat.Limit
	// Observe receives events. It is nil if there is no observer and no instrumentation. Call it through Emit.
	Observe     func(hold.Event)
	Instruments []Instrumentation

	tasks          *task.Group
	events         task.Queue // events that no call of the user's caused
	logs           logQueue
	failedReleases failedReleases
}

// New returns the notifier of a client whose goroutines are tasks.
func New(cfg Config, tasks *task.Group) *Notifier {
	n := &Notifier{Log: cfg.Log, Observe: cfg.Observe, Instruments: cfg.Instruments, tasks: tasks}
	if cfg.Log == nil {
		n.Log = slog.New(newDefaultHandler(&n.Repeats, &n.logs))
	} else if h := cfg.Log.Handler(); h != slog.DiscardHandler {
		n.Log = slog.New(queuedHandler{next: h, logQueue: &n.logs})
	}
	n.Setup = Setup{log: n.Log, repeats: &n.Repeats}
	if len(cfg.Instruments) > 0 {
		n.Observe = n.combineObservers(cfg)
	}
	return n
}

// combineObservers returns an observer that calls those of the instrumentations and then the user's own, even if another panics.
func (n *Notifier) combineObservers(cfg Config) func(hold.Event) {
	var all []func(hold.Event)
	for _, in := range cfg.Instruments {
		if in.Observe != nil {
			all = append(all, in.Observe)
		}
	}
	if cfg.Observe != nil {
		all = append(all, cfg.Observe)
	}
	return func(e hold.Event) {
		for _, observe := range all {
			n.guard(e, func() { observe(e) })
		}
	}
}
