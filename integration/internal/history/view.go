package history

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/holdfast-go/holdfast/internal/base/keys"
)

// span is a closed interval of time.
type span struct{ from, to int64 }

// loss is a period in which data may have been lost.
type loss struct {
	span
	scope     Scope
	isRestart bool
}

// losses returns the events that lose data. An event in progress never ends.
func (h *History) losses() (all []loss) {
	for _, e := range h.Events {
		if e.Loses {
			all = append(all, loss{e.span(), e.Scope, e.Restarts})
		}
	}
	return all
}

// LostOf reports whether a name's data may have been lost since its first use.
func (h *History) LostOf(name string) bool {
	i := slices.IndexFunc(h.Ops, func(op Op) bool { return slices.Contains(op.AllNames(), name) })
	return i >= 0 && slices.ContainsFunc(h.losses(), func(l loss) bool {
		return h.Ops[i].Start < l.to && l.scope.concerns(name)
	})
}

func (e *Event) span() span {
	if e.End == 0 {
		return span{e.Begin, math.MaxInt64}
	}
	return span{e.Begin, e.End}
}

// concerns reports whether a name is within a scope.
func (s Scope) concerns(name string) bool {
	if len(s.Names) == 0 && len(s.Slots) == 0 {
		return true
	}
	if slices.Contains(s.Names, name) {
		return true
	}
	slot := keys.Slot(name)
	return slices.ContainsFunc(s.Slots, func(r [2]int) bool { return r[0] <= slot && slot <= r[1] })
}

// view is what is certain about one name. It is the input for that name's partition.
type view struct {
	kind   Kind
	name   string
	ops    []*Op // by Start
	losses []loss
	leases map[key]time.Duration // the longest lease requested for each hold
	over   map[int]int64         // when processes exited normally
	killed map[int]int64         // when the others were killed
	long   []span                // faults that may delay an undo, sorted by start
	calls  []porcupine.Operation

	began map[*Op]int64 // see possession

	holds, excused int
	// The total observed duration of holds, and the part of it outside data loss windows.
	lasted, judged int64
}

func (v *view) add(s step, a answer, from, to int64) {
	v.calls = append(v.calls, porcupine.Operation{ClientId: len(v.calls), Input: s, Call: from, Output: a, Return: to})
}

// certain fills in calls with those that certainly took effect, each placed where it leaves the most room for the
// others. An acquisition counts from its end. A release counts from its start (permits, count-downs) or from the
// holder's last observation. These moves only add room, so if the reduced history is not linearizable, neither is the
// original. They cut the search from hours to moments, because hardly any calls still overlap.
//
// Acquisitions without a reply are omitted. Releases without a reply count from their start.
func (v *view) certain() {
	switch v.kind {
	case Semaphore:
		v.permits()
	case Latch:
		v.latch()
	default:
		v.held()
	}
}

// held reduces the calls of a primitive whose holders are notified of a loss.
func (v *view) held() {
	done := answer{outcome: Done}
	if v.kind == Expirable {
		for _, op := range v.ops { // all processes set the same number
			if op.Call == Set && (op.Outcome != Refused || op.End > v.end()) {
				v.add(op.step(v.name), done, op.Start, op.Start)
				break
			}
		}
	}
	for _, l := range v.losses {
		v.add(step{name: v.name, reset: true}, done, l.from, l.from)
	}
	for _, op := range v.ops {
		s := op.step(v.name)
		switch {
		case op.acquires() && op.Outcome == Done:
			if slices.ContainsFunc(v.losses, func(l loss) bool { return op.Start < l.to && op.End > l.from }) {
				s.token = 0 // it may date from before or after the loss
			}
			for _, c := range v.certainOf(op) {
				s.loose = c.from > op.End // after a loss, whose window is shorter for a shorter lease
				v.add(s, done, c.from, c.from)
				end := s
				end.token, end.call = 0, Release
				if op.Call == Read {
					end.call = ReadEnd
				}
				v.add(end, done, c.to, c.to)
				s.token = 0
			}
		case op.isRead() && op.Outcome == Done:
			s.loose = true
			if op.Call == Available {
				if op.Process != Judge || len(v.losses) > 0 || !v.wasSet() {
					continue // what is renewed, lost or about to be released counts, too
				}
			}
			v.add(s, op.answer(), op.Start, op.End)
		}
	}
}

