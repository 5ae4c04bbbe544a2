//go:build verify

package outages

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// margin is how long a command may still run after its call returned without a reply.
const margin = 2 * time.Second

// operation is the lock operation that an outage interrupts.
type operation struct {
	name string
	// holds is the caller's hold count when the outage starts.
	holds int
	// act is the interrupted call. It returns any additional hold that it acquired.
	act func(w *work) (held, error)
	// again finishes what act left undone, after the link has recovered.
	again func(w *work) (held, error)
	// lockOnly marks operations that permits lack.
	lockOnly bool
}

// work is the state of the interrupted caller.
type work struct {
	*scene
	acquirer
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
	}, again: (*work).resumeDetached},
	{name: "resume", holds: 1, act: (*work).resumeDetached, again: (*work).resumeDetached},
	{name: "work under it", holds: 1, act: func(w *work) (held, error) {
		select {
		case <-w.last().Context().Done():
		case <-w.mended:
		}
		return nil, nil
	}},
}

// resumeDetached resumes the detached hold, if there is one.
func (w *work) resumeDetached() (held, error) {
	if w.handle == "" {
		return nil, nil
	}
	h, err := w.resume(w.ctx, w.handle)
	if err == nil {
		w.handle = ""
	}
	return h, err
}

// lockTrials covers all combinations of kind, operation, owner, and who holds the name when delayed commands arrive.
func lockTrials() (trials []trial) {
	for _, k := range kinds {
		owners := map[string]context.Context{"": context.Background()}
		if k.name != "permit" { // permits have no owners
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

// interrupt interrupts an operation with an outage. Its caller then competes for the name again, as do others. One of
// them holds it until no delayed command can arrive any more. The rest keep waiting, so a wrong release would admit a
// second holder.
func interrupt(s *scene, k kind, op operation, owner context.Context, stays bool) {
	w := &work{scene: s, acquirer: k.mine(s.mine, s.name), ctx: owner}
	err := w.prepare(k, op)
	if isStall(err) { // the link still works, so the machine has paused. What is left stays under the old name.
		fmt.Printf("%s: preparing again after: %v\n", s.what, err)
		s.name += "-again"
		w = &work{scene: s, acquirer: k.mine(s.mine, s.name), ctx: owner}
		err = w.prepare(k, op)
	}
	if err != nil {
		s.violated(failed, "before the outage: %v", err)
		return
	}
	r := &exclusion{scene: s}
	s.begins()

	var all sync.WaitGroup
	all.Go(func() { r.use(contender{who: "somebody else", acquirer: k.theirs(s.theirs, s.name), stays: !stays}) })
	w.runOperation(op)
	all.Go(func() { r.use(contender{who: "another goroutine", acquirer: k.mine(s.mine, s.name)}) })
	r.use(contender{who: "the interrupted one", acquirer: w.acquirer, owner: owner, stays: stays})
	all.Wait()
	r.isFree(k.theirs(s.theirs, s.name))
}

// isStall reports whether a pause longer than the command timeout or the lease explains err.
func isStall(err error) bool {
	return errors.Is(err, holdfast.ErrLost) || errors.Is(err, holdfast.ErrNotHeld) || errors.Is(err, holdfast.ErrUncertain)
}

// prepare acquires what the caller holds when the outage starts.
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

// runOperation runs the interrupted operation, and then releases.
func (w *work) runOperation(op operation) {
	w.take(op.act)
	if op.again != nil {
		<-w.mended
		w.take(op.again)
	}
	for _, v := range slices.Backward(w.holds) {
		w.unanswered(v.Unlock(w.ctx)) // it may be lost, or released
	}
}

func (w *work) take(f func(*work) (held, error)) {
	h, err := f(w)
	w.unanswered(err)
	if h != nil {
		w.holds = append(w.holds, h)
	}
}

// force interrupts a ForceUnlock with an outage. Once the call has returned without a reply, it must release neither
// the hold that it saw nor the next one.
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

	r := &exclusion{scene: s}
	var all sync.WaitGroup
	holder := contender{who: "the holder", acquirer: theirs, stays: true}
	if held, err := theirs.locker.IsHeld(seen.Context()); unanswered && held && err == nil {
		all.Go(func() { r.receive(holder, seen) })
	} else {
		_ = seen.Unlock(context.Background()) // ForceUnlock ran in time
		all.Go(func() { r.use(holder) })
	}
	all.Go(func() { r.use(contender{who: "a waiter", acquirer: theirs}) })
	all.Wait()
	r.isFree(theirs)
}

// crowd has goroutines of both clients acquire and release continuously.
func crowd(s *scene, k kind) {
	if k.build != nil {
		if !s.answered(func(ctx context.Context) error { return k.build(ctx, s.theirs, s.name) }) {
			return
		}
	}
	r := &exclusion{scene: s}
	var all sync.WaitGroup
	for i := range 3 {
		g := contender{who: fmt.Sprint("goroutine ", i), acquirer: k.mine(s.mine, s.name), restless: true}
		if i > 0 && k.name != "permit" {
			g.owner = holdfast.WithOwnerID(context.Background(), fmt.Sprint(i))
		}
		all.Go(func() { r.use(g) })
	}
	all.Go(func() { r.use(contender{who: "somebody else", acquirer: k.theirs(s.theirs, s.name), restless: true}) })
	s.ready()
	all.Wait()
	r.isFree(k.theirs(s.theirs, s.name))
}
