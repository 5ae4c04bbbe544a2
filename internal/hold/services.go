package hold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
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
	Observe func(Event)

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
		s.Log.Warn("holdfast: PUBLISH is refused: waiters learn of a release by polling only; grant this user the lock's channels", "key", key)
	})
}

// Send sends a request, for as long as the command timeout.
func (s *Services) Send(ctx context.Context, c script.Call) script.Reply {
	return s.Runner.Do(ctx, time.Now().Add(s.CommandTimeout), c)
}

// InvalidKey is the error of a name whose key holds something else than it
// should: what, or if that is empty a value of the type that Redis says.
func (s *Services) InvalidKey(ctx context.Context, name, key, what string) error {
	if what == "" {
		what = "a " + cmp.Or(s.TypeOf(ctx, key), "value of another type")
	}
	return errs.Invalid("name %s: the key %s holds %s; it was left untouched. Use one kind per name: holdfast inspect %[2]s shows what it is and who is in",
		errs.Quote(name), errs.Quote(key), what)
}

// TypeOf returns the type of a key, for the text of an error; "" if Redis doesn't tell.
func (s *Services) TypeOf(ctx context.Context, key string) string {
	t, _ := Query(ctx, s, func(ctx context.Context) (string, error) { return s.Runner.Redis().Type(ctx, key).Result() })
	return t
}

// Query runs a reading command, and leaves it at the end of ctx or of the command timeout.
func Query[T any](ctx context.Context, s *Services, run func(context.Context) (T, error)) (none T, _ error) {
	if s.Tasks.Context().Err() != nil {
		return none, errs.ErrClosed
	}
	bound, cancel := context.WithTimeoutCause(ctx, s.CommandTimeout, script.ErrCommandTimeout)
	defer cancel()
	var val T // not to be read after leaving
	err, stayed := task.RunDetachable(s.Tasks, bound.Done(), func() (err error) {
		val, err = run(bound)
		return err
	}, nil)
	switch {
	case stayed && err == nil:
		return val, nil
	case !stayed || bound.Err() != nil:
		return none, s.Runner.CanceledError(bound, nil)
	}
	return none, script.WrapError(err)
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

// Registry keeps holds of one kind: those of locks, or permits.
// There is one per client and kind. Loop.Closed is closed before either method
// is called, and no new holds are taken from then on.
type Registry interface {
	// Drain releases all holds, and answers what could not be released.
	Drain(ctx context.Context) error
	// Abandon ends all holds here with ErrClosed; in Redis they are left to expire.
	Abandon()
}

// DrainConcurrency is how many names are released side by side at the end of a client. Where a server is silent
// each of them takes the command timeout.
const DrainConcurrency = 1000

// Registry returns the client's keeper of a kind, made by first at the first call.
func (s *Services) Registry(kind string, first func() Registry) Registry {
	keeper, ok := s.registries.Load(kind)
	if !ok {
		keeper, _ = s.registries.LoadOrStore(kind, first())
	}
	return keeper.(Registry)
}

// BeginRequest notes a request that Shutdown should wait for, until End.
func (s *Services) BeginRequest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending++
}

// EndRequest is the counterpart of Begin.
func (s *Services) EndRequest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending--; s.pending == 0 && s.idle != nil {
		close(s.idle)
		s.idle = nil
	}
}

// Drain takes no new holds, and returns when all present ones are released and what was
// being acquired is undone, or when ctx ends.
func (s *Services) Drain(ctx context.Context) error {
	var keepers []Registry
	for _, keeper := range s.registries.Range {
		keepers = append(keepers, keeper.(Registry))
	}
	failed := task.Each(len(keepers), len(keepers), func(i int) error { return keepers[i].Drain(ctx) })
	if !s.WaitIdle(ctx, s.CommandTimeout) {
		failed = append(failed, fmt.Errorf("%w: a request has no answer yet, or a leader still works: what it holds is left to its lease", errs.ErrUncertain))
	}
	return errors.Join(failed...)
}