// certainOf returns the periods in which an acquisition was certainly held. A data loss removes its own duration plus
// one lease, after which the holder has been notified or the hold has proved to exist. That applies only to what may
// have been acquired before the loss ended.
func (v *view) certainOf(op *Op) []span {
	if op.Seen < op.End {
		return nil
	}
	v.holds++
	all := []span{{op.End, op.Seen}}
	lease := max(op.Lease, op.AtLeast, v.leases[key{op.Process, op.ID}])
	for _, l := range v.losses {
		if v.possession(op) >= l.to {
			continue
		}
		hole := span{l.from, math.MaxInt64}
		if l.to < math.MaxInt64-int64(lease) {
			hole.to = max(After(l.to, lease), v.extended(op, l.to))
		}
		if hole.from <= op.Seen && hole.to >= op.End {
			v.excused++
		}
		all = without(all, hole)
	}
	v.lasted += op.Seen - op.End
	for _, s := range all {
		v.judged += s.to - s.from
	}
	return all
}

// longestSlice is how long after a confirmed command a reader may join those of its client in memory.
const longestSlice = 200 * time.Millisecond

// possession returns, for an acquisition, when its client requested the name that it has held ever since. Handoff and
// re-entry within a client are local, so no caller can notice a loss before the client does. Fixed leases always go to
// Redis, and so do the handoff of a read-write lock, and a call that re-enters or joins a fixed lease of such a lock.
func (v *view) possession(op *Op) int64 {
	if op.Fixed || v.kind == Expirable {
		return op.Start
	}
	if v.began == nil {
		v.began = make(map[*Op]int64)
		gone := make(map[key]int64) // when each acquisition was released
		var taken []*Op
		for _, o := range v.ops {
			switch {
			case o.acquires() && o.Outcome == Done:
				taken = append(taken, o)
				gone[key{o.Process, o.ID}] = max(gone[key{o.Process, o.ID}], o.Seen)
			case o.Hold != 0:
				gone[key{o.Process, o.Hold}] = max(gone[key{o.Process, o.Hold}], o.End)
			}
		}
		slices.SortStableFunc(taken, func(a, b *Op) int { return cmp.Compare(a.End, b.End) })
		latest := make(map[int][]*Op) // of each process, those that may still be held
		for _, o := range taken {
			v.began[o] = o.Start
			present := slices.DeleteFunc(latest[o.Process], func(p *Op) bool { return gone[key{p.Process, p.ID}] < o.Start })
			for _, p := range present {
				if v.kind == RW && (p.Fixed || o.Fixed) {
					continue
				}
				isReentry := p.Owner == o.Owner
				isHandoff := v.kind != RW && gone[key{p.Process, p.ID}] <= o.End
				joinsReaders := p.Call == Read && o.Call == Read
				if isReentry || isHandoff {
					v.began[o] = min(v.began[o], v.began[p])
				} else if joinsReaders {
					v.began[o] = min(v.began[o], max(v.began[p], o.Start-int64(longestSlice)))
				}
			}
			latest[o.Process] = append(present, o)
		}
	}
	if began, ok := v.began[op]; ok {
		return began
	}
	return op.Start
}

// extended returns how long a hold may last because another hold of its process was extended before at. Renewed holds
// share one key, and therefore one lease.
func (v *view) extended(op *Op, at int64) (until int64) {
	if op.Fixed || v.kind == Expirable {
		return 0
	}
	for _, e := range v.ops {
		if e.Call != Extend || e.Process != op.Process || e.Start >= at || e.Outcome == Lost {
			continue
		}
		sent := at // a call without a reply is retried
		if e.Outcome == Done {
			sent = min(e.End, at)
		}
		until = max(until, After(sent, e.Lease))
	}
	return until
}

// without cuts a hole into spans.
func without(all []span, hole span) (left []span) {
	for _, s := range all {
		if s.from < hole.from {
			left = append(left, span{s.from, min(s.to, hole.from-1)})
		}
		if s.to > hole.to {
			left = append(left, span{max(s.from, hole.to+1), s.to})
		}
	}
	return left
}

// end returns the time after which nothing is known about a primitive without holders: the start of a data loss.
func (v *view) end() int64 {
	end := int64(math.MaxInt64)
	for _, l := range v.losses {
		if len(v.ops) > 0 && v.ops[0].Start < l.to {
			end = min(end, l.from)
		}
	}
	return end
}

