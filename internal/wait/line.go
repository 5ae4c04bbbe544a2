package wait

import (
	"container/list"
	"fmt"
	"sync"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// lines are where goroutines of one client stand that want the same. Only the first of each asks
// Redis. The mutex guards all of them.
type lines struct {
	mu    sync.Mutex
	byKey map[lineKey]*line
}

// lineKey is a name, and the number of permits that is wanted of it.
type lineKey struct {
	name   string
	wanted int64
}

// line is there as long as somebody stands in it.
type line struct {
	key    lineKey
	places list.List     // of *place, the first one first
	sub    Subscription  // nil: nobody listens yet
	poke   chan struct{} // one slot: wakes the first where no message will

	out Outcome // what Redis answered last
	err error   // or why it didn't
}

// place is one waiter's place in a line.
type place struct {
	line  *line
	at    *list.Element
	first bool          // from the beginning
	turn  chan struct{} // closed when it is first
}

var errNoAnswerYet = fmt.Errorf("%w: no answer yet", errs.ErrUnavailable)

// stand reports whether somebody stands in a line.
func (ls *lines) stand(key lineKey) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.byKey[key] != nil
}

// join returns a place at the end of a line. If nobody stands there, out and err are what is known.
func (ls *lines) join(key lineKey, out Outcome, err error) *place {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byKey[key]
	if l == nil {
		if ls.byKey == nil {
			ls.byKey = make(map[lineKey]*line)
		}
		l = &line{key: key, poke: make(chan struct{}, 1), out: out, err: err}
		ls.byKey[key] = l
	}
	p := &place{line: l, first: l.places.Len() == 0, turn: make(chan struct{})}
	if p.first {
		close(p.turn)
	}
	p.at = l.places.PushBack(p)
	return p
}

// leave gives a place up. Whoever is next then asks: this is how a wake-up is handed on.
func (ls *lines) leave(p *place) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := p.line
	first := l.places.Front() == p.at
	l.places.Remove(p.at)
	next := l.places.Front()
	switch {
	case next == nil:
		delete(ls.byKey, l.key)
		if l.sub != nil {
			l.sub.Close()
		}
	case first:
		close(next.Value.(*place).turn)
	}
}

// listening returns the subscription of a line if it stands, else nil.
func (ls *lines) listening(p *place) Subscription {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if sub := p.line.sub; sub != nil && task.IsClosed(sub.Ready()) {
		return sub
	}
	return nil
}

// listen returns the subscription of a line, and makes it if there is none.
func (ls *lines) listen(p *place, subscribe func(string) Subscription, channel string) Subscription {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if p.line.sub == nil {
		p.line.sub = subscribe(channel)
	}
	return p.line.sub
}

// learn notes what Redis answered the first in line. An error that asking again won't mend
// concerns that one caller, not the name.
func (ls *lines) learn(p *place, out Outcome, err error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	switch {
	case out.Granted:
		p.line.err = nil
	case err == nil || script.Temporary(err):
		p.line.out, p.line.err = out, err
	}
}

// known is what Redis answered last.
func (ls *lines) known(p *place) (Outcome, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return p.line.out, p.line.err
}

// Freed tells all lines of a name that permits came free of which no notification tells.
func (l *Loop) Freed(name string) {
	l.freed.Add(1) // first: a caller that isn't in line yet looks at it when it is
	l.lines.mu.Lock()
	defer l.lines.mu.Unlock()
	for k, line := range l.lines.byKey {
		if k.name != name {
			continue
		}
		task.Wake(line.poke)
	}
}
