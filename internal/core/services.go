// Package core is what the primitives of one client share: its configuration and dependencies, renewal,
// shutdown, logging and events.
package core

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/wait"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Services are what all locks of one client share.
type Services struct {
	ClientID string
	Runner   *script.Runner
	Tasks    *task.Group
	Waits    *wait.Loop
	Watchdog *watchdog.Watchdog
	// Numbered sends what must count once and can't be read off a name.
	Numbered *numbered.Client
	// Lease is what a hold that is renewed asks for.
	Lease time.Duration
	// FairTimeout is how long the place of a waiter is kept for which no time to
	// wait was given.
	FairTimeout time.Duration
	// CommandTimeout is how long a call goes on without an answer.
	CommandTimeout time.Duration
	// ClockTokens makes fencing tokens at least the server's time in microseconds.
	ClockTokens bool
	// MapName makes the key of a name.
	MapName func(string) string
	Log     *slog.Logger
	// Observe is told events; nil if nobody wants to know. See Tell.
	Observe func(hold.Event)

	registries sync.Map   // kind -> Keeper
	events     task.Queue // events that no call of the user's caused
	logs       logQueue

	mu      sync.Mutex
	pending int           // requests in flight that a shutdown must not cut off
	idle    chan struct{} // closed when there are none any more; nil if nobody waits for that

	handles sync.Map  // those that a call is about to take up, each with a channel that is closed when it is over
	muted   sync.Once // logs once that PUBLISH is refused
}

// Key makes the key of a name, and refuses a name that can have none.
func (s *Services) Key(name string) (string, error) {
	if err := keys.Check(name); err != nil {
		return "", err
	}
	key := s.MapName(name)
	return key, keys.Check(key)
}

// WarnPublishDenied notes that a script's PUBLISH was refused.
func (s *Services) WarnPublishDenied(key string) {
	s.muted.Do(func() {
		s.Log.Warn("holdfast: PUBLISH is denied, so waiters fall back to polling; grant this user the lock's channels", "key", key)
	})
}

// Send sends a request, for as long as the command timeout.
func (s *Services) Send(ctx context.Context, c script.Call) script.Reply {
	return s.Runner.Do(ctx, time.Now().Add(s.CommandTimeout), c)
}

// CanceledError is the error of a call whose caller had to leave before an answer, with the last failure,
// or nil.
func (s *Services) CanceledError(ctx context.Context, what, name string, last error) error {
	return fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(name), s.Runner.CanceledError(ctx, last))
}

// ErrNilContext is the error of a call that was given no context.
func ErrNilContext(what, name string) error {
	return errs.Invalid("%s %s: the context is nil: pass context.Background()", what, errs.Quote(name))
}
