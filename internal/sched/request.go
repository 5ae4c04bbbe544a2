package sched

import (
	_ "embed"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// Script defines open_queue. It must precede every script that takes a Request.
//
//go:embed queue.lua
var Script string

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
	// The rest of the ticket; see parse in queue.lua. Times count from when the script runs.
	demand                 int64
	useful, expires, grace time.Duration
	own, shared            bool
}

// Append appends the three arguments of r to argv, unless r is zero.
func (r *Request) Append(argv ...any) []any {
	if r.Mode == "" {
		return argv
	}
	text := append(append(make([]byte, 0, 160), r.Mode...), ' ')
	add := func(n int64, separator byte) { text = append(strconv.AppendInt(text, max(n, 0), 10), separator) }
	add(r.gap.Milliseconds(), ' ')
	add(r.Pause.Milliseconds(), ' ')
	add(bit(r.clustered), ' ')
	for _, n := range [...]int64{
		1, r.demand, r.useful.Milliseconds(), r.expires.Milliseconds(), r.grace.Milliseconds(), bit(r.own), bit(r.shared),
	} {
		add(n, ',')
	}
	text = append(append(append(text, "0,0 "...), r.clientID...), r.name.Variant...)
	key := QueueKey(r.name.Key)
	if r.name.Limit != 0 {
		key += ":" + strconv.FormatInt(r.name.Limit, 10)
	}
	return append(argv, key, r.name.Channel, string(text))
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
