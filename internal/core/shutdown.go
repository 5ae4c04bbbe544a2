package core

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Registry keeps holds of one kind: those of locks, or permits.
// There is one per client and kind. Loop.Closed is closed before either method
// is called, and no new holds are taken from then on.
type Registry interface {
	// Drain releases all holds, and answers what could not be released.
	Drain(ctx context.Context) error
	// Abandon ends all holds here with ErrClosed; in Redis they are left to expire.
	Abandon()
}

// Registry returns the client's keeper of a kind, made by first at the first call.
func (s *Services) Registry(kind string, first func() Registry) Registry {
	keeper, ok := s.registries.Load(kind)
	if !ok {
		keeper, _ = s.registries.LoadOrStore(kind, first())
	}
	return keeper.(Registry)
}

// DrainConcurrency is how many names are released side by side at the end of a client. Where a server is silent
// each of them takes the command timeout.
const DrainConcurrency = 1000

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
		failed = append(failed, fmt.Errorf("%w: a request has no reply yet, or a leader is still running; what it holds is left to expire", errs.ErrUncertain))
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