// WaitIdle waits until no request is in flight, and reports whether that is so.
func (s *Services) WaitIdle(ctx context.Context, within time.Duration) bool {
	s.mu.Lock()
	if s.pending == 0 {
		s.mu.Unlock()
		return true
	}
	if s.idle == nil {
		s.idle = make(chan struct{})
	}
	idle := s.idle
	s.mu.Unlock()
	select {
	case <-idle:
		return true
	case <-ctx.Done():
	case <-time.After(within):
	}
	return false
}

// Abandon ends all holds here; in Redis they are left to expire.
func (s *Services) Abandon() {
	for _, keeper := range s.registries.Range {
		keeper.(Registry).Abandon()
	}
}

// Renew asks for a fresh lease for each of ls, which share their way of
// renewing: in one script call on a single server, in one per slot, pipelined,
// on a cluster. A call that is refused as a whole is asked name by name, so
// that one bad name (an ACL, a slot that moves) doesn't cost the others theirs.
// A holder that wants to know that it has lasted so long is told.
func (s *Services) Renew(ctx context.Context, ls []*watchdog.Lease) []watchdog.Result {
	bySlot := make(map[int][]int) // places in ls
	for i, l := range ls {
		if holder, ok := l.Holder.(interface{ ArmLeakCheck() }); ok {
			holder.ArmLeakCheck()
		}
		slot := 0
		if s.Runner.Cluster() {
			slot = keys.Slot(l.Key)
		}
		bySlot[slot] = append(bySlot[slot], i)
	}
	results := make([]watchdog.Result, len(ls))
	for groups := slices.Collect(maps.Values(bySlot)); len(groups) > 0; {
		groups = s.renew(ctx, ls, groups, results)
	}
	return results
}

// renew sends one call a group, fills in results, and returns the places, one
// each, that were refused because of the company they were in.
func (s *Services) renew(ctx context.Context, ls []*watchdog.Lease, groups [][]int, results []watchdog.Result) (refused [][]int) {
	calls := make([]script.Call, len(groups))
	for i, g := range groups {
		var ks, fields []string
		for _, n := range g {
			ks, fields = append(ks, ls[n].Key), append(fields, ls[n].Field)
		}
		// A renewal that replicas don't confirm is none: an old master that was cut off would go on "renewing".
		calls[i] = ls[g[0]].Renew.(*lease.Renewal).Call(ks, fields, s.Lease).Replicated(func(any) bool { return true })
	}
	for i, reply := range s.Runner.Batch(ctx, calls) {
		g := groups[i]
		there, _ := reply.Val.([]any)
		if reply.Err == nil && len(there) != len(g) {
			reply.Err = fmt.Errorf("%w: renewal answered %v for %d names", errs.ErrUnavailable, reply.Val, len(g))
		}
		for j, n := range g {
			results[n] = watchdog.Result{Asked: reply.SentAt, Err: reply.Err}
			switch {
			case len(there) == len(g) && there[j] != int64(1): // whether replicas have that is no matter
				results[n].Verdict, results[n].Err = watchdog.Gone, nil
			case reply.Err == nil:
				results[n].Verdict = watchdog.Renewed
			case len(g) > 1 && script.MayBeKeySpecific(reply.Err):
				refused = append(refused, []int{n})
			}
		}
	}
	return refused
}

// EmitRenewal tells what became of a renewal that was answered or not. A lease
// that is gone is told as a loss. The event is queued, and dropped if the observer is far behind.
func (s *Services) EmitRenewal(l *watchdog.Lease, r watchdog.Result) {
	subject := Subject{Name: l.Name, Kind: l.Kind, Owner: l.Field, Permits: 1, Context: context.Background()}
	switch r.Verdict {
	case watchdog.Renewed:
		e := Renewed{Subject: subject, Until: l.Deadline()}
		s.events.TryAdd(func() { s.Emit(e) })
	case watchdog.Unknown:
		e := RenewalFailed{Subject: subject, Err: r.Err, Until: l.Deadline()}
		s.events.TryAdd(func() { s.Emit(e) })
	case watchdog.Gone:
	}
}
