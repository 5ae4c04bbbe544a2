package drain

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Config configures a State.
type Config struct {
	CommandTimeout time.Duration
	// Registries returns the registries of the client.
	Registries func() []Registry
	// MovedAt returns when Redis last replied while other commands waited for their turn.
	MovedAt func() time.Time
	// OwnsTransport means that only the client itself can close its go-redis client.
	OwnsTransport bool
}

// State is how far a client has shut down, and what it must wait for. It is safe for concurrent use.
type State struct {
	// Stopped, Canceled and Closed are closed when the steps 1, 3 and 4 begin.
	Stopped, Canceled, Closed <-chan struct{}

	cfg                 Config
	stop, cancel, close func()    // each closes its channel once
	cancelOnce          sync.Once // all calls of Run share the beginning of step 3

	requests  atomic.Int64
	overdue   atomic.Int64 // see CountOverdue
	functions functions
	holds     holds
	permits   plainPermits
	failures  failures
	// changed is closed at the next change of those. It is nil unless somebody waits for one.
	changed atomic.Pointer[chan struct{}]
}

// New returns the state of a running client.
func New(cfg Config) *State {
	s := &State{
		cfg:       cfg,
		functions: functions{running: functionSet{}, graces: map[*lease.Function]bool{}, shielded: map[*lease.Function][]*lease.Function{}},
		holds:     holds{byID: map[uint64]Hold{}, byOwner: map[string]map[uint64]bool{}},
		permits:   plainPermits{byKey: map[string]int64{}},
	}
	s.Stopped, s.stop = newSignal()
	s.Canceled, s.cancel = newSignal()
	s.Closed, s.close = newSignal()
	return s
}

func newSignal() (<-chan struct{}, func()) {
	c := make(chan struct{})
	return c, sync.OnceFunc(func() { close(c) })
}

// BeginRequest records a request that Shutdown must wait for. The caller must call EndRequest.
func (s *State) BeginRequest() { s.requests.Add(1) }

// EndRequest records the end of a request that BeginRequest recorded.
func (s *State) EndRequest() {
	s.requests.Add(-1)
	s.notify()
}

// CountOverdue adds n to the holds that have passed their AtMost, and will be released after their safety margin. Step 3 waits for
// them, because the margin of a long lease outlasts step 4.
func (s *State) CountOverdue(n int64) {
	s.overdue.Add(n)
	s.notify()
}

// WaitIdle blocks until no request is in flight, ctx ends or the timeout passes.
func (s *State) WaitIdle(ctx context.Context, timeout time.Duration) {
	s.await(ctx, timeout, func() bool { return s.requests.Load() == 0 })
}

// notify must follow every change that a caller of await can wait for.
func (s *State) notify() {
	if changed := s.changed.Load(); changed != nil && s.changed.CompareAndSwap(changed, nil) {
		close(*changed)
	}
}

// await blocks until isOver returns true, which it calls after each change. It returns false if ctx ends or the timeout passes first.
func (s *State) await(ctx context.Context, timeout time.Duration, isOver func() bool) bool {
	for expired := time.After(timeout); ; {
		changed := s.changed.Load()
		if changed == nil {
			s.changed.CompareAndSwap(nil, new(make(chan struct{})))
			continue
		}
		if isOver() {
			return true
		}
		select {
		case <-*changed:
		case <-ctx.Done():
			return false
		case <-expired:
			return isOver()
		}
	}
}
