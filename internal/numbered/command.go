package numbered

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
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
			l.Runner.Clocks.Learn(l.key, said.now, reply.Asked, received)
			l.pause = 0
			if said.number == 0 { // the server's time wasn't known
				c.write()
				continue
			}
			l.noteFailure(nil)
			c.settle(said, reply.Err, received.Sub(reply.Asked))
			return true
		}
		c.unsure = c.unsure || reply.MaybeRan || reply.HalfRan
		l.noteFailure(reply.Err)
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
			for _, w := range wishes { // their callers are told, and go as if they had left
				l.leave(w)
			}
		}
		l.Runner.Rest(&l.pause, reply.Asked, reply.Err, l.key, nil)
	}
}

// write makes the call, whose copies all have the same ends.
func (c *command) write() {
	now := time.Now()
	server, known := c.Runner.Clocks.At(c.key, now)
	argv := make([]any, 2, 2+4*len(c.wishes))
	argv[0], argv[1] = c.number, (c.life + c.Timeout).Milliseconds()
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
	}
	c.call = script.NewCall(c.wishes[0].On.script, c.wishes[0].On.keys, argv...)
	if slices.ContainsFunc(c.wishes, func(w *wish) bool { return w.Grants }) {
		c.call = c.call.Replicated(c.grants)
	}
}

// grants reports whether one of the answers has to be on replicas.
func (c *command) grants(val any) bool {
	said, _ := readRecord(val)
	for i, w := range c.wishes {
		if w.Grants && i < len(said.answers) && said.answers[i].N == Granted {
			return true
		}
	}
	return false
}

// settle tells the answers. err is nil, or says that replicas don't have them. took is
// how long the last copy took.
func (c *command) settle(said record, err error, took time.Duration) {
	c.keepRecord()
	if said.number != c.number || len(said.answers) != len(c.wishes) {
		c.finish(Reply{Err: fmt.Errorf("%w: the record of this client's commands is that of another", errs.ErrUnavailable), MaybeRan: true}, c.wishes...)
		return
	}
	var again []*wish
	for i, w := range c.wishes {
		switch answer := said.answers[i]; {
		case w.Grants && answer.N == Granted:
			c.finish(Reply{Answer: answer, Asked: c.asked, Err: err, MaybeRan: err != nil}, w)
		case answer.Other != late:
			c.finish(Reply{Answer: answer, Asked: c.asked}, w)
		case c.unsure && passed(c.asked, c.life): // the record of an earlier copy may have gone
			c.finish(Reply{Err: script.ErrNoAnswer, MaybeRan: true}, w)
		case w.Leaving != Delivered && !w.Until.IsZero() && time.Until(w.Until) <= took:
			c.finish(Reply{Err: script.ErrNoAnswer}, w)
		default: // the client's idea of the time was wrong, or its caller waits on
			again = append(again, w)
		}
	}
	c.putBack(again)
}

// end tells that there is no answer.
func (c *command) end(err error) {
	c.keepRecord()
	c.finish(Reply{Err: err, MaybeRan: c.unsure}, c.wishes...)
}

// keepRecord notes how long the record has to stay: until the end of the command's operations,
// and for its whole life if a copy wasn't answered.
func (c *command) keepRecord() {
	stay := quiet + c.Timeout
	if c.unsure {
		stay = max(stay, c.life)
	}
	c.line.number = c.number
	if until := time.Now().Add(stay); until.After(c.keepUntil) {
		c.keepUntil = until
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

//go:embed *.lua
var lua embed.FS

var forgetScript = script.Load(lua, "forget.lua")

// NewScript makes a script of the text of files, between record.lua and perform.lua. They
// define the operations. What may be wanted of one name at the same time stands in one
// script, so that it can travel in one command.
func NewScript(name, files string) *script.Script {
	return script.New(name, script.Read(lua, "record.lua")+files+script.Read(lua, "perform.lua"))
}

// Answer is what an operation returned.
type Answer struct {
	N int64
	// Other is the word that it returned in place of a number, if any.
	Other string
}

const (
	// Granted is the number with which every operation says that it granted something.
	Granted = 1
	// OtherType says that a key holds a value of another type.
	OtherType = "type"
	// OtherValue says that a key holds a value that can't be ours.
	OtherValue = "value"
	// late says that the operation came after its end. Callers never see it.
	late = "late"
)

// record is what a script returned.
type record struct {
	now     int64 // of the server, in ms
	number  uint64
	answers []Answer
}

// readRecord reads the reply of a script; ok is false if it is none.
func readRecord(val any) (r record, ok bool) {
	parts, _ := val.([]any)
	if len(parts) != 3 {
		return r, false
	}
	now, okNow := parts[0].(int64)
	number, okNumber := parts[1].(int64)
	answers, okAnswers := parts[2].(string)
	for text := range strings.FieldsSeq(answers) {
		r.answers = append(r.answers, readAnswer(text))
	}
	r.now, r.number = now, uint64(max(number, 0))
	return r, okNow && okNumber && okAnswers
}

func readAnswer(text string) Answer {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return Answer{N: n}
	}
	return Answer{Other: text}
}
