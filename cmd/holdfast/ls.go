package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

type lsCmd struct {
	All     bool    `help:"Show fenced locks that are free, too: their tokens stay in Redis."`
	Held    bool    `help:"Show only what somebody holds, or what stays taken for its minimum time."`
	Stuck   bool    `help:"Show only what is held without expiry: it stays taken even if its holder is dead."`
	Sort    lsOrder `placeholder:"name|time|waiting" help:"Order: by name (default), the longest time left first, or the most waiting first."`
	JSON    bool    `name:"json" help:"One JSON object per line."`
	Pattern string  `arg:"" optional:"" default:"*" help:"Names to show, a pattern of Redis: h*llo, h?llo, h[ae]llo. Default: all."`
}

// Help is what kong shows below the summary.
func (lsCmd) Help() string {
	return `Shows locks, semaphores, latches and rate limiters, whoever put them there: Go, Java, or holdfast run. Redis is asked with SCAN and pipelines, so that it serves others meanwhile. Each line is of one moment, all together are not. Names are whole keys: with WithPrefix("app:") those of a service are app:*.

What looks the same in Redis has one name here: a lock may be fair if nobody waits for it, a counter may be a semaphore, a latch, or a number of another program's. Bytes of names that can't be printed are shown as \xff.

"2 listening" means that two processes wait for this name, or watch it. A plain semaphore doesn't record who has its permits: --held and --stuck leave it out. Locks of holdfast and Redisson always expire. One that --stuck shows was written by another program, or somebody removed its expiry. Permits without expiry are usual in Redisson: look whether their holders live. With --json, names come in the order in which Redis has them, unless there is --sort.

Exit code: 0, also if there is nothing; 77 if Redis refused, or names may not be read: the others are shown, and one line says how many those are; 69 if it gave no answer; 64 for wrong usage.

Examples:

  holdfast ls 'app:*'
  holdfast ls --held --sort waiting     # what do most processes wait for?
  holdfast ls --stuck                   # what doesn't come free by itself?
  holdfast ls --json | jq -r 'select(.held) | .name'`
}

// Run implements the command.
func (c *lsCmd) Run(p *program) error {
	return p.withClient(func(s *session) error {
		var shown []holdfast.Info
		var failed error // of the first name that could not be read
		matched, unread := 0, 0
		for info, err := range s.client.Locks(s.ctx, c.Pattern) {
			switch {
			case err != nil && info.Name != "":
				unread++
				failed = cmp.Or(failed, err)
				continue
			case err != nil:
				return err
			}
			matched++
			switch {
			case !c.wants(info):
			case c.JSON && c.Sort == "": // at once: there may be millions
				if err := writeJSON(p.stdout, info); err != nil {
					return err
				}
			default:
				shown = append(shown, info)
			}
		}
		slices.SortFunc(shown, c.Sort.compare)
		if err := c.write(p, shown); err != nil {
			return err
		}
		if len(shown) == 0 && failed == nil && !c.JSON {
			p.say("%s", c.whyNothing(s, matched))
		}
		if unread > 1 {
			failed = fmt.Errorf("%d names can't be read, the first: %w", unread, failed)
		}
		return failed
	})
}

// wants reports whether the flags ask for i.
func (c *lsCmd) wants(i holdfast.Info) bool {
	switch {
	case c.Stuck:
		return isStuck(i)
	case c.Held:
		return i.Held()
	}
	return c.All || i.Kind != holdfast.KindFencedLock || i.Held() || i.QueueLen > 0
}

// write shows a table, on a terminal with the total below it, or JSON.
func (c *lsCmd) write(p *program, shown []holdfast.Info) error {
	table := newTable(p.stdout, "NAME", "KIND", "STATE")
	held := 0
	for _, i := range shown {
		if c.JSON {
			if err := writeJSON(p.stdout, i); err != nil {
				return err
			}
			continue
		}
		table.row(text(i.Name), string(i.Kind), state(i))
		if i.Held() {
			held++
		}
	}
	err := table.flush()
	if err == nil && table.rows > 0 && isTerminal(p.stdout) {
		_, err = fmt.Fprintf(p.stdout, "%s, %d held\n", countNames(len(shown)), held)
	}
	return err
}

// whyNothing says why the list is empty, though matched names fit the pattern.
func (c *lsCmd) whyNothing(s *session, matched int) string {
	switch {
	case matched > 0 && c.Stuck:
		return countNames(matched) + " found, none held without expiry"
	case matched > 0 && c.Held:
		return countNames(matched) + " found, none held"
	case matched > 0:
		return countNames(matched) + " found, only free fenced locks: --all shows them"
	case c.Pattern == "*":
		return "there are no locks or other primitives in this Redis database"
	}
	nothing := fmt.Sprintf("no name matches '%s'", text(c.Pattern))
	if strings.ContainsAny(c.Pattern, `*?[\`) {
		return nothing
	}
	longer := c.Pattern + "*"
	for _, err := range s.client.Locks(s.ctx, longer) {
		if err == nil { // else there is no hint
			return fmt.Sprintf("%s; did you mean '%s'?", nothing, text(longer))
		}
	}
	return nothing
}

func countNames(n int) string {
	if n == 1 {
		return "1 name"
	}
	return fmt.Sprintf("%d names", n)
}

// state is the last column: what the keys say, and who listens beyond those that they name.
func state(i holdfast.Info) string {
	parts := i.Details()
	if !i.IsLock() && isStuck(i) {
		parts = append(parts, "some without expiry")
	}
	if i.Listeners > namedWaiters(i) {
		parts = append(parts, fmt.Sprintf("%d listening", i.Listeners))
	}
	return strings.Join(parts, ", ")
}

// isStuck reports whether i is held without expiry, or one of its permits is.
func isStuck(i holdfast.Info) bool {
	forever := func(p holdfast.HeldPermit) bool { return p.Expires.IsZero() }
	return i.IsLock() && i.Held() && i.TTL < 0 || slices.ContainsFunc(i.Permits, forever)
}

// namedWaiters is how many waiters stand in Redis. Those of a plain lock only listen.
func namedWaiters(i holdfast.Info) int64 {
	return int64(i.QueueLen + len(i.Writers) + len(i.Readers))
}

// lsOrder is name, time or waiting; empty if the user didn't choose.
type lsOrder string

// UnmarshalText implements encoding.TextUnmarshaler.
func (o *lsOrder) UnmarshalText(b []byte) error {
	switch *o = lsOrder(b); *o {
	case "name", "time", "waiting":
		return nil
	}
	return fmt.Errorf("%q is no order: use name, time or waiting", b)
}

// compare puts first what needs attention first. Names decide where that is equal.
func (o lsOrder) compare(a, b holdfast.Info) int {
	first := 0
	switch o {
	case "time":
		first = cmp.Compare(timeLeft(b), timeLeft(a))
	case "waiting":
		first = cmp.Compare(max(b.Listeners, namedWaiters(b)), max(a.Listeners, namedWaiters(a)))
	}
	return cmp.Or(first, strings.Compare(a.Name, b.Name))
}

// timeLeft is how long i stays as it is if nobody renews it. Numbers and limiters usually have no
// expiry: they come last.
func timeLeft(i holdfast.Info) time.Duration {
	if isStuck(i) {
		return math.MaxInt64
	}
	return i.TTL
}
