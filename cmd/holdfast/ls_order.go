package main

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// compare sorts the list. With --jobs, the status comes first, unless --sort is given.
func (c *lsCmd) compare(a, b holdfast.Info) int {
	if c.Jobs && c.Sort == "" {
		return cmp.Or(cmp.Compare(urgency(b), urgency(a)), strings.Compare(a.Name, b.Name))
	}
	return c.Sort.compare(a, b)
}

// urgency returns the sort key for --jobs.
func urgency(i holdfast.Info) int {
	switch {
	case i.Job == nil: // the record has just expired
	case !i.Job.OverdueSince.IsZero():
		return 2
	case !i.Job.FailingSince.IsZero():
		return 1
	}
	return 0
}

// lsOrder is the value of --sort: name, age, time or waiting. It is empty if the flag is absent.
type lsOrder string

// UnmarshalText implements encoding.TextUnmarshaler.
func (o *lsOrder) UnmarshalText(b []byte) error {
	*o = lsOrder(b)
	switch *o {
	case "name", "age", "time", "waiting":
		return nil
	}
	return fmt.Errorf("unknown order %q: use name, age, time or waiting", b)
}

// compare sorts by the chosen order, and breaks ties by name.
func (o lsOrder) compare(a, b holdfast.Info) int {
	byOrder := 0
	switch o {
	case "age":
		byOrder = cmp.Compare(b.Age(), a.Age())
	case "time":
		byOrder = cmp.Compare(timeLeft(b), timeLeft(a))
	case "waiting":
		byOrder = cmp.Compare(waiters(b), waiters(a))
	}
	return cmp.Or(byOrder, strings.Compare(a.Name, b.Name))
}

// timeLeft returns the sort key for --sort time. Holds without expiry sort first.
// Counters and limiters, which usually have no expiry, sort last.
func timeLeft(i holdfast.Info) time.Duration {
	if i.NeverExpires() {
		return math.MaxInt64
	}
	return i.TTL
}

// waiters returns the sort key for --sort waiting. The standbys of a job don't count.
func waiters(i holdfast.Info) (n int) {
	if i.Job == nil {
		return max(int(i.Listeners), i.Waiting())
	}
	for _, w := range i.SlowWaits {
		if !w.Expected && w.Staleness() == "" {
			n += w.Count
		}
	}
	return n
}
