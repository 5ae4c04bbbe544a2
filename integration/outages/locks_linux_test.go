package outages

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// margin is how long after a call has ended without an answer what it sent may still run.
const margin = 2 * time.Second

// operation is what an outage interrupts of somebody's work with a lock.
type operation struct {
	name string
	// holds is how often the caller is in when the outage begins.
	holds int
	// act is the call that meets the outage. It returns what it took besides.
	act func(w *work) (held, error)
	// again is called when the link is back, with what act left unfinished.
	again func(w *work) (held, error)
	// lockOnly: permits don't have it.
	lockOnly bool
}

// work is that of the caller whom an outage interrupts.
type work struct {
	*scene
	door
	ctx    context.Context // carries an explicit owner, or none
	holds  []held
	handle string // of a hold that is detached
}

func (w *work) last() held { return w.holds[len(w.holds)-1] }

var operations = []operation{
	{name: "lock", act: func(w *work) (held, error) { return w.try(w.ctx) }},
	{name: "lock, given up", act: func(w *work) (held, error) {
		ctx, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()
		return w.lock(ctx)
	}},
	{name: "unlock", holds: 1, act: func(w *work) (held, error) { return nil, w.last().Unlock(w.ctx) }},
	{name: "enter again", holds: 1, lockOnly: true, act: func(w *work) (held, error) { return w.try(w.last().Context()) }},
	{name: "unlock the inner hold", holds: 2, lockOnly: true, act: func(w *work) (held, error) { return nil, w.last().Unlock(w.ctx) }},
	{name: "extend", holds: 1, act: func(w *work) (held, error) { return nil, w.last().Extend(w.ctx, w.lease) }},
	{name: "detach", holds: 1, act: func(w *work) (h held, err error) {
		w.handle, err = w.last().Detach()
		return nil, err
	}, again: (*work).takeUp},
	{name: "resume", holds: 1, act: (*work).takeUp, again: (*work).takeUp},
	{name: "work under it", holds: 1, act: func(w *work) (held, error) {
		select {
		case <-w.last().Context().Done():
		case <-w.mended:
		}
		return nil, nil
	}},
}

// takeUp resumes what is detached, if anything is.
func (w *work) takeUp() (held, error) {
	if w.handle == "" {
		return nil, nil
	}
	h, err := w.resume(w.ctx, w.handle)
	if err == nil {
		w.handle = ""
	}
	return h, err
}

// lockTrials are all combinations of kinds, operations and owners, and of who has the
// name when late commands come.
func lockTrials() (trials []trial) {
	for _, k := range kinds {
		owners := map[string]context.Context{"": context.Background()}
		if k.name != "permit" { // they know no owners
			owners[", explicit owner"] = holdfast.WithOwnerID(context.Background(), "7")
		}
		for _, op := range operations {
			if op.lockOnly && k.name == "permit" {
				continue
			}
			for as, owner := range owners {
				for has, stays := range map[string]bool{", has it again": true, ", others have it": false} {
					trials = append(trials, both(k.name+": "+op.name, as+has, func(s *scene) { interrupt(s, k, op, owner, stays) })...)
				}
			}
		}
		if k.name != "permit" {
			trials = append(trials, both(k.name+": force unlock", "", func(s *scene) { force(s, k) })...)
		}
		trials = append(trials, trial{what: k.name + ": many short holds", run: func(s *scene) { crowd(s, k) }})
	}
	return trials
}

// interrupt has an outage meet an operation. Its caller goes on as programs do, and wants
// the name again; so do others. One of them stays inside until nothing can come late any
// more, the others wait for the name all the time: whoever frees it lets them in.
func interrupt(s *scene, k kind, op operation, owner context.Context, stays bool) {
	w := &work{scene: s, door: k.mine(s.mine, s.name), ctx: owner}
	if err := w.prepare(k, op); err != nil {
		s.violated(failed, "before the outage: %v", err)
		return
	}
	r := &room{scene: s}
	s.begins()

	var all sync.WaitGroup
	all.Go(func() { r.use(guest{who: "somebody else", door: k.theirs(s.theirs, s.name), stays: !stays}) })
	w.meet(op)
	all.Go(func() { r.use(guest{who: "another goroutine", door: k.mine(s.mine, s.name)}) })
	r.use(guest{who: "the interrupted one", door: w.door, owner: owner, stays: stays})
	all.Wait()
	r.isFree(k.theirs(s.theirs, s.name))
}

// prepare takes what the caller has when the outage begins.
func (w *work) prepare(k kind, op operation) error {
	ctx := w.ctx
	if k.build != nil {
		if !w.answered(func(ctx context.Context) error { return k.build(ctx, w.theirs, w.name) }) {
			return errors.New("it wasn't set")
		}
	}
	for range op.holds {
		h, err := w.lock(ctx)
		if err != nil {
			return err
		}
		w.holds, ctx = append(w.holds, h), h.Context()
	}
	if op.name != "resume" {
		return nil
	}
	handle, err := w.last().Detach()
	w.holds, w.handle = nil, handle
	return err
}

// meet does what the outage interrupts, and leaves.
func (w *work) meet(op operation) {
	w.take(op.act)
	if op.again != nil {
		<-w.mended
		w.take(op.again)
	}
	for i := len(w.holds) - 1; i >= 0; i-- {
		w.unanswered(w.holds[i].Unlock(w.ctx)) // it may be lost, or released
	}
}

func (w *work) take(f func(*work) (held, error)) {
	h, err := f(w)
	w.unanswered(err)
	if h != nil {
		w.holds = append(w.holds, h)
	}
}

// force has an outage meet a ForceUnlock. Once that has ended without an answer it opens
// nothing any more: neither the hold that it saw, nor the next one.
func force(s *scene, k kind) {
	theirs := k.theirs(s.theirs, s.name)
	seen, err := theirs.lock(context.Background())
	if err != nil {
		s.violated(failed, "before the outage: %v", err)
		return
	}
	s.begins()
	_, err = k.theirs(s.mine, s.name).locker.ForceUnlock(context.Background())
	unanswered := s.unanswered(err)
	pause(margin)

	r := &room{scene: s}
	var all sync.WaitGroup
	holder := guest{who: "the holder", door: theirs, stays: true}
	if held, err := theirs.locker.IsHeld(seen.Context()); unanswered && held && err == nil {
		all.Go(func() { r.receive(holder, seen) })
	} else {
		_ = seen.Unlock(context.Background()) // it was opened in time
		all.Go(func() { r.use(holder) })
	}
	all.Go(func() { r.use(guest{who: "a waiter", door: theirs}) })
	all.Wait()
	r.isFree(theirs)
}

// crowd has goroutines of both clients come and go all the time, whatever happens.
func crowd(s *scene, k kind) {
	if k.build != nil {
		if !s.answered(func(ctx context.Context) error { return k.build(ctx, s.theirs, s.name) }) {
			return
		}
	}
	r := &room{scene: s}
	var all sync.WaitGroup
	for i := range 3 {
		g := guest{who: fmt.Sprint("goroutine ", i), door: k.mine(s.mine, s.name), restless: true}
		if i > 0 && k.name != "permit" {
			g.owner = holdfast.WithOwnerID(context.Background(), fmt.Sprint(i))
		}
		all.Go(func() { r.use(g) })
	}
	all.Go(func() { r.use(guest{who: "somebody else", door: k.theirs(s.theirs, s.name), restless: true}) })
	s.ready()
	all.Wait()
	r.isFree(k.theirs(s.theirs, s.name))
}
