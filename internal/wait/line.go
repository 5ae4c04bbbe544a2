package wait

import (
	"cmp"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// lineKey is a name, and the number of permits that is wanted of it.
type lineKey struct {
	name   string
	wanted int64
}

// line is where goroutines of one client stand that want the same. Only the one that has the
// turn asks Redis. A line is there as long as somebody stands in it.
type line struct {
	key lineKey
	// turn has one slot, which is full while somebody has the turn. The others wait to fill it,
	// and a channel serves them in the order of their arrival.
	turn chan struct{}
	poke chan struct{} // one slot: wakes the one that has the turn where no message will
	sub  Subscription  // belongs to the one that has the turn; nil: nobody listens yet

	// Guarded by Loop.mu.
	length int
	known  answer // the last one that anybody got
}

// hasLine reports whether somebody stands in a line.
func (l *Loop) hasLine(key lineKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines[key] != nil
}

// join puts a waiter at the end of a line. If nobody stands there it has the turn at once, and
// its answer is what is known. A key without a name gives it a line of its own.
func (w *waiter) join(key lineKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lines == nil {
		w.lines = make(map[lineKey]*line)
	}
	if w.line = w.lines[key]; w.line == nil {
		w.line = &line{key: key, turn: make(chan struct{}, 1), poke: make(chan struct{}, 1), known: w.answer}
		w.line.turn <- struct{}{}
		w.hasTurn = true
	}
	if key.name != "" {
		w.lines[key] = w.line
	}
	w.line.length++
}

// leaveLine passes the turn on, if the waiter has it. The next one then asks: this is how a
// wake-up is handed on.
func (w *waiter) leaveLine() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hasTurn {
		<-w.line.turn
	}
	if w.line.length--; w.line.length == 0 {
		delete(w.lines, w.line.key)
		if w.line.sub != nil {
			w.line.sub.Close()
		}
	}
}

// awaitTurn waits for the turn. If the wait is over before, it returns why, with what Redis
// has told the line.
func (w *waiter) awaitTurn() error {
	select {
	case w.line.turn <- struct{}{}:
		w.hasTurn = true
		return nil
	case <-w.ctx.Done():
	case <-w.Closed:
	case <-w.over:
	}
	w.mu.Lock()
	w.answer = w.line.known
	w.mu.Unlock()
	return cmp.Or(w.interrupted(), w.result())
}

// tellLine notes the waiter's answer for those behind it. An error that asking again won't mend
// concerns that one caller, not the name.
func (w *waiter) tellLine() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.out.Granted:
		w.line.known.err = nil
	case w.err == nil || script.Temporary(w.err):
		w.line.known = w.answer
	}
}

// Freed tells all lines of a name that permits came free of which no notification tells.
func (l *Loop) Freed(name string) {
	l.freed.Add(1) // first: a caller that isn't in line yet looks at it when it is
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, line := range l.lines {
		if key.name == name {
			task.Wake(line.poke)
		}
	}
}
