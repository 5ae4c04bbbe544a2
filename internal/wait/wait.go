// Package wait is the wait loop of all that is no lock: ask, subscribe, ask again, then sleep
// until a message, the time that Redis has named, the slow poll or the context says to ask once
// more. A message wakes; Redis decides.
package wait

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// settle is added to a time that Redis names, which it rounds.
	settle = time.Millisecond
	// firstTry is what the first try gets at least: a caller that waits for a millisecond
	// wants an answer from Redis, not word that there was none yet. laterTry is
	// the same for one that begins shortly before the end of the wait: by so
	// much a wait can be late where Redis doesn't answer.
	firstTry = 500 * time.Millisecond
	laterTry = 250 * time.Millisecond
	// firstPause is the first one between two tries without an answer, longestPause the last.
	firstPause   = 50 * time.Millisecond
	longestPause = time.Second
)

// Subscription is a place on a channel.
type Subscription interface {
	// Ready is closed when what is published from now on will arrive.
	Ready() <-chan struct{}
	// Wake yields a token per burst of messages.
	Wake() <-chan struct{}
	Close()
}

// Outcome is what a try was answered.
type Outcome struct {
	Granted bool
	// TTL is, after a refusal, how long to wait at most before trying again;
	// negative if Redis knows no such time.
	TTL time.Duration
	// Free is, after a refusal of permits, how many there were.
	Free int64
	// Unset is, after a refusal of permits, that there is no number of them.
	Unset bool
}

// Spec is one acquisition.
type Spec struct {
	Name string
	// Line is the key on which goroutines of this client that want as many permits stand in
	// line, so that only the first of them asks Redis. The line begins with the first that is
	// refused: until then all ask side by side. Empty: there is none.
	Line string
	// Wanted is how many permits are asked for, if it is about permits.
	Wanted int64
	// Channel tells when to ask again; empty: nothing does.
	Channel string
	// Forever waits until the context ends; otherwise at most Wait, and with
	// Wait zero there is one try.
	Forever bool
	Wait    time.Duration
	// Try asks Redis once. until is the moment after which it need not send again; zero: as
	// long as ctx lives. Its error ends the wait, unless it is ErrUnavailable and there is
	// time left.
	Try func(ctx context.Context, until time.Time) (Outcome, error)
}

// Loop runs acquisitions for one client.
type Loop struct {
	Subscribe func(channel string) Subscription
	Poll      time.Duration
	// Patience bounds a single try where the caller gave no time to wait.
	Patience time.Duration
	Closed   <-chan struct{}

	lines lines
	freed atomic.Uint64 // calls of Freed
}

// waiter is one acquisition that may wait.
type waiter struct {
	*Loop
	Spec
	ctx      context.Context  //nolint:containedctx // lives as long as the call
	deadline time.Time        // zero: forever
	over     <-chan time.Time // fires at the deadline
	place    *place           // in line; nil without one
	tried    bool

	out   Outcome // what Redis said last
	last  error   // or why it said nothing
	pause time.Duration
}

// Acquire tries until it is granted. It returns nil then, ErrNotAcquired with
// name and remaining time when the time to wait is over and somebody else holds
// the name, ErrUnavailable when Redis didn't say, the context's error when that
// ended, and ErrClosed.
func (l *Loop) Acquire(ctx context.Context, s Spec) error {
	w := &waiter{Loop: l, Spec: s, ctx: ctx}
	if err := w.left(nil); err != nil {
		return err
	}
	if !s.Forever && s.Wait <= 0 {
		out, err := s.Try(ctx, time.Now().Add(l.Patience))
		if err != nil || out.Granted {
			return err
		}
		return w.refused(out)
	}
	if !s.Forever {
		w.deadline = time.Now().Add(s.Wait)
		w.over = time.After(s.Wait)
	}
	if s.Line == "" {
		return w.loop(true)
	}
	key, freed, asks := lineKey{s.Line, s.Wanted}, l.freed.Load(), true
	w.out, w.last = Outcome{TTL: -1}, errNoAnswerYet
	if !l.lines.stand(key) {
		if done, err := w.ask(); done {
			return err
		}
		asks = false // again when it listens
	}
	w.place = l.lines.join(key, w.out, w.last)
	defer l.lines.leave(w.place)
	if !w.place.first {
		if done, err := w.awaitTurn(); done {
			return err
		}
		asks = true // what it was told may be old by now
	}
	asks = asks || freed != l.freed.Load() // others were told to ask, before it stood here
	return w.loop(asks)
}

