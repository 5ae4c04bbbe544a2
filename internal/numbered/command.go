package numbered

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
)

// command is a numbered request: operations that travel together.
type command struct {
	*line
	wishes []*wish
	number uint64
	call   script.Call
	asked  time.Time // before the first copy that may have run
	// unsure: a copy that wasn't answered may have run, or may run yet.
	unsure bool
}

// send sends a command until it is known what became of it, or until nobody wants to
// know. It reports whether to go on: not if the client is closed and Redis doesn't
// answer. What surely hasn't run is wanted again.
func (l *line) send(wishes []*wish) bool {
	c := &command{line: l, wishes: wishes, number: l.last.Add(1)}
	c.write()
	for {
		reply := l.Runner.Once(context.Background(), c.call)
		received := time.Now()
		if !c.unsure {
			c.asked = reply.Asked
		}
		if said, ok := readRecord(reply.Val); ok && (reply.Err == nil || errors.Is(reply.Err, errs.ErrNotReplicated)) {
			l.Clocks.Learn(l.key, said.now, reply.Asked, received)
			l.pause = 0
			if said.number == 0 { // the server's time wasn't known
				c.write()
				continue
			}
			l.note(nil)
			c.settle(said, reply.Err, received.Sub(reply.Asked))
			return true
		}
		c.unsure = c.unsure || reply.MaybeRan || reply.HalfRan
		l.note(reply.Err)
		closed := l.Tasks.Context().Err() != nil
		switch {
		case reply.Err == nil:
			c.end(fmt.Errorf("%w: %v is no answer of a numbered script", errs.ErrDenied, reply.Val))
			return true
		case !reply.Unanswered():
			c.end(reply.Err)
			return !closed
		case closed:
			c.end(fmt.Errorf("%w: %w", errs.ErrClosed, reply.Err))
			return false
		case !c.unsure:
			l.putBack(wishes)
			l.Runner.Rest(&l.pause, reply.Asked, reply.Err, l.key, nil)
			return true
		case !c.wanted(), passed(c.asked, c.life):
			c.end(reply.Err)
			return true
		case !script.Temporary(reply.Err) && passed(c.asked, l.Timeout):
			// An error that nobody knows, as that of a proxy: it may never end.
			l.dismiss(wishes, reply.Err)
		}
		l.Runner.Rest(&l.pause, reply.Asked, reply.Err, l.key, nil)
	}
}

// write makes the call, whose copies all have the same ends.
func (c *command) write() {
	now := time.Now()
	server, known := c.Clocks.At(c.key, now)
	argv := make([]any, 2, 2+4*len(c.wishes))
	argv[0], argv[1] = c.number, (c.life + c.Timeout).Milliseconds()
	replicated := false
	for _, w := range c.wishes {
		end := int64(0)
		if known {
			left := c.Timeout
			if !w.Until.IsZero() && w.Leaving != Delivered {
				left = min(left, w.Until.Sub(now))
			}
			end = server + left.Milliseconds()
		}
		argv = append(append(argv, end, len(w.Args), w.Do), w.Args...)
		replicated = replicated || w.Grants != nil
	}
	c.call = script.NewCall(c.wishes[0].On.script, c.wishes[0].On.keys, argv...)
	if replicated {
		c.call = c.call.Replicated(c.grants)
	}
}

// grants reports whether one of the answers has to be on replicas.
func (c *command) grants(val any) bool {
	said, _ := readRecord(val)
	for i, w := range c.wishes {
		if w.Grants != nil && i < len(said.answers) && said.answers[i] != late && w.Grants(readAnswer(said.answers[i])) {
			return true
		}
	}
	return false
}

// settle tells the answers. err is nil, or says that replicas don't have them. took is
// how long the last copy took.
func (c *command) settle(said record, err error, took time.Duration) {
	c.expectStrays()
	if said.number != c.number || len(said.answers) != len(c.wishes) {
		c.finishAll(c.wishes, Reply{Err: fmt.Errorf("%w: the record of this client's commands is that of another", errs.ErrUnavailable), MaybeRan: true})
		return
	}
	var again []*wish
	for i, w := range c.wishes {
		answer := said.answers[i]
		switch {
		case answer != late:
			reply := Reply{Answer: readAnswer(answer), Asked: c.asked}
			if w.Grants != nil && w.Grants(reply.Answer) {
				reply.Err, reply.MaybeRan = err, err != nil
			}
			c.finish(w, reply)
		case c.unsure && passed(c.asked, c.life): // the record of an earlier copy may have gone
			c.finish(w, Reply{Err: c.unavailable().Err, MaybeRan: true})
		case w.Leaving != Delivered && !w.Until.IsZero() && time.Until(w.Until) <= took:
			c.finish(w, c.unavailable())
		default: // the client's idea of the time was wrong, or its caller waits on
			again = append(again, w)
		}
	}
	c.putBack(again)
}

// end tells that there is no answer.
func (c *command) end(err error) {
	c.expectStrays()
	c.finishAll(c.wishes, Reply{Err: err, MaybeRan: c.unsure})
}

// expectStrays notes that the record has to stay for copies that weren't answered.
func (c *command) expectStrays() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.line.number, c.used = c.number, time.Now()
	if c.unsure {
		c.strays = c.used.Add(c.life)
	}
}

// wanted reports whether somebody wants to know what becomes of the command.
func (c *command) wanted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.wishes, func(w *wish) bool { return !w.left || w.Leaving != Dropped })
}

// passed reports whether d has passed since t, on the monotonic clock or the wall
// clock: the first stands still while the machine sleeps.
func passed(t time.Time, d time.Duration) bool {
	now := time.Now()
	return now.Sub(t) >= d || now.Round(0).Sub(t.Round(0)) >= d
}
