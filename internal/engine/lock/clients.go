package lock

import (
	"context"
	"embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// The exclusive line has one ticket in the queue of clients, which package sched describes. A spin lock has no
// channel, and so no queue. The queue of a fair lock is Redisson's (fair.go).

//go:embed *.lua
var lua embed.FS

// QueueScript must precede a script whose arguments end with those of Args.Clients.
var QueueScript = sched.Script + script.Read(lua, "lib_clients.lua")

// LoadQueued is script.Load for such a script.
func LoadQueued(files embed.FS, names ...string) *script.Script {
	return script.New(names[len(names)-1], QueueScript+script.Read(files, names...))
}

var offerScript = LoadQueued(lua, "offer.lua")

func offerCall(a Args) script.Call {
	return a.Clients.NewCall(offerScript, []string{a.Key})
}

// name returns the lock of a command, as package sched identifies it.
func (a *Args) name() sched.Name { return sched.Name{Key: a.Key, Channel: a.Channel} }

// queueAttemptLocked makes c, an acquire of the exclusive line, use the queue if anybody waits.
func (e *entry) queueAttemptLocked(now time.Time, c *command) {
	l := c.line
	mode := sched.Wait
	usesQueue := l.blocking > 0 || l.contender.IsQueued()
	if e.claim.owned || c.args.Channel == "" || !usesQueue {
		return
	}
	if l.blocking == 0 {
		mode = sched.Take
	}
	c.args.Clients = l.contender.Attempt(now, c.args.name(), mode, 1)
}

// queueReleaseLocked makes c, a release, offer the lock to the queue. The outsiders get a turn after each time slice.
func (e *entry) queueReleaseLocked(c *command) {
	if c.args.Channel != "" {
		roundTrip := e.svc.Runner.RoundTrip()
		c.args.Clients = e.svc.Scheduler.Request(c.args.name(), sched.Offer)
		c.args.Clients.Pause = e.claim.slice + sched.Gap(roundTrip)
	}
}

// leaveCommandLocked returns a command that removes the ticket of an exclusive line in which nobody waits, or nil. It
// isn't retried: a ticket that stays costs the other clients one grace at most.
func (e *entry) leaveCommandLocked() *command {
	l := e.lineLocked(lineExclusive)
	if l == nil || l.blocking > 0 || !l.contender.IsQueued() {
		return nil
	}
	name := l.contender.Name()
	return e.newCommand(command{kind: cmdLeave, build: offerCall, args: Args{Key: name.Key, Channel: name.Channel, Clients: l.contender.Leave(name)}})
}

// followUp checks on the offers that a command has made. It needs no entry.
func followUp(svc *core.Services, name sched.Name, status sched.Status) {
	if status == (sched.Status{}) {
		return
	}
	svc.Scheduler.FollowUp(name.Queue(), status, func() {
		reply := svc.Runner.Once(context.Background(), offerCall(Args{Key: name.Key, Clients: svc.Scheduler.Request(name, sched.Offer)}))
		text, _ := reply.Val.(string) // after an error, the polls of the waiters move the queue on
		followUp(svc, name, sched.ParseStatus(text))
	})
}
