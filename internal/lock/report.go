package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// insideOf explains a wait for a hold that the caller comes from: with an older context it
// waits for itself. It is empty for everybody else. It needs mu.
func (n *name) insideOf(p *owner.Scope) string {
	r := n.innermost(p)
	if r == nil || len(n.in) == 0 {
		return ""
	}
	return fmt.Sprintf("this call comes from inside the hold of %s taken at %s, but not with the context of the latest one, taken at %s: use that hold's Context(), or WithInnerOwner",
		errs.Quote(n.title), r.where, n.in[len(n.in)-1].where)
}

// warnItself logs that a caller which has waited for a while may wait for itself: once an hour for
// each name and each of the two warnings, since siblings that take turns, or wait for another hold of this process, do so rightly. It needs mu.
func (n *name) warnItself(w *waiter) {
	about := fmt.Sprint(n.innermost(&w.place) != nil, n.title)
	if len(n.in) == 0 || time.Since(n.warnings.get(about)) < time.Hour {
		return
	}
	n.warnings.set(about, time.Now())
	hint, behind := n.insideOf(&w.place), n.in[len(n.in)-1].where
	n.after = append(n.after, func() {
		if hint != "" {
			n.Log.Warn("holdfast: waiting for itself? "+hint, "name", n.title, "waits", w.where)
			return
		}
		n.Log.Warn("holdfast: waiting for another hold of this process: if that one waits for this call in turn, pass it the hold's Context()",
			"name", n.title, "held", behind.String(), "waits", w.where)
	})
}

// errRefused is what a caller is told who can't have the name, since holder has it for so long. It needs mu.
func (n *name) errRefused(w *waiter, left time.Duration, holder string) error {
	if w.handle != "" { // somebody has taken it up before
		return n.errNotHeld(errs.Lost)
	}
	err := &errs.NotAcquiredError{Name: n.title, Remaining: left, Holder: holder}
	if hint := n.insideOf(&w.place); hint != "" {
		return fmt.Errorf("%w: %s", err, hint)
	}
	return err
}

// errInside is errRefused for a caller that one of this client keeps out.
func (n *name) errInside(w *waiter) error {
	left := time.Duration(-1)
	for _, r := range slices.Concat(n.in, n.lapsed) {
		left = max(left, r.untilLeaseEnd(time.Now()).Round(time.Millisecond))
	}
	return n.errRefused(w, left, n.field)
}

func (n *name) errNotHeld(why errs.Reason) error {
	return &errs.NotHeldError{Name: n.title, Reason: why}
}

// errGone is the cause of a loss that Redis tells.
func (n *name) errGone() error {
	return fmt.Errorf("%w: %s: the key is gone, or somebody else's", errs.ErrLost, errs.Quote(n.title))
}

// keptOut reports whether it is somebody of this client who keeps w out. It needs mu.
func (n *name) keptOut(w *waiter) bool {
	if slices.ContainsFunc(n.changes, func(o *change) bool { return o.waiter == w }) { // it is entering again
		return false
	}
	_, free, _ := n.mayEnter(&w.place, w.kind.Mode)
	return !free
}

// errGaveUp is the error of a caller that waits no longer. left is why it has left, its context or Close; nil: its
// time is over. It needs mu.
func (n *name) errGaveUp(w *waiter, left error) error {
	var taken error
	if n.keptOut(w) {
		taken = n.errInside(w)
	} else if n.failure == nil && (left == nil && w.heard || left != nil && n.refusals > 0) {
		taken = &errs.NotAcquiredError{Name: n.title, Remaining: n.remaining, Holder: n.takenBy}
	}
	if left != nil {
		return errs.WithLastError(left, cmp.Or(n.failure, taken))
	}
	return cmp.Or(taken, n.explainAnswer("lock", n.failure), fmt.Errorf("%w: lock %s: the time to wait is over", errs.ErrUnavailable, errs.Quote(n.title)))
}

// panicked stands for a panic of the user's backoff, which goes on in the caller.
type panicked struct{ value any }

func (panicked) Error() string { return "the backoff panicked" }

// errForeign and errToken stand for errors whose text needs another look at Redis.
var (
	errForeign = errors.New("another kind of hash")
	errToken   = errors.New("no fencing token")
)

// explain completes the error of an acquisition.
func (l *Lock) explain(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, errForeign):
		return l.WrongTypeError(ctx, nil)
	case errors.Is(err, errToken):
		return l.BadTokenError()
	case script.IsWrongType(err):
		return l.wrongType(ctx, err)
	case errors.Is(err, errs.ErrReentry):
		return fmt.Errorf("%w: %s, and this lock is not re-entrant", errs.ErrReentry, errs.Quote(l.Name()))
	case errors.Is(err, errs.ErrUpgrade):
		return fmt.Errorf("%w: %s: it reads, and would wait for itself: release the read hold first, or write from the beginning, and read within that", errs.ErrUpgrade, errs.Quote(l.Name()))
	}
	return err
}

// wrongType explains a key of another type: the lock's, or one of its further ones.
func (l *Lock) wrongType(ctx context.Context, err error) error {
	if l.kind.ExtraKeys != nil {
		if t := l.Svc.TypeOf(ctx, l.RedisKey()); t == "hash" || t == "none" {
			return errs.Invalid("name %s: one of its further keys, %s, holds a value of another type; it was left untouched: choose another name",
				errs.Quote(l.Name()), errs.QuoteAll(l.kind.ExtraKeys(l.RedisKey())))
		}
	}
	return l.WrongTypeError(ctx, err)
}

// logFailure says that Redis doesn't answer: as a warning after a second, once.
func (n *name) logFailure(err error) {
	now, level := time.Now(), slog.LevelDebug
	if n.failing.IsZero() {
		n.failing = now
	} else if !n.warned && now.Sub(n.failing) > time.Second {
		n.warned, level = true, slog.LevelWarn
	}
	n.after = append(n.after, func() {
		n.Log.Log(context.Background(), level, "holdfast: no answer, sending again", "name", n.title, "cause", err)
	})
}
