// Package wait is the wait loop of all that is no lock: ask, subscribe, ask again, then sleep
// until a message, the time that Redis has named, the slow poll or the context says to ask once
// more. A message wakes; Redis decides.
package wait

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// ttlRounding is added to a time that Redis names, which it rounds.
	ttlRounding = time.Millisecond
	// MinFirstAttempt is what the first try gets at least: a caller that waits for a millisecond
	// wants an answer from Redis, not word that there was none yet.
	MinFirstAttempt = 500 * time.Millisecond
	// MinLaterAttempt is the same for one that begins shortly before the end of the wait: by so
	// much a wait can be late where Redis doesn't answer.
	MinLaterAttempt = 250 * time.Millisecond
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
	// QueueKey is the key on which goroutines of this client that want as many permits stand in
	// line, so that only the first of them asks Redis. The line begins with the first that is
	// refused: until then all ask side by side. Empty: there is none.
	QueueKey string
	// Wanted is how many permits are asked for, if it is about permits.
	Wanted int64
	// Channel tells when to ask again; empty: nothing does.
	Channel string
	// Blocking waits until the context ends; otherwise at most Wait, and with
	// Wait zero there is one try.
	Blocking bool
	Wait     time.Duration
	// Try asks Redis once. until is the moment after which it need not send again; zero: as
	// long as ctx lives. Its error ends the wait, unless it is ErrUnavailable and there is
	// time left.
	Try func(ctx context.Context, until time.Time) (Outcome, error)
}

// Loop runs acquisitions for one client.
type Loop struct {
	Subscribe func(channel string) Subscription
	Poll      time.Duration
	// CommandTimeout bounds a single try where the caller gave no time to wait.
	CommandTimeout time.Duration
	Closed         <-chan struct{}

	freed atomic.Uint64 // calls of Freed

	mu     sync.Mutex
	queues map[queueKey]*queue
}

// result is what Redis said to a try, or why it said nothing.
type result struct {
	out Outcome
	err error
}

var errNoAnswerYet = fmt.Errorf("%w: no reply yet", errs.ErrUnavailable)

// waiter is one acquisition that may wait.
type waiter struct {
	waits          *Loop
	spec           Spec
	result                          // the last one
	ctx            context.Context  //nolint:containedctx // lives as long as the call
	deadline       time.Time        // zero: forever
	timeout        <-chan time.Time // fires at the deadline
	minAttemptTime time.Duration    // what the next try gets, even beyond the deadline
	backoff        time.Duration    // after a try without an answer
	queue          *queue           // nil until it stands in one
	isHead         bool
}

// Acquire tries until it is granted. It returns nil then, ErrNotAcquired with
// name and remaining time when the time to wait is over and somebody else holds
// the name, ErrUnavailable when Redis didn't say, the context's error when that
// ended, and ErrClosed.
func (l *Loop) Acquire(ctx context.Context, s Spec) error {
	w := &waiter{waits: l, spec: s, ctx: ctx, minAttemptTime: MinFirstAttempt}
	if err := w.interrupted(); err != nil {
		return err
	}
	if !s.Blocking && s.Wait <= 0 {
		w.out, w.err = s.Try(ctx, time.Now().Add(l.CommandTimeout))
		return w.finalError()
	}
	if !s.Blocking {
		w.deadline, w.timeout = time.Now().Add(s.Wait), time.After(s.Wait)
	}
	key, freed := queueKey{s.QueueKey, s.Wanted}, l.freed.Load()
	w.result = result{Outcome{TTL: -1}, errNoAnswerYet}
	asked := !l.hasQueue(key)
	if asked {
		if done, err := w.attempt(); done {
			return err
		}
	}
	w.join(key)
	defer w.leaveQueue()
	if !w.isHead {
		if err := w.waitForHead(); !w.isHead {
			return err
		}
		asked = false // what it was told may be old by now
	}
	missed := s.QueueKey != "" && freed != l.freed.Load() // others were told to ask, before it stood here
	return w.loop(!asked || missed)
}

