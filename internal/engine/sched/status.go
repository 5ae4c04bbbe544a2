package sched

import (
	"strconv"
	"strings"
	"time"
)

// Place is where a client stands in a queue. A positive one counts from the front.
type Place int

// The places that have a meaning of their own.
const (
	// Reader stands for the readers of a lock, whose tickets have no order. No status has it.
	Reader Place = -2
	// Denied means that the queue can't be used, for a reason that won't pass by itself.
	Denied Place = -1
	// Unqueued means that the client has no ticket.
	Unqueued Place = 0
	// Front is the first ticket.
	Front Place = 1
)

// Status is the reply of queue.lua, whose text is the fields, separated by commas. Arrival follows Place after an @,
// a leading ! stands for IsUnpublished, and a leading ? for HasSilentRival.
// The zero value stands for a script that didn't use the queue.
type Status struct {
	Place Place
	// Arrival orders the tickets. It is 0 or absent unless this command has added the ticket or moved it to the back.
	Arrival int64
	// OfferEnds is when the first offer lapses, or a ticket that holds back free permits expires. It is 0 if there is
	// neither.
	OfferEnds time.Duration
	// CheckIn is when the offers that this command made have lapsed, or 0 if it made none.
	CheckIn time.Duration
	// ListenIn is how much longer the queue counts as moving. Until then every release is likely to make an offer.
	ListenIn time.Duration
	// DueIn estimates when the permits of a limiter reach this place. It is 0 or absent if that isn't known.
	DueIn time.Duration
	// IsUnpublished means that Redis has refused a PUBLISH of this command.
	IsUnpublished bool
	// HasSilentRival means that Redis has lately refused a PUBLISH of an earlier command on this queue; see rivals.go.
	// It is false if IsUnpublished is true.
	HasSilentRival bool
}

// Unoffered is the status of a command that has freed a name without using the queue. It is followed up at once.
var Unoffered = Status{CheckIn: time.Nanosecond}

// ParseStatus parses a status. It returns the zero value if text isn't one.
func ParseStatus(text string) Status {
	if text == "" {
		return Status{}
	}
	text, isUnpublished := strings.CutPrefix(text, "!")
	text, hasSilentRival := strings.CutPrefix(text, "?")
	var n [5]int64
	var arrival int64
	for i := range n {
		if i == len(n)-1 && text == "" { // the last field is optional
			break
		}
		field, rest, _ := strings.Cut(text, ",")
		if place, at, ok := strings.Cut(field, "@"); ok && i == 0 {
			value, err := strconv.ParseInt(at, 10, 64)
			if err != nil {
				return Status{}
			}
			field = place
			arrival = value
		}
		value, err := strconv.ParseInt(field, 10, 32)
		if err != nil {
			return Status{}
		}
		n[i] = value
		text = rest
	}
	const ms = time.Millisecond
	return Status{
		Place:          Place(n[0]),
		Arrival:        arrival,
		OfferEnds:      time.Duration(n[1]) * ms,
		CheckIn:        time.Duration(n[2]) * ms,
		ListenIn:       time.Duration(n[3]) * ms,
		DueIn:          time.Duration(n[4]) * ms,
		IsUnpublished:  isUnpublished,
		HasSilentRival: hasSilentRival,
	}
}
