package hold

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/clock"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/event"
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
	Loop     *wait.Loop
	Watchdog *watchdog.Watchdog
	// Clocks are what is known of the servers' clocks.
	Clocks *clock.Clocks
	// Numbered sends what must count once and can't be read off a name.
	Numbered *numbered.Client
	// Lease is what a hold that is renewed asks for.
	Lease time.Duration
	// FairTimeout is how long the place of a waiter is kept for which no time to
	// wait was given.
	FairTimeout time.Duration
	// Patience is how long a call goes on without an answer.
	Patience time.Duration
	// MapName makes the key of a name.
	MapName func(string) string
	Log     *slog.Logger
	// Observe is told events; nil if nobody wants to know. See Tell.
	Observe func(event.Event)

	keepers keepers
	handles handles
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

// Muted notes that a script's PUBLISH was refused.
func (s *Services) Muted(key string) {
	s.muted.Do(func() {
		s.Log.Warn("holdfast: PUBLISH is refused: waiters learn of a release by polling only; grant this user the lock's channels", "key", key)
	})
}

// Send sends a request, for as long as the command timeout.
func (s *Services) Send(ctx context.Context, c script.Call) script.Reply {
	return s.Runner.Do(ctx, time.Now().Add(s.Patience), c)
}

// InvalidKey is the error of a name whose key holds something else than it
// should: what, or if that is empty a value of the type that Redis says.
func (s *Services) InvalidKey(ctx context.Context, name, key, what string) error {
	if what == "" {
		what = "a value of another type"
		t, err := Query(ctx, s, func(ctx context.Context) (string, error) { return s.Runner.Redis().Type(ctx, key).Result() })
		if err == nil {
			what = "a " + t
		}
	}
	return errs.Invalid("name %s: the key %s holds %s; it was left untouched. Use one kind per name: holdfast inspect %[2]s shows what it is and who is in",
		errs.Quote(name), errs.Quote(key), what)
}

// Query runs a reading command, and leaves it at the end of ctx or of the command timeout.
func Query[T any](ctx context.Context, s *Services, run func(context.Context) (T, error)) (T, error) {
	type result struct {
		val T
		err error
	}
	var zero T
	if s.Tasks.Context().Err() != nil {
		return zero, errs.ErrClosed
	}
	bound, cancel := context.WithTimeoutCause(ctx, s.Patience, script.ErrPatience)
	defer cancel()
	res, ok := task.Leave(s.Tasks, bound.Done(), func() result {
		val, err := run(bound)
		return result{val, err}
	}, nil)
	switch {
	case ok && res.err == nil:
		return res.val, nil
	case !ok || bound.Err() != nil:
		return zero, s.Runner.GaveUp(bound, nil)
	}
	return zero, script.Explain(res.err)
}

// Gone is the error of a call whose caller had to leave before an answer, with the last failure,
// or nil.
func (s *Services) Gone(ctx context.Context, what, name string, last error) error {
	return fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(name), s.Runner.GaveUp(ctx, last))
}

// ErrNilContext is the error of a call that was given no context.
func ErrNilContext(what, name string) error {
	return errs.Invalid("%s %s: the context is nil: pass context.Background()", what, errs.Quote(name))
}
