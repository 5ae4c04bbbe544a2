package numbered

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// A command carries at most so many operations, and so many arguments unless it is one
// operation: Redis does nothing else meanwhile.
const (
	maxOperations = 100
	maxArgs       = 1000
)

// wish is an operation on its way.
type wish struct {
	Operation
	reply chan Reply // one slot: gets the one reply for the caller, under Client.mu
	left  bool       // that reply says Left
}

// line is what a client wants of one name. One goroutine serves it as long as there is
// something to do.
type line struct {
	*Client
	key string

	// Guarded by Client.mu.
	served  bool
	waiting []*wish // not in flight
	failed  error   // why the last copy wasn't answered; only the serving goroutine writes it

	// These belong to the serving goroutine, and to the sweeper while there is none.
	pause     script.Pause // before the next copy
	number    uint64       // of the last command that may have run
	keepUntil time.Time    // until then a copy may arrive, and has to find the record
}

// serve sends commands until nothing waits.
func (l *line) serve() {
	open := true
	for wishes := l.next(); len(wishes) > 0; wishes = l.next() {
		if open {
			open = l.send(wishes)
		} else {
			l.finish(Reply{Err: errs.ErrClosed}, wishes...)
		}
	}
}

// next takes the wishes that travel together: the first that waits, and those behind it
// that its script can do. If there are none the line is no longer served.
func (l *line) next() []*wish {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, args := 0, 0
	for _, w := range l.waiting {
		args += len(w.Args)
		if n > 0 && (n == maxOperations || args > maxArgs || w.On.script != l.waiting[0].On.script) {
			break
		}
		n++
	}
	wishes := slices.Clone(l.waiting[:n])
	l.waiting, l.served = slices.Delete(l.waiting, 0, n), n > 0
	return wishes
}

// putBack has wishes that surely haven't run wait again, in front of the others, unless
// nobody wants them any more.
func (l *line) putBack(wishes []*wish) {
	var wanted, unwanted []*wish
	l.mu.Lock()
	for _, w := range wishes {
		if w.left && w.Leaving != Delivered {
			unwanted = append(unwanted, w)
		} else {
			wanted = append(wanted, w)
		}
	}
	l.waiting = slices.Insert(l.waiting, 0, wanted...)
	l.mu.Unlock()
	l.finish(Reply{Err: cmp.Or(l.failed, ErrNoAnswer)}, unwanted...)
}

// finish tells what became of wishes: their callers, or Settled of those who have left.
func (l *line) finish(reply Reply, wishes ...*wish) {
	for _, w := range wishes {
		l.mu.Lock()
		left := w.left
		if !left {
			w.reply <- reply
		}
		l.mu.Unlock()
		if left && w.Settled != nil {
			w.Settled(reply)
		}
	}
}

// leave makes the reply for a caller that leaves, unless one came a moment ago. It takes the
// wish back if that is still possible, and reports whether it did.
func (l *line) leave(w *wish) (takenBack bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.left || len(w.reply) > 0 {
		return false
	}
	if i := slices.Index(l.waiting, w); i >= 0 && w.Leaving != Delivered {
		l.waiting, takenBack = slices.Delete(l.waiting, i, i+1), true
	}
	w.left = true
	w.reply <- Reply{Left: true, MaybeRan: !takenBack, Err: l.failed}
	return takenBack
}

func (l *line) noteFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed = err
}

const (
	// quiet is how long a name has to rest, after the end of its last command, until its record
	// is removed.
	quiet = time.Second / 4
	// sweepAtOnce is how many records are removed in one pipeline.
	sweepAtOnce = 500
)

// sweep removes the records of names that nobody uses: a million names that were used once
// would fill Redis' memory otherwise. It ends when all names are forgotten, or the client is
// closed: what is left then expires.
func (c *Client) sweep() {
	for done := false; !done && task.Sleep(quiet, c.Tasks.Done()); {
		var calls []script.Call
		calls, done = c.forgetIdle()
		for some := range slices.Chunk(calls, sweepAtOnce) {
			c.Runner.Batch(context.Background(), some) // what fails stays until it expires
		}
	}
}

// forgetIdle forgets the names that have rested for a while, and makes the calls that
// remove their records. It reports whether no name is left.
func (c *Client) forgetIdle() (calls []script.Call, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for key, l := range c.lines {
		if l.served || now.Before(l.keepUntil) {
			continue
		}
		delete(c.lines, key)
		if l.number > 0 {
			calls = append(calls, script.NewCall(forgetScript, []string{c.record(key)}, l.number))
		}
	}
	return calls, len(c.lines) == 0
}