// loop asks and sleeps in turn. asks: it begins with asking.
func (w *waiter) loop(asks bool) error {
	sub, ready, poke := Subscription(silence{}), (<-chan struct{})(nil), (<-chan struct{})(nil)
	listens := w.Channel == ""
	if w.place != nil {
		poke = w.place.line.poke
		if there := w.lines.listening(w.place); there != nil { // since before it asks: once is enough
			sub, listens = there, true
		}
	}
	for {
		if asks {
			if done, err := w.ask(); done {
				return err
			}
		}
		if !listens {
			listens = true
			if w.place != nil {
				sub = w.lines.listen(w.place, w.Subscribe, w.Channel)
			} else {
				sub = w.Subscribe(w.Channel)
				defer sub.Close()
			}
			ready = sub.Ready()
		}
		asks = true
		select {
		case <-ready:
			ready = nil
		case <-sub.Wake():
		case <-poke:
		case <-time.After(w.sleep()):
		case <-w.over:
			return w.lastTry(ready != nil || w.Channel == "")
		case <-w.ctx.Done(): // ask says so
		case <-w.Closed:
		}
	}
}

// silence is the subscription of a caller that hears nothing.
type silence struct{}

func (silence) Ready() <-chan struct{} { return nil }
func (silence) Wake() <-chan struct{}  { return nil }
func (silence) Close()                 {}

// ask asks once, and reports whether the wait is over with that.
func (w *waiter) ask() (done bool, err error) {
	if err := w.left(w.last); err != nil {
		return true, err
	}
	before := w.last
	w.out, w.last = w.try()
	switch {
	case w.last == nil && w.out.Granted:
		return true, nil
	case w.last == nil:
		w.pause = 0
	case script.Temporary(w.last):
		w.pause = min(max(2*w.pause, firstPause), longestPause)
	case w.pause > 0 && w.ctx.Err() != nil: // it ended during this try: the one before knows what is wrong
		return true, fmt.Errorf("%w (%w)", w.last, before)
	default:
		return true, w.last
	}
	if err := w.left(w.last); err != nil {
		return true, err
	}
	if !w.deadline.IsZero() && !time.Now().Before(w.deadline) { // the answer came late, but it came
		return true, w.late(w.out, w.last)
	}
	return false, nil
}

// awaitTurn waits until this waiter is first in its line, and reports whether the wait is over
// before.
func (w *waiter) awaitTurn() (done bool, err error) {
	select {
	case <-w.place.turn: // or any of the others: select takes any of what is due
		return false, nil
	case <-w.ctx.Done():
	case <-w.Closed:
	case <-w.over:
		return true, w.late(w.lines.known(w.place))
	}
	w.out, w.last = w.lines.known(w.place)
	return true, w.left(w.last)
}

// lastTry ends a wait. If there were no notifications, a release may have gone
// unseen, so Redis is asked once more.
func (w *waiter) lastTry(unseen bool) error {
	if unseen && w.last == nil {
		if w.out, w.last = w.try(); w.last == nil && w.out.Granted {
			return nil
		}
	}
	return w.late(w.out, w.last)
}

// late is the error of a wait whose time is over.
func (w *waiter) late(out Outcome, last error) error {
	if last != nil {
		return last
	}
	return w.refused(out)
}

// refused is the error of a caller who was told out and waits no longer.
func (w *waiter) refused(out Outcome) error {
	return &errs.NotAcquiredError{Name: w.Name, Remaining: out.TTL, Wanted: w.Wanted, Free: out.Free, Unset: out.Unset}
}

// left says why no further try is due, the context or Close, with why the last one had no
// answer, or that it was refused; nil if one may be.
func (w *waiter) left(last error) error {
	var err error
	switch {
	case task.IsClosed(w.Closed):
		err = fmt.Errorf("%w: waiting for %s", errs.ErrClosed, errs.Quote(w.Name))
	case w.ctx.Err() != nil:
		err = fmt.Errorf("holdfast: waiting for %s: %w", errs.Quote(w.Name), script.ContextError(w.ctx))
	default:
		return nil
	}
	switch {
	case last != nil:
		return fmt.Errorf("%w (%w)", err, last)
	case w.out != Outcome{}:
		return fmt.Errorf("%w (%v)", err, w.refused(w.out)) //nolint:errorlint // it isn't "not acquired": the caller left
	}
	return err
}

// sleep is how long to wait for a message.
func (w *waiter) sleep() time.Duration {
	switch {
	case w.last != nil:
		return w.pause
	case w.out.TTL < 0:
		return w.Poll
	}
	return min(max(w.out.TTL, time.Millisecond)+settle, w.Poll)
}

// try asks once, within the time that is left.
func (w *waiter) try() (Outcome, error) {
	ctx, until := w.ctx, w.deadline
	if !until.IsZero() {
		least := laterTry
		if !w.tried {
			least = firstTry
		}
		if soon := time.Now().Add(least); soon.After(until) {
			until = soon
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, until, script.ErrPatience)
		defer cancel()
	}
	w.tried = true
	out, err := w.Try(ctx, until)
	err = w.ours(err)
	if w.place != nil {
		w.lines.learn(w.place, out, err)
	}
	return out, err
}

// ours replaces the error of a try that ended by our own deadline, not by the
// caller's context.
func (w *waiter) ours(err error) error {
	if err != nil && w.ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) && !w.deadline.IsZero() {
		return fmt.Errorf("%w: %s: the time to wait is over and no answer came", errs.ErrUnavailable, errs.Quote(w.Name))
	}
	return err
}
