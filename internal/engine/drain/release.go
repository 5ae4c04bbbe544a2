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

// A Registry has a client's holds of one kind: locks or permits.
type Registry interface {
	// ListHolds calls State.HoldBegan for each live hold.
	ListHolds()
	// Release releases the holds that aren't relied on, and returns the errors, which may be nil. It stops when ctx ends.
	Release(ctx context.Context, isReliedOn func(Hold) bool) []error
	// HeldRequests returns how many of its requests only stand for holds that nobody is releasing.
	HeldRequests() int
	// Abandon ends all holds locally with ErrClosed, and leaves them to expire in Redis. It blocks at most until ctx ends.
	Abandon(ctx context.Context)
}

const (
	// Concurrency is how many names a registry releases at a time. It is high because each release takes the whole command
	// timeout if the server is unresponsive.
	Concurrency = 1000
	// LeaveTimeout is how long a client that closes spends on the queues of the names that it has used.
	LeaveTimeout = time.Second
	// maxErrors is how many failed releases an error describes.
	maxErrors = 3
)

// failures are those that no release of step 4 returns.
type failures struct {
	refusal           atomic.Pointer[error] // the first of a function's release
	isTransportClosed atomic.Bool           // see NoteReleaseError
	hasUnstoredResult atomic.Bool
	isCutOff          atomic.Bool // closing the client has ended a hold or a request
}

// NoteReleaseError records whether a release has failed because the user had closed the go-redis client. Step 4 can't tell
// that from the releases that it makes itself: an Unlock, a Release, a leader or a canceled call may have made the only one.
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

// release is step 4.
func (s *State) release(ctx context.Context) error {
	start, registries := time.Now(), s.cfg.Registries()
	var failed error
	if ctx.Err() == nil {
		isReliedOn, results := s.functions.snapshot().reliance(), make([][]error, len(registries))
		s.BeginRequest() // or another Shutdown could close the client between the end of a hold and its release
		task.Each(len(registries), len(registries), func(i int) error {
			results[i] = registries[i].Release(ctx, isReliedOn)
			return nil
		})
		s.EndRequest()
		failed = summarize(slices.Concat(results...))
	}
	timeout := s.cfg.CommandTimeout
	if failed != nil { // Redis may hang, and has then had its time
		timeout -= time.Since(start)
	}
	isIdle := s.awaitRequests(ctx, timeout)
	s.NoteReleaseError(failed)
	if refusal := s.failures.refusal.Load(); refusal != nil {
		failed = errors.Join(failed, *refusal)
	}
	return errors.Join(failed, s.describeRest(ctx, isIdle))
}

// awaitRequests blocks until only the holds that are left count as requests, and reports whether that is so. The timeout
// restarts while Redis keeps replying to queued commands, unless a function is running, whose commands could delay Shutdown
// without a bound.
func (s *State) awaitRequests(ctx context.Context, timeout time.Duration) bool {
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
	for start := time.Now(); !s.await(ctx, timeout, isIdle); start, timeout = time.Now(), s.cfg.CommandTimeout {
		if ctx.Err() != nil || s.cfg.MovedAt().Before(start) || !s.holds.haveEnded() {
			return false
		}
	}
	return true
}

// summarize joins the first errors, and counts the others.
func summarize(failed []error) error {
	failed = slices.DeleteFunc(failed, func(err error) bool { return err == nil })
	if more := len(failed) - maxErrors; more > 0 {
		failed = append(failed[:maxErrors], fmt.Errorf("%w: %d more releases have failed", errs.ErrUncertain, more))
	}
	return errors.Join(failed...)
}

// describeRest returns an error for the most important thing that step 4 has left, or nil.
func (s *State) describeRest(ctx context.Context, isIdle bool) error {
	var functionName, text string
	for f := range s.functions.snapshot() {
		functionName = min(cmp.Or(functionName, f.Name), f.Name)
	}
	switch left := s.holds.list(); {
	case len(left) > 0 && functionName != "":
		text = fmt.Sprintf("the function that holds %s has not released it yet, so it is left to expire", errs.Quote(functionName))
	case len(left) > 0:
		first := slices.MinFunc(left, func(a, b Hold) int { return cmp.Compare(a.Name, b.Name) })
		text = fmt.Sprintf("%s is left to expire (%d holds and permits in all)", errs.Quote(first.Name), len(left))
	case s.failures.isCutOff.Load():
		return s.CutOffError()
	case isIdle && s.failures.hasUnstoredResult.Load():
		text = "the outcome of an idempotent call may not be stored; the log has its name"
	case isIdle:
		return nil
	case s.IsTransportClosed():
		text = "the go-redis client was closed before Shutdown, so the holds are left to expire"
	default:
		text = "a request has no reply yet; what it holds is left to expire"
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
