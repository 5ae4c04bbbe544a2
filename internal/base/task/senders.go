package task

// maxIdleSenders bounds the goroutines that remain after a burst, while some sender keeps waiting for a lock.
const maxIdleSenders = 128

// senders are the goroutines of Send. Group.mu guards them.
type senders struct {
	busy int
	idle []chan func() // each has one slot, and is closed to end its goroutine
}

// Send is Go for a function that sends commands. A new goroutine would have to grow its stack for go-redis, so Send reuses
// the goroutines of earlier functions. Those wait only while another function of Send is running, so an idle client has none.
func (g *Group) Send(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	s := &g.senders
	s.busy++
	if last := len(s.idle) - 1; last >= 0 {
		s.idle[last] <- f
		s.idle = s.idle[:last]
	} else {
		g.wg.Add(1)
		go g.serve(f)
	}
	return true
}

// serve runs f, and then the functions that Send passes to it.
func (g *Group) serve(f func()) {
	defer g.wg.Done()
	defer func() {
		if f != nil { // it has called runtime.Goexit
			g.finish(nil)
		}
	}()
	GrowStack()
	var next chan func()
	for f != nil {
		f()
		f = nil // so that an idle goroutine keeps nothing reachable
		if g.finish(&next) {
			f = <-next
		}
	}
}

// finish records the end of a function, and reports whether its goroutine should wait for the next one on *next. It doesn't if
// next is nil.
func (g *Group) finish(next *chan func()) (waits bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &g.senders
	s.busy--
	if s.busy == 0 {
		s.dismiss()
	}
	if next == nil || s.busy == 0 || len(s.idle) == maxIdleSenders || g.ctx.Err() != nil {
		return false
	}
	if *next == nil {
		*next = make(chan func(), 1)
	}
	s.idle = append(s.idle, *next)
	return true
}

// dismiss ends the idle goroutines.
func (s *senders) dismiss() {
	for _, next := range s.idle {
		close(next)
	}
	s.idle = s.idle[:0]
}
