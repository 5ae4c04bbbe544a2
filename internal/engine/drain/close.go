package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// failures are those that Shutdown reports besides the holds that are left.
type failures struct {
	refusal           atomic.Pointer[error] // the first of a function's release
	isTransportClosed atomic.Bool           // see NoteReleaseError
	hasUnstoredResult atomic.Bool
	isCutOff          atomic.Bool // closing the client has ended a hold or a request
}

// NoteReleaseError records whether a release has failed because the user had closed the go-redis client.
func (s *State) NoteReleaseError(err error) {
	if !s.cfg.OwnsTransport && errors.Is(err, script.ErrTransportClosed) {
		s.failures.isTransportClosed.Store(true)
	}
}

// IsTransportClosed reports whether NoteReleaseError has had such an error.
func (s *State) IsTransportClosed() bool { return s.failures.isTransportClosed.Load() }

// NoteFunctionRelease records the error of a release that follows a function, which no call returns. After any error but a
// refusal, the release goes on as a request.
func (s *State) NoteFunctionRelease(err error) {
	if task.IsClosed(s.Stopped) && errors.Is(err, errs.ErrDenied) {
		s.failures.refusal.CompareAndSwap(nil, &err)
	}
}

// NoteUnstoredResult makes Shutdown report that it has ended the retries of an idempotent call's result.
func (s *State) NoteUnstoredResult() { s.failures.hasUnstoredResult.Store(true) }

// finish is step 4. It returns the holds that are left, the oldest first.
func (s *State) finish(ctx context.Context) (left []Hold, err error) {
	isIdle := s.awaitRequests(ctx)
	if left = s.holds.list(); isIdle && len(left) == 0 { // the last holder may just have begun its release
		isIdle = s.awaitRequests(ctx)
	}
	slices.SortFunc(left, func(a, b Hold) int { return cmp.Compare(a.ID, b.ID) })
	err = s.describeRest(ctx, left, isIdle)
	if refusal := s.failures.refusal.Load(); refusal != nil {
		err = errors.Join(*refusal, err)
	}
	return left, err
}

// awaitRequests blocks until only the holds that are left count as requests, and reports whether that is so. The command timeout
// restarts while Redis keeps replying to queued commands, unless a hold is left, whose commands could delay Shutdown without a bound.
func (s *State) awaitRequests(ctx context.Context) bool {
	held := math.MaxInt // it only falls, so the registries needn't count after each change
	isIdle := func() bool {
		if int(s.requests.Load()) > held {
			return false
		}
		held = 0
		for _, registry := range s.cfg.Registries() {
			held += registry.HeldRequests()
		}
		return int(s.requests.Load()) <= held
	}
	for start := time.Now(); !s.await(ctx, s.cfg.CommandTimeout, isIdle); start = time.Now() {
		if ctx.Err() != nil || s.cfg.MovedAt().Before(start) || !s.holds.haveEnded() {
			return false
		}
	}
	return true
}

// describeRest returns an error for the most important thing that step 4 has left, or nil.
func (s *State) describeRest(ctx context.Context, left []Hold, isIdle bool) error {
	var text string
	switch {
	case len(left) > 0:
		text = fmt.Sprintf("the holder of %s, acquired at %v, has not released it, so it is left to expire (%d holds and permits in all)",
			errs.Quote(left[0].Name), left[0].Site, len(left))
	case s.failures.isCutOff.Load():
		return s.CutOffError()
	case isIdle && s.failures.hasUnstoredResult.Load():
		text = "the outcome of an idempotent call may not be stored; the log has its name"
	case isIdle:
		return nil
	case s.IsTransportClosed():
		text = "the go-redis client was closed before Shutdown, so the holds are left to expire"
	default:
		text = "a request has no reply yet, or the safety margin of a lost hold lasts; what it holds is left to expire"
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %s: %w", errs.ErrUncertain, text, script.ReleaseContextError(ctx))
	}
	return fmt.Errorf("%w: %s", errs.ErrUncertain, text)
}

// Abandon skips the steps that are left. It ends all holds locally, and leaves them to expire in Redis.
func (s *State) Abandon(ctx context.Context) {
	s.stop()
	s.cancel()
	s.close()
	s.listHolds()
	if !s.holds.haveEnded() {
		s.failures.isCutOff.Store(true)
	}
	s.notify()
	for _, registry := range s.cfg.Registries() {
		registry.Abandon(ctx)
	}
}

// CutOff records that the client is about to end its requests.
func (s *State) CutOff() {
	if s.requests.Load() > 0 {
		s.failures.isCutOff.Store(true)
	}
}

// CutOffError returns an error if Abandon or CutOff has found something to end, and otherwise nil.
func (s *State) CutOffError() error {
	if !s.failures.isCutOff.Load() {
		return nil
	}
	return fmt.Errorf("%w: another call has closed the client first, so what it held is left to expire", errs.ErrUncertain)
}
