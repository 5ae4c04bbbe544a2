package lock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// insideOf explains a wait for a hold that the caller comes from: with an older context it
// waits for itself. It is empty for everybody else. It needs mu.
func (n *name) insideOf(p *owner.Place) string {
	r := n.innermost(p)
	if r == nil || len(n.in) == 0 {
		return ""
	}
	return fmt.Sprintf("this call comes from inside the hold of %s taken at %s, but not with the context of the latest one, taken at %s: use that hold's Context(), or WithInnerOwner",
		errs.Quote(n.title), r.where, n.in[len(n.in)-1].where)
}

// warnItself logs that a caller which has waited for a while may wait for itself: once an hour for
// each name, since siblings that take turns, or wait for another hold of this process, do so rightly.
func (n *name) warnItself(w *waiter) {
	n.mu.Lock()
	hint := n.insideOf(&w.place)
	behind := ""
	if len(n.in) > 0 {
		behind = n.in[len(n.in)-1].where.String()
	}
	n.mu.Unlock()
	switch {
	case hint == "" && behind == "" || !n.firstThisHour(n.title):
	case hint != "":
		n.Log.Warn("holdfast: waiting for itself? "+hint, "name", n.title, "waits", w.where)
	default:
		n.Log.Warn("holdfast: waiting for another hold of this process: if that one waits for this call in turn, pass it the hold's Context()",
			"name", n.title, "held", behind, "waits", w.where)
	}
}

func (ns *names) firstThisHour(title string) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	now := time.Now()
	if now.Sub(ns.reported[title]) < time.Hour {
		return false
	}
	if ns.reported == nil || len(ns.reported) >= maxEndings {
		ns.reported = make(map[string]time.Time)
	}
	ns.reported[title] = now
	return true
}

// errInside refuses a caller that one of this client keeps out. It needs mu.
func (n *name) errInside(w *waiter) error {
	if w.handle.Field != "" { // somebody has taken it up before
		return &errs.NotHeldError{Name: n.title, Reason: errs.Lost}
	}
	n.takenBy = n.field
	left := time.Duration(-1)
	for _, r := range n.in {
		if r.lease != nil {
			left = max(left, time.Until(r.lease.Deadline())+lease.Margin(r.lease.Duration()))
		}
	}
	return n.withHint(w, n.errTaken(left))
}

// withHint adds to an error that the caller may wait for itself. It needs mu.
func (n *name) withHint(w *waiter, err error) error {
	if hint := n.insideOf(&w.place); hint != "" {
		return fmt.Errorf("%w: %s", err, hint)
	}
	return err
}

// keptOut reports whether it is somebody of this client who keeps w out. It needs mu.
func (n *name) keptOut(w *waiter) bool {
	if slices.ContainsFunc(n.changes, func(o *change) bool { return o.waiter == w }) { // it is entering again
		return false
	}
	_, free, _ := n.mayEnter(&w.place, w.kind.Mode)
	return !free
}

// errOver is the error of a wait whose time is over. It needs mu.
func (n *name) errOver(w *waiter) error {
	switch {
	case n.keptOut(w):
		return n.errInside(w)
	case n.failure == nil && w.heard:
		return n.errTaken(n.remaining)
	case n.failure != nil:
		return fmt.Errorf("holdfast: lock %s: %w", errs.Quote(n.title), n.failure)
	}
	return fmt.Errorf("%w: lock %s: the time to wait is over", errs.ErrUnavailable, errs.Quote(n.title))
}

// errLeft makes the error of a caller that left because its context or the client ended.
// What it returns needs mu, but it mustn't have it itself: see isOver.
func (n *name) errLeft(ctx context.Context, w *waiter) func() error {
	err := n.ended(ctx, n.title)
	return func() error {
		switch {
		case err == nil:
			return n.errOver(w)
		case n.failure != nil:
			return fmt.Errorf("%w (%w)", err, n.failure)
		case n.keptOut(w):
			return fmt.Errorf("%w (%v)", err, n.errInside(w)) //nolint:errorlint // it isn't "not acquired": the caller left
		case n.refusals > 0:
			return fmt.Errorf("%w (%v)", err, n.errTaken(n.remaining)) //nolint:errorlint // likewise
		}
		return err
	}
}

// ended says why nothing new may begin: the context, or Close; nil if it may.
func (ns *names) ended(ctx context.Context, title string) error {
	switch {
	case task.IsClosed(ns.Loop.Closed) || ns.draining.Load():
		return fmt.Errorf("%w: waiting for %s", errs.ErrClosed, errs.Quote(title))
	case ctx.Err() != nil:
		return fmt.Errorf("holdfast: waiting for %s: %w", errs.Quote(title), script.ContextError(ctx))
	}
	return nil
}

// errPanic stands for a panic of the user's backoff, which goes on in the caller.
var errPanic = errors.New("the backoff panicked")

// errForeign and errToken stand for errors whose text needs another look at Redis.
var (
	errForeign = errors.New("another kind of hash")
	errToken   = errors.New("no fencing token")
)

// explain completes the error of an acquisition.
func (l *Lock) explain(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, errForeign):
		return l.Foreign(ctx, nil)
	case errors.Is(err, errToken):
		return l.ErrToken()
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
	if l.kind.More != nil {
		t, terr := hold.Query(ctx, l.Services, func(ctx context.Context) (string, error) { return l.Runner.Redis().Type(ctx, l.RedisKey()).Result() })
		if terr == nil && (t == "hash" || t == "none") {
			var quoted []string
			for _, key := range l.kind.More(l.RedisKey()) {
				quoted = append(quoted, errs.Quote(key))
			}
			return errs.Invalid("name %s: one of its further keys, %s, holds a value of another type; it was left untouched: choose another name",
				errs.Quote(l.Name()), strings.Join(quoted, ", "))
		}
	}
	return l.Foreign(ctx, err)
}

// errRefused is what one in line is told that asked once.
func (n *name) errRefused(w *waiter, left time.Duration) error {
	if w.handle.Field != "" { // somebody has taken it up before
		return &errs.NotHeldError{Name: n.title, Reason: errs.Lost}
	}
	return n.withHint(w, n.errTaken(left))
}

func (n *name) errTaken(left time.Duration) error {
	return &errs.NotAcquiredError{Name: n.title, Remaining: left, Holder: n.takenBy}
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
