package wait

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// sharers is the callers of one name. By default their subscriptions are never confirmed.
type sharers struct {
	*fixture
	calls    sync.WaitGroup
	attempts atomic.Int32
	isOpen   atomic.Bool
}

func playSharers(t *testing.T, isRefused bool, f func(*testing.T, *sharers)) {
	synctest.Test(t, func(t *testing.T) {
		s := &sharers{fixture: newFixture(nil)}
		s.unconfirmed = true
		s.Scheduler.SetRefused("channel", isRefused)
		defer func() {
			close(s.closed)
			s.calls.Wait()
			assert.Empty(t, s.polls.byChannel)
		}()
		f(t, s)
	})
}

// await starts a caller, and returns once it sleeps. Its later attempts fail with failure, unless that is nil.
func (s *sharers) await(ctx context.Context, failure error) <-chan error {
	done := make(chan error, 1)
	var next error
	try := func(context.Context, time.Time) (Outcome, error) {
		s.attempts.Add(1)
		err := next
		next = failure
		return Outcome{Granted: s.isOpen.Load(), TTL: -1}, err
	}
	s.calls.Go(func() { done <- s.Acquire(ctx, Spec{Channel: "channel", Blocking: true, Try: try}) })
	synctest.Wait()
	return done
}

// requireLate opens the name, and checks how long a caller then takes.
func (s *sharers) requireLate(t *testing.T, done <-chan error, want time.Duration) {
	s.isOpen.Store(true)
	openedAt := time.Now()
	require.NoError(t, <-done)
	require.Equal(t, want, time.Since(openedAt))
}

func TestSharedPollGoesOnAfterItsCallerFails(t *testing.T) {
	playSharers(t, true, func(t *testing.T, s *sharers) {
		failing := s.await(t.Context(), errors.New("load failed"))
		patient := s.await(t.Context(), nil)
		require.Error(t, <-failing)
		s.requireLate(t, patient, 100*time.Millisecond)
	})
}

func TestSharedPollGoesOnWhileItsCallerBacksOff(t *testing.T) {
	playSharers(t, true, func(t *testing.T, s *sharers) {
		s.await(t.Context(), errs.ErrUnavailable)
		patient := s.await(t.Context(), nil)
		time.Sleep(150 * time.Millisecond)
		s.requireLate(t, patient, 50*time.Millisecond)
	})
}

func TestCallerThatLeavesDoesNotDelayTheSharedPoll(t *testing.T) {
	playSharers(t, true, func(t *testing.T, s *sharers) {
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Millisecond)
		defer cancel()
		s.await(ctx, nil)
		s.requireLate(t, s.await(t.Context(), nil), 100*time.Millisecond)
	})
}

func TestSharedPollFollowsTheNewestCaller(t *testing.T) {
	playSharers(t, true, func(t *testing.T, s *sharers) {
		s.await(t.Context(), nil)
		time.Sleep(time.Minute)
		s.requireLate(t, s.await(t.Context(), nil), 100*time.Millisecond)
	})
}

// A latch that was set again is open only for its earlier callers, so a new caller's attempt says nothing about them.
func TestNewCallerDoesNotDelayTheSharedPoll(t *testing.T) {
	playSharers(t, false, func(t *testing.T, s *sharers) {
		s.unconfirmed = false // each confirmation causes another attempt
		s.Scheduler.PublishRefused()
		first := s.await(t.Context(), nil)
		time.Sleep(60 * time.Millisecond)
		staysBusy := func(context.Context, time.Time) (Outcome, error) { return Outcome{TTL: -1}, nil }
		s.calls.Go(func() {
			assert.ErrorIs(t, s.Acquire(t.Context(), Spec{Channel: "channel", Blocking: true, Try: staysBusy}), errs.ErrClosed)
		})
		synctest.Wait()
		s.requireLate(t, first, 40*time.Millisecond)
	})
}

func TestGrantWakesNoOtherCallerWithoutARefusal(t *testing.T) {
	playSharers(t, false, func(t *testing.T, s *sharers) {
		first := s.await(t.Context(), nil)
		time.Sleep(poll / 2)
		s.await(t.Context(), nil)
		s.requireLate(t, first, poll/2)
		synctest.Wait()
		require.EqualValues(t, 3, s.attempts.Load())
	})
}
