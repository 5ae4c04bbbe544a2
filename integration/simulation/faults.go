package simulation

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
)

// fault is injected when a client sends a certain command.
type fault struct {
	client int
	nth    int // index of the triggering command in this client
	action action
	lasts  time.Duration
	behind int // for a duplicate: how many commands later it runs
}

func (f fault) String() string {
	if f.behind > 0 {
		return fmt.Sprintf("command %d of client %d is duplicated after its command %d", f.nth, f.client, f.nth+f.behind)
	}
	return fmt.Sprintf("as client %d sends its command %d: %s, %v", f.client, f.nth, f.action.what, f.lasts.Round(time.Microsecond))
}

// action is a kind of fault.
type action struct {
	what string
	do   func(w *world, c *client, command []byte, f fault) link.Fate
}

// commandFault is a fault that affects only the triggering command.
func commandFault(what string, fate func(lasts time.Duration) link.Fate) action {
	return action{what: what, do: func(w *world, c *client, _ []byte, f fault) link.Fate {
		w.during(f.lasts, history.Event{What: what, Process: &c.process}, nil)
		return fate(f.lasts)
	}}
}

// atHandoff postpones a fault until its client sends an update or a transfer. In a backlog, most of those are handoffs.
func atHandoff(a action) action {
	return action{what: "at this or the next update or transfer, " + a.what, do: func(w *world, c *client, command []byte, f fault) link.Fate {
		if text := describe(command); !strings.Contains(text, "update.lua") && !strings.Contains(text, "transfer.lua") {
			c.postpone(f)
			return link.Fate{}
		}
		return a.do(w, c, command, f)
	}}
}

var (
	lateCommand = commandFault("the command is late", func(d time.Duration) link.Fate { return link.Fate{Late: d} })
	lateAnswer  = commandFault("the reply is delayed", func(d time.Duration) link.Fate { return link.Fate{AnswerLate: d} })
	lostCommand = commandFault("the connection ends before the command arrives", func(time.Duration) link.Fate { return link.Fate{Cut: link.Before} })
	lostAnswer  = commandFault("the connection closes before the reply arrives", func(time.Duration) link.Fate { return link.Fate{Cut: link.After} })

	// overtaken delays a command for longer than the renewal interval, so that a renewal on another connection runs
	// first. It is postponed until the client has a lease to renew and sends a command other than a renewal.
	overtaken = action{what: "renewals overtake this or a later command", do: func(w *world, c *client, command []byte, f fault) link.Fate {
		if !w.holdsLease(c) || strings.Contains(describe(command), "renew.lua") {
			c.postpone(f)
			return link.Fate{}
		}
		w.during(f.lasts, history.Event{What: "renewals overtake the command", Process: &c.process}, nil)
		return link.Fate{Late: f.lasts}
	}}

	// again runs a duplicate of the command on its own connection, after a delay or after more commands of its client.
	again = action{what: "the command runs once more, later", do: func(w *world, c *client, command []byte, f fault) link.Fate {
		w.record.trace(func() string { return "FAULT a copy of this command is made, for later" })
		if f.behind == 0 {
			w.later(f.lasts, func() { w.runDuplicates(command) })
			return link.Fate{}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.copies[f.nth+f.behind] = append(c.copies[f.nth+f.behind], command)
		return link.Fate{}
	}}

	silence = action{what: "the link is silent", do: func(w *world, c *client, _ []byte, f fault) link.Fate {
		c.link.Silence()
		w.during(f.lasts+f.lasts/2+2*time.Millisecond, history.Event{What: "the link is silent", Process: &c.process}, nil)
		w.later(f.lasts, func() { c.link.Speak(f.lasts / 2) })
		return link.Fate{}
	}}

	cutAll = action{what: "all connections end", do: func(w *world, c *client, _ []byte, f fault) link.Fate {
		w.during(0, history.Event{What: "all connections end", Process: &c.process}, nil)
		// Run after this Write, which holds a mutex of go-redis.
		w.later(0, func() { c.link.Cut(f.nth%2 == 0) })
		return link.Fate{}
	}}

	still = action{what: "the client is paused", do: func(w *world, c *client, _ []byte, f fault) link.Fate {
		c.link.Freeze()
		c.pause(w.record.now())
		w.during(f.lasts, history.Event{What: "the client is paused", Process: &c.process}, func() {
			c.link.Speak(0)
			c.resume()
		})
		return link.Fate{}
	}}

	flushed = action{what: "the scripts are flushed", do: func(w *world, _ *client, _ []byte, _ fault) link.Fate {
		w.record.fault(history.Event{What: "the scripts are flushed", Harmless: true})()
		w.server.Run([]string{"SCRIPT", "FLUSH"})
		return link.Fate{}
	}}

	deleted = action{what: "the key is deleted", do: func(w *world, _ *client, _ []byte, _ fault) link.Fate {
		over := w.record.fault(history.Event{What: "the key is deleted", Loses: true})
		w.server.Run([]string{"DEL", w.name(0), "{" + w.name(0) + "}:timeout"}) // permits that expire have two
		over()
		return link.Fate{}
	}}

	emptied = action{what: "the server restarts empty", do: func(w *world, _ *client, _ []byte, f fault) link.Fate {
		for _, c := range w.clients {
			c.link.Refuse(true)
		}
		w.later(0, func() {
			for _, c := range w.clients {
				c.link.Cut(false)
			}
		})
		w.during(min(f.lasts, 10*time.Second), history.Event{What: "the server restarts empty", Loses: true, Restarts: true}, func() {
			w.server.Run([]string{"FLUSHALL"})
			w.server.Restart()
			for _, c := range w.clients {
				c.link.Refuse(false)
			}
		})
		return link.Fate{}
	}}

	clockForward = action{what: "the server's clock jumps forward", do: func(w *world, _ *client, _ []byte, f fault) link.Fate {
		over := w.record.fault(history.Event{What: "the server's clock jumps forward", Loses: true}) // keys end early
		w.server.MoveClock(f.lasts)
		over()
		return link.Fate{}
	}}

	clockBack = action{what: "the server's clock jumps back", do: func(w *world, _ *client, _ []byte, f fault) link.Fate {
		w.mu.Lock()
		w.back += f.lasts
		shut := w.back + w.lease + 10*w.pace // a minimum hold time that began earlier may still block the name; see randomDuration
		w.mu.Unlock()
		w.server.MoveClock(-f.lasts)
		w.during(shut, history.Event{What: "the server's clock jumps back"}, nil)
		return link.Fate{}
	}}
)

// all are the faults that a plan draws from. It draws again, overtaken and the damages separately.
var all = []action{
	lateCommand, lateAnswer, lostCommand, lostAnswer, silence, cutAll, still,
	flushed, deleted, emptied, clockForward, clockBack,
}
