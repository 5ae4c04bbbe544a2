package composite

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// ErrCanceled returns the error for a call whose context is done. last is the call's last error, or nil.
func (l *Lock) ErrCanceled(ctx context.Context, op string, lastErr error) error {
	return errs.WithLastError(errs.Failed(op, l.Name, script.ContextError(ctx), false), lastErr)
}

// quorumError combines the members' results for one operation. It returns nil if at least need succeeded.
func quorumError(need int, results []error) error {
	succeeded, notHeld := 0, 0
	for _, err := range results {
		switch {
		case err == nil:
			succeeded++
		case isNotHeld(err):
			notHeld++
		}
	}
	if succeeded >= need {
		return nil
	}
	if len(results)-notHeld >= need { // enough members may still be held, so don't report that the hold has ended
		results = slices.DeleteFunc(results, isNotHeld)
	}
	return LossFirst(results)
}

func isNotHeld(err error) bool {
	return errors.Is(err, errs.ErrLost) || errors.Is(err, errs.ErrNotHeld)
}

// LossFirst joins errors so that losses come first, and members that were never held come last. The order
// matters because errors.As returns the first NotHeldError, whose reason must describe the whole hold.
func LossFirst(results []error) error {
	rank := func(err error) int {
		notHeld, ok := errors.AsType[*errs.NotHeldError](err)
		switch {
		case errors.Is(err, errs.ErrLost):
			return 0
		case ok && notHeld.Reason == errs.NeverHeld:
			return 2
		}
		return 1
	}
	return errors.Join(slices.SortedStableFunc(slices.Values(results), func(a, b error) int { return rank(a) - rank(b) })...)
}

// JoinExcept joins the errors that match none of the harmless ones.
func JoinExcept(results []error, harmless ...error) error {
	for _, target := range harmless {
		results = slices.DeleteFunc(results, func(err error) bool { return errors.Is(err, target) })
	}
	return errors.Join(results...)
}