// loop asks and sleeps in turn. asks: it begins with asking.
func (w *waiter) loop(asks bool) error {
	// If the subscription stands before it asks, once is enough. Else it asks again when it does.
	listens := w.queue.sub != nil && task.IsClosed(w.queue.sub.Ready())
	for ; ; asks = true {
		if asks {
			if done, err := w.attempt(); done {
				return err
			}
		}
		var ready, wake <-chan struct{}
		if w.spec.Channel != "" {
			if w.queue.sub == nil {
				w.queue.sub = w.waits.Subscribe(w.spec.Channel)
			}
			wake = w.queue.sub.Wake()
			if !listens {
				ready = w.queue.sub.Ready()
			}
		}
		select {
		case <-ready:
			listens = true
		case <-wake:
		case <-w.queue.wake:
		case <-time.After(w.sleep()):
		case <-w.timeout:
			return w.finalTry()
		case <-w.ctx.Done(): // ask says so
		case <-w.waits.Closed:
		}
	}
}

// attempt asks once, and reports whether the wait is over with that.
func (w *waiter) attempt() (done bool, err error) {
	if err := w.interrupted(); err != nil {
		return true, err
	}
	before := w.err
	w.try()
	switch {
	case w.err == nil && w.out.Granted:
		return true, nil
	case w.err == nil:
		w.backoff = 0
	case script.Temporary(w.err):
		w.backoff = min(max(2*w.backoff, firstPause), longestPause)
	case w.backoff > 0 && w.ctx.Err() != nil: // it ended during this try: the one before knows what is wrong
		return true, fmt.Errorf("%w (%w)", w.err, before)
	default:
		return true, w.err
	}
	err = w.interrupted()
	if err == nil && !w.deadline.IsZero() && !time.Now().Before(w.deadline) { // the answer came late, but it came
		err = w.finalError()
	}
	return err != nil, err
}

// try asks once, within the time that is left.
func (w *waiter) try() {
	ctx, until := w.ctx, w.deadline
	if !until.IsZero() {
		until = time.Now().Add(max(time.Until(until), w.minAttemptTime))
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, until, script.ErrCommandTimeout)
		defer cancel()
	}
	w.minAttemptTime = MinLaterAttempt
	w.out, w.err = w.spec.Try(ctx, until)
	if !until.IsZero() && w.ctx.Err() == nil && errors.Is(w.err, context.DeadlineExceeded) { // our deadline, not the caller's
		w.err = fmt.Errorf("%w: %s: the wait timed out without a reply", errs.ErrUnavailable, errs.Quote(w.spec.Name))
	}
	if w.queue != nil {
		w.shareResult()
	}
}

// finalTry ends a wait that has timed out. An earlier refusal isn't returned as it is: a release may have
// gone unseen, or Redis may have failed since.
func (w *waiter) finalTry() error {
	if w.err == nil {
		w.try()
	}
	return w.finalError()
}

// sleep is how long to wait for a message.
func (w *waiter) sleep() time.Duration {
	switch {
	case w.err != nil:
		return w.backoff
	case w.out.TTL < 0:
		return w.waits.Poll
	}
	return min(max(w.out.TTL, time.Millisecond)+ttlRounding, w.waits.Poll)
}

// finalError is what a caller gets that waits no longer: nil if its last try was granted.
func (w *waiter) finalError() error {
	if w.err != nil || w.out.Granted {
		return w.err
	}
	return &errs.NotAcquiredError{Name: w.spec.Name, Remaining: w.out.TTL, Wanted: w.spec.Wanted, Free: w.out.Free, Unset: w.out.Unset}
}

// interrupted returns an error if the context has ended or the client is closed. It tells why the
// last try had no answer, or that it was refused.
func (w *waiter) interrupted() error {
	err := w.waits.CheckCanceled(w.ctx, w.spec.Name)
	if err == nil || w.err == nil && w.out == (Outcome{}) { // it hasn't asked yet
		return err
	}
	return errs.WithLastError(err, w.finalError())
}

// CheckCanceled says why a caller may not wait for a name: its context has ended, or the client is being closed; nil if it may.
func (l *Loop) CheckCanceled(ctx context.Context, name string) error {
	switch {
	case task.IsClosed(l.Closed):
		return fmt.Errorf("%w: waiting for %s", errs.ErrClosed, errs.Quote(name))
	case ctx.Err() != nil:
		return errs.Failed("waiting for", name, script.ContextError(ctx), false)
	}
	return nil
}

// queueKey is a name, and the number of permits that is wanted of it.
type queueKey struct {
	name   string
	wanted int64
}

