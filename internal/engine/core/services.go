// Package core is what the primitives of one client share: its configuration, the parts of its engine, and
// the calls that need several of those parts.
package core

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/renewal"
	"github.com/holdfast-go/holdfast/internal/engine/report"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Config is the settings of a client that its primitives depend on.
type Config struct {
	ClientID string
	// Lease is the lease of auto-renewed holds.
	Lease time.Duration
	// RenewalBatch is the most leases in one renewal.
	RenewalBatch int
	// FairTimeout is how long Redis keeps the ticket of a waiter that has no maximum wait.
	FairTimeout time.Duration
	// CommandTimeout is how long a call keeps retrying without a reply.
	CommandTimeout time.Duration
	// Poll is the longest time between two attempts of a waiter.
	Poll time.Duration
	// TokenTTL is how long the key of a fencing token outlives its lock; 0 means forever.
	TokenTTL time.Duration
	// StringLocks makes plain locks treat a string with a TTL as a busy lock.
	StringLocks bool
	// MapName maps a name to its key.
	MapName func(string) string
	// OwnsTransport is that of drain.Config.
	OwnsTransport bool
}

// Services is the configuration and the parts that all primitives of one client share.
type Services struct {
	Config

	Notify  *notify.Notifier
	Runner  *script.Runner
	Tasks   *task.Group
	Renewer *renewal.Renewer
	Waits   *wait.Loop
	Drain   *drain.State
	// Scheduler has what the tickets of this client share.
	Scheduler *sched.Scheduler
	// Numbered sends the operations that must run at most once.
	Numbered *numbered.Client
	// Reports publishes slow waits and long holds. It is nil if that is turned off. The root sets it, because it needs package inspect.
	Reports *report.Reporter
	Permits report.HeldPermits

	states  sync.Map // see StateOf
	handles sync.Map // handle being resumed -> channel that is closed afterwards
}

// New connects the parts of a client's engine. It sends nothing.
func New(cfg Config, notifier *notify.Notifier, runner *script.Runner, subscribe func(channel string) sched.Subscription) *Services {
	s := &Services{Config: cfg, Notify: notifier, Runner: runner, Tasks: runner.Tasks}
	s.Drain = drain.New(drain.Config{
		CommandTimeout: s.CommandTimeout,
		Registries:     func() []drain.Registry { return StatesOf[drain.Registry](s) },
		MovedAt:        func() time.Time { return runner.MovedAt("") },
		OwnsTransport:  s.OwnsTransport,
	})
	s.Numbered = numbered.New(numbered.Config{Runner: runner, Tasks: s.Tasks, Timeout: s.CommandTimeout, Closing: s.Drain.Closed})
	s.Scheduler = &sched.Scheduler{
		ClientID:          s.ClientID,
		Cluster:           runner.IsCluster,
		Poll:              s.Poll,
		Subscribe:         subscribe,
		RoundTrip:         runner.RoundTrip,
		CountsSubscribers: runner.CountsSubscribers,
		Go:                s.Tasks.Go,
		Done:              s.Tasks.Done(),
		OnDenied:          s.warnQueueDenied,
		OnPublishDenied:   s.OnPublishDenied,
	}
	s.Waits = &wait.Loop{
		Log:            notifier.Log,
		Scheduler:      s.Scheduler,
		Poll:           s.Poll,
		CommandTimeout: s.CommandTimeout,
		Drain:          s.Drain,
		ReplyTime:      runner.ReplyTime,
		OnUnset:        notifier.WarnUnset,
	}
	renewing := renewal.Config{
		Runner:  runner,
		Tasks:   s.Tasks,
		Lease:   s.Lease,
		Batch:   s.RenewalBatch,
		Log:     notifier.Log,
		Sources: func() []renewal.HoldSource { return StatesOf[renewal.HoldSource](s) },
	}
	if notifier.Observe != nil {
		renewing.Observe = notifier.EmitRenewal
	}
	s.Renewer = renewal.New(renewing)
	return s
}

// Key returns the Redis key of a name, or ErrInvalid if the name or the mapped key is invalid.
func (s *Services) Key(name string) (string, error) {
	if err := keys.Check(name); err != nil {
		return "", err
	}
	key := s.MapName(name)
	if err := keys.Check(key); err != nil {
		return key, fmt.Errorf("%w; the client's prefix or name mapper has made it from %s", err, errs.Quote(name))
	}
	return key, nil
}

// ReportsKey returns the key of the reports. A name mapper may panic or exit its goroutine on a name that the
// application doesn't use, so that is ErrInvalid too.
func (s *Services) ReportsKey() (key string, err error) {
	const remedy = "let it map that name, or use WithoutReports"
	err = task.Isolate(func() (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = errs.Invalid("the name mapper panicked on %q: %v; %s", report.Name, p, remedy)
			}
		}()
		key, err = s.Key(report.Name)
		return err
	})
	if errors.Is(err, task.ErrGoexit) {
		return "", errs.Invalid("the name mapper called runtime.Goexit on %q; %s", report.Name, remedy)
	}
	return key, err
}

// OnPublishDenied makes the client's waiters poll, and logs once that a script was not allowed to publish.
func (s *Services) OnPublishDenied(key string) {
	s.Scheduler.PublishRefused()
	const message = "holdfast: PUBLISH is denied, so waiters fall back to polling; grant this user the lock's channels, or check that the server supports pub/sub"
	if _, isDue := s.Notify.Repeats.Admit(message, "", repeat.Forever); isDue {
		s.Notify.Log.WarnContext(repeat.Admitted(), message, "key", key)
	}
}

// warnQueueDenied logs that a script could not use the queue of clients.
func (s *Services) warnQueueDenied(key string) {
	s.Notify.Log.WarnContext(repeat.Once(""), "holdfast: the queue of waiting clients is denied, so they race for each release; grant this user the permissions in docs/acl.md",
		"key", sched.QueueKey(key))
}

// Send runs a script, and retries until the command timeout. See script.Runner.Do.
func (s *Services) Send(ctx context.Context, c script.Call) script.Reply {
	return s.Runner.Do(ctx, time.Now().Add(s.CommandTimeout), c)
}

// Postpone is script.Runner.Postpone for the command timeout.
func (s *Services) Postpone(key string, deadline time.Time, lastErr error) time.Time {
	return s.Runner.Postpone(key, deadline, s.CommandTimeout, lastErr)
}

// Outlast is script.Runner.Outlast for the command timeout.
func (s *Services) Outlast(key string, began time.Time) time.Time {
	return s.Runner.Outlast(key, began, s.CommandTimeout)
}

// CanceledError returns the error of a call that was canceled before it got a reply. last is the error of
// the last attempt, or nil.
func (s *Services) CanceledError(ctx context.Context, op, name string, last error) error {
	return fmt.Errorf("holdfast: %s %s: %w", op, errs.Quote(name), s.Runner.CanceledError(ctx, last))
}

// ErrNilContext returns the error of a call with a nil context.
func ErrNilContext(op, name string) error {
	return errs.Invalid("%s %s: the context is nil: pass context.Background()", op, errs.Quote(name))
}

// Carrier lets the packages above holdfast.Client reach its services. Client embeds Carrier under an unexported alias, and so gains
// no public field or method.
type Carrier struct{ svc *Services }

// Carry returns a Carrier of s.
func Carry(s *Services) Carrier { return Carrier{s} }

func (c Carrier) carried() *Services { return c.svc }

// ServicesOf returns the services of a *holdfast.Client.
func ServicesOf(client interface{ carried() *Services }) *Services { return client.carried() }