// permits reduces the calls of a plain semaphore.
func (v *view) permits() {
	done, end := answer{outcome: Done}, v.end()
	for _, op := range v.ops {
		s := op.step(v.name)
		switch {
		case op.Start > end:
		case op.Call == Set && op.Outcome != Open && op.End > end: // a duplicate may have set it before the loss, whatever a later one returned
			v.add(s, answer{outcome: Unknown}, op.Start, op.Start)
		case op.Outcome == Done && op.End > end && !op.releases(): // likewise
		case op.Call == Set && op.Outcome != Refused:
			v.add(s, op.answer(), op.Start, op.Start)
		case op.acquires() && op.Outcome == Done:
			v.holds++
			v.add(s, done, op.End, op.End)
		case op.releases():
			v.add(s, done, op.Start, op.Start)
		case op.Call == Available && op.Outcome == Done && v.wasSet():
			s.slack = v.slack(op)
			v.add(s, op.answer(), op.Start, op.End)
		}
	}
}

// wasSet reports whether any caller knows that the number of permits is set. It may be unset if no Set got a reply.
func (v *view) wasSet() bool {
	return slices.ContainsFunc(v.ops, func(op *Op) bool {
		return op.Call == Set && (op.Outcome == Done || op.Outcome == Refused)
	})
}

// slack returns how many permits too few a read may see. Acquisitions may take effect before they count, or without a
// reply, and releases after they count. A Set never changes an existing number.
func (v *view) slack(look *Op) (n int64) {
	for _, op := range v.ops {
		if op.isRead() || op.Start > look.End || op.Call == Set && v.setBefore(look.Start) {
			continue
		}
		if v.settled(op) >= look.Start {
			n += op.N
		}
	}
	return n
}

// setBefore reports whether any caller knew by then that the number of permits was set.
func (v *view) setBefore(at int64) bool {
	return slices.ContainsFunc(v.ops, func(op *Op) bool {
		return op.Call == Set && (op.Outcome == Done || op.Outcome == Refused) && op.End < at
	})
}

// undoTimeout is how long a call's background work may take: a command timeout, a lease, and a few seconds of retries.
const undoTimeout = 10 * time.Second

// settled returns the time after which a call has no more effects. A call that was busy or got no reply may have
// acquired something, which is released in the background. Releases also continue in the background while the process
// lives. If the process is killed meanwhile, the call never settles.
func (v *view) settled(op *Op) int64 {
	if op.Outcome == Done {
		return op.End
	}
	if over, ok := v.over[op.Process]; ok {
		return over
	}
	killed, ok := v.killed[op.Process]
	if !ok || op.Outcome == Open {
		return math.MaxInt64
	}
	from := op.End
	for _, f := range v.long {
		if f.from < After(from, undoTimeout) && f.to > from {
			from = f.to
		}
	}
	if from > math.MaxInt64-int64(undoTimeout) || After(from, undoTimeout) > killed {
		return math.MaxInt64
	}
	return After(from, undoTimeout)
}

// latch reduces the calls of a latch to those with a reply. A count-down without a reply, or with one only after a
// data loss, may have taken effect at any time since its start.
func (v *view) latch() {
	end := v.end()
	var open []int64
	for _, op := range v.ops {
		if op.Call == CountDown && (op.Outcome != Done || op.End > end) {
			open = append(open, op.Start)
		}
	}
	for _, op := range v.ops {
		if op.Outcome != Done || op.End > end {
			continue
		}
		s := op.step(v.name)
		for _, from := range open {
			if from <= op.End {
				s.slack++
			}
		}
		if op.Call == Available {
			continue // a Set without a reply may be visible
		}
		v.add(s, op.answer(), op.Start, op.End)
	}
}

// overlap finds two mutually exclusive holds that are certain at the same time, for the text of a violation.
func (v *view) overlap() (a, b *Op, at int64) {
	type hold struct {
		op *Op
		span
	}
	var before []hold
	quiet := *v // certainOf updates the statistics
	for _, op := range v.ops {
		if !op.acquires() || op.Outcome != Done {
			continue
		}
		for _, s := range quiet.certainOf(op) {
			for _, o := range before {
				if o.op.Owner == op.Owner || o.op.Call == Read && op.Call == Read {
					continue
				}
				if from := max(o.from, s.from); from < min(o.to, s.to) {
					return o.op, op, from
				}
			}
			before = append(before, hold{op, s})
		}
	}
	return nil, nil, 0
}
