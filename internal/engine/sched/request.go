package sched

import (
	"embed"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

//go:embed *.lua
var lua embed.FS

// Script defines load_queue. It must precede every script that takes a Request.
var Script = script.Module("queue", script.Read(lua, "ticket.lua", "store.lua", "walk.lua", "queue.lua"))

// QueueKey returns the key of the queue of the clients that wait for key. The queue for a Name.Limit has that
// key, a colon and the limit.
func QueueKey(key string) string { return keys.Private(key, "queue") }

// Mode is what a command does with the queue.
type Mode string

// The modes of queue.lua. An attempt that is refused keeps or gets a ticket in all of the first three.
const (
	// Wait takes only what the tickets ahead can't use.
	Wait Mode = "wait"
	// Keep also takes what the same command has released. It is for a client in its time slice.
	Keep Mode = "keep"
	// Take takes whatever is free. It is for a call that doesn't wait, while no caller of its client does.
	Take Mode = "take"
	// Offer is no attempt: it only offers what is free to the queue.
	Offer Mode = "offer"
	// Leave is Offer, after the client's ticket is removed.
	Leave Mode = "leave"
)

// Request is the arguments of queue.lua. With the zero value a script ignores the queue.
type Request struct {
	Mode Mode
	// Pause is the least time between two offers to the outsiders.
	Pause time.Duration

	name      Name
	clientID  string
	clustered bool
	gap       time.Duration // the grace of the outsiders; 0 if subscribers can't be counted
	arrival   int64         // the Status.Arrival at which a missing ticket is restored; 0 sends it to the back
	// The rest of the ticket; see ticket.lua. Times count from when the script runs.
	demand                 int64
	useful, expires, grace time.Duration
	own, shared            bool
}

// Expires returns how long the ticket of an attempt lasts without another attempt. That ends with the last wait of its callers.
func (r *Request) Expires() time.Duration { return r.expires }

// NewCall is script.NewCall with the arguments of r after argv.
func (r *Request) NewCall(s *script.Script, keys []string, argv ...any) script.Call {
	return script.Call{Script: s, Keys: keys, Args: r.Args(argv...)}
}

// Args returns argv and then the two arguments of r, unless r is zero: the key of the queue, and a text for open in queue.lua.
func (r *Request) Args(argv ...any) script.Args {
	if r.Mode == "" {
		return script.ArgsOf(argv...)
	}
	text := append(append(make([]byte, 0, 256), r.Mode...), ' ')
	for _, n := range [...]int64{r.gap.Milliseconds(), r.Pause.Milliseconds(), bit(r.clustered), r.name.Limit, r.arrival} {
		text = append(strconv.AppendInt(text, n, 10), ' ')
	}
	for _, n := range [...]int64{
		1, r.demand, r.useful.Milliseconds(), r.expires.Milliseconds(), r.grace.Milliseconds(), bit(r.own), bit(r.shared),
	} {
		text = append(strconv.AppendInt(text, max(n, 0), 10), ',')
	}
	text = strconv.AppendInt(append(text, "0,0 "...), int64(len(r.clientID)+len(r.name.Variant)), 10)
	for _, part := range [...]string{" ", r.clientID, r.name.Variant, r.name.Channel} {
		text = append(text, part...)
	}
	keyAt := len(text)
	text = append(keys.AppendPrivate(text, r.name.Key), "queue"...)
	if r.name.Limit != 0 {
		text = strconv.AppendInt(append(text, ':'), r.name.Limit, 10)
	}
	return script.ArgsOf(make(script.Args, 0, 256).With(argv...), text[keyAt:], text[:keyAt]) // only the result is on the heap
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
