package lock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// wakeSenderLocked makes the sender decide again, and starts one if there is none.
func (e *entry) wakeSenderLocked() {
	if e.sending {
		task.Wake(e.active.wake)
	} else {
		e.startSenderLocked(nil)
	}
}

// startSenderLocked starts the sender's goroutine, unless the client is closed. first may be nil.
func (e *entry) startSenderLocked(first *command) {
	e.ensureActiveLocked()
	select {
	case <-e.active.wake: // for an earlier sender
	default:
	}
	e.active.firstCommand = first
	e.sending = e.svc.Tasks.Send(e.active.runSender)
}

// runSender sends commands until Redis has the desired state and every waiter is blocked by a local hold.
// It starts with c, unless that is nil.
func (e *entry) runSender(c *command) {
	for {
		if c != nil {
			e.roundTrip(c, false)
		}
		closing := e.svc.Drain.Closed
		if e.isClosing() { // the next decision knows that
			closing = nil
		}
		e.lock()
		var wakeAt time.Time
		c, wakeAt = e.nextCommandLocked(time.Now())
		if c == nil && wakeAt.IsZero() {
			e.stopSenderAndUnlock()
			return
		}
		wake := e.active.wake
		e.unlock()
		if c == nil && !e.waitForWork(wake, closing, wakeAt) {
			e.lock()
			e.sending = false
			e.unlock()
			return
		}
	}
}

// waitForWork blocks until the sender is woken, the client begins to close, or wakeAt. It returns false if the client is closed.
func (e *entry) waitForWork(wake, closing <-chan struct{}, wakeAt time.Time) bool {
	select {
	case <-e.svc.Tasks.Done():
		return false
	case <-wake:
	case <-closing: // a closing client skips the second removal of its tickets
	case <-time.After(time.Until(wakeAt)):
	}
	return true
}

// stopSenderAndUnlock ends the sender, which has nothing left to do.
func (e *entry) stopSenderAndUnlock() {
	e.sending = false
	e.refs.Add(1) // so that unref can remove the entry
	e.unlock()
	e.unref()
}

// sendAndUnlock wakes the sender for a caller that will block for the reply. If the reply is likely to be
// immediate, the caller sends the command itself: two goroutine switches take as long as a local Redis does.
func (e *entry) sendAndUnlock() {
	inline := !e.sending && !e.isClosing() && e.svc.Runner.CanSendInline()
	if inline && e.svc.Tasks.Do(e.sendInlineAndUnlock) {
		return
	}
	e.wakeSenderAndUnlock()
}

// wakeSenderAndUnlock is sendAndUnlock for a caller that must not block.
func (e *entry) wakeSenderAndUnlock() {
	e.wakeSenderLocked()
	e.unlock()
}

// sendInlineAndUnlock sends one command on the caller's goroutine.
func (e *entry) sendInlineAndUnlock() {
	e.ensureActiveLocked()
	e.sending = true
	c, _ := e.nextCommandLocked(time.Now())
	defer e.finishInline() // before unlock: the entry must not stay without a sender if an effect panics
	e.unlock()
	if c != nil {
		e.roundTrip(c, true)
	}
}

// finishInline ends the caller's turn as the sender. A goroutine takes over any remaining work. If the client
// is closed there is none, so the caller sends the remaining releases itself, but no acquire.
func (e *entry) finishInline() {
	for {
		e.lock()
		c, wakeAt := e.nextCommandLocked(time.Now())
		if c == nil && wakeAt.IsZero() {
			e.stopSenderAndUnlock()
			return
		}
		e.startSenderLocked(c)
		if e.sending || c == nil || c.kind == cmdAcquire {
			e.unlock()
			return
		}
		e.sending = true
		e.unlock()
		e.roundTrip(c, true)
	}
}

// roundTrip sends a command once, handles the reply, and ends the command. inline means that it runs on a caller's goroutine.
// Its two halves have large frames, and are separate functions so that go-redis fits into the stack of task.GrowStack.
func (e *entry) roundTrip(c *command, inline bool) {
	e.handleReply(c, e.svc.Runner.Once(context.Background(), e.callFor(c, inline)))
	e.table.spares.commands.Put(c)
}

// callFor returns the call for an attempt of c that is sent now.
func (e *entry) callFor(c *command, inline bool) script.Call {
	now := time.Now()
	if c.args.Lease > 0 {
		c.args.Deadline = int64(e.serverTime(now.Add(commandLifetime(c.args.Lease))))
	}
	call := c.build(c.args)
	if c.grantsLease || c.kind == cmdHandoff {
		call = call.Replicated(isOK)
	}
	// Only the acquire of a read-write lock fails if the claim that it joins is gone.
	joinsClaim := c.args.CurrentHolderID != "" && c.kind == cmdAcquire && c.waiter.req.kind.sharesHolderID()
	call.IsNewHold = c.kind == cmdAcquire && !joinsClaim
	call.Inline = inline
	if c.retryEarly && !inline {
		return e.svc.Runner.WithShortTimeout(call, now.Sub(c.waiter.req.start))
	}
	return call
}

// handleReply does what needs no mutex, and then calls handleReplyLocked.
func (e *entry) handleReply(c *command, reply script.Reply) {
	res := c.parseReply(reply)
	if res.serverTime > 0 {
		e.svc.Runner.Clocks.Observe(e.id.key, int64(res.serverTime), reply.SentAt, time.Now())
	}
	followUp(e.svc, c.args.name(), res.clients)
	if c.kind == cmdAcquire && res.code == codeBusy {
		c.callBackoff() // user code, so not under the mutex
	}
	e.lock()
	defer e.unlock()
	e.handleReplyLocked(time.Now(), c, reply, res)
}

// callBackoff calls Kind.Backoff, if there is one. A panic is saved for the waiter's goroutine, and runtime.Goexit
// becomes its error.
func (c *command) callBackoff() {
	backoff := c.waiter.req.kind.Backoff
	if backoff == nil {
		return
	}
	c.backoffErr = task.Isolate(func() (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = backoffPanic{p}
			}
		}()
		c.backoff = backoff(c.busyCount + 1)
		return nil
	})
}