// queue is where goroutines of one client stand that want the same. Only the one that has the
// turn asks Redis. A line is there as long as somebody stands in it.
type queue struct {
	key queueKey
	// head has one slot, which is full while somebody has the turn. The others wait to fill it,
	// and a channel serves them in the order of their arrival.
	head chan struct{}
	wake chan struct{} // one slot: wakes the one that has the turn where no message will
	sub  Subscription  // belongs to the one that has the turn; nil: nobody listens yet

	// Guarded by Loop.mu.
	length     int
	lastResult result // the last one that anybody got
}

// hasQueue reports whether somebody stands in a line.
func (l *Loop) hasQueue(key queueKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queues[key] != nil
}

// join puts a waiter at the end of a line. If nobody stands there it has the turn at once, and
// its answer is what is known. A key without a name gives it a line of its own.
func (w *waiter) join(key queueKey) {
	w.waits.mu.Lock()
	defer w.waits.mu.Unlock()
	if w.waits.queues == nil {
		w.waits.queues = make(map[queueKey]*queue)
	}
	if w.queue = w.waits.queues[key]; w.queue == nil {
		w.queue = &queue{key: key, head: make(chan struct{}, 1), wake: make(chan struct{}, 1), lastResult: w.result}
		w.queue.head <- struct{}{}
		w.isHead = true
	}
	if key.name != "" {
		w.waits.queues[key] = w.queue
	}
	w.queue.length++
}

// leaveQueue passes the turn on, if the waiter has it. The next one then asks: this is how a
// wake-up is handed on.
func (w *waiter) leaveQueue() {
	w.waits.mu.Lock()
	defer w.waits.mu.Unlock()
	if w.isHead {
		<-w.queue.head
	}
	if w.queue.length--; w.queue.length == 0 {
		delete(w.waits.queues, w.queue.key)
		if w.queue.sub != nil {
			w.queue.sub.Close()
		}
	}
}

// waitForHead waits for the turn. If the wait is over before, it returns the result of the wait.
func (w *waiter) waitForHead() error {
	select {
	case w.queue.head <- struct{}{}:
		w.isHead = true
		return nil
	case <-w.ctx.Done():
	case <-w.waits.Closed:
	case <-w.timeout:
	}
	w.waits.mu.Lock()
	w.result = w.queue.lastResult
	w.waits.mu.Unlock()
	if err := w.interrupted(); err != nil {
		return err
	}
	w.minAttemptTime = max(MinLaterAttempt, MinFirstAttempt-w.spec.Wait)
	w.try() // what the line knows may be older than this call
	return w.finalError()
}

// shareResult notes the waiter's answer for those behind it. An error that asking again won't mend
// concerns that one caller, not the name.
func (w *waiter) shareResult() {
	w.waits.mu.Lock()
	defer w.waits.mu.Unlock()
	switch {
	case w.out.Granted:
		w.queue.lastResult.err = nil
	case w.err == nil || script.Temporary(w.err):
		w.queue.lastResult = w.result
	}
}

// WakeAll tells all lines of a name that permits came free of which no notification tells.
func (l *Loop) WakeAll(name string) {
	l.freed.Add(1) // first: a caller that isn't in line yet looks at it when it is
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, line := range l.queues {
		if key.name == name {
			task.Wake(line.wake)
		}
	}
}

// Listener hears several channels as one.
type Listener struct {
	// Wake yields a token when something was published on one of them, or may have been missed.
	Wake  chan struct{} // one slot
	loop  *Loop
	tasks *task.Group
}

// Listen begins to listen to some channels. The caller closes the Listener.
func (l *Loop) Listen(channels ...string) *Listener {
	n := &Listener{Wake: make(chan struct{}, 1), loop: l, tasks: task.NewGroup()}
	for _, channel := range channels {
		n.Add(channel)
	}
	return n
}

// Add listens to one more, until leave is called.
func (n *Listener) Add(channel string) (leave func()) {
	sub := n.loop.Subscribe(channel)
	ctx, leave := context.WithCancel(n.tasks.Context())
	n.tasks.Go(func() {
		defer sub.Close()
		for ready := sub.Ready(); ; task.Wake(n.Wake) {
			select {
			case <-ready:
				ready = nil // what came before went unheard
			case <-sub.Wake():
			case <-ctx.Done():
				return
			}
		}
	})
	return leave
}

// Close returns when nothing listens any more.
func (n *Listener) Close() {
	n.tasks.Stop()
	n.tasks.Wait()
}
