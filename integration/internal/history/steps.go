package history

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// step is a call as the models see it.
type step struct {
	name   string
	call   Call
	flavor string
	owner  string
	n      int64
	id     int64    // of an open call and of its undo
	ids    []string // of permits
	token  int64    // the granted token; 0 is not checked
	undo   bool     // undoes what an open call may have acquired
	reset  bool     // data may be lost, so tokens restart
	loose  bool     // a read that need not be exact, or a write hold whose read holds may be certain before it
	slack  int64    // how far a read may be below the expected value
	text   string   // for people
}

// answer is the result of a call.
type answer struct {
	outcome Outcome
	value   int64
}

func (a answer) open() bool { return a.outcome == Unknown || a.outcome == Open }

// never is the end time of an open call.
const never = math.MaxInt64

// Exact converts calls to porcupine operations, each of which takes effect at one instant between its start and its
// end. A call without a reply may take effect at any later time, or never. If it is an acquisition, an undo follows
// it, which is also open. Exact suits histories without losses and with few open calls, in which every read must be
// explained.
func Exact(ops []Op) []porcupine.Operation {
	var out []porcupine.Operation
	add := func(s step, a answer, from, to int64) {
		// A porcupine client makes one call at a time, so each call gets its own client.
		out = append(out, porcupine.Operation{ClientId: len(out), Input: s, Call: from, Output: a, Return: to})
	}
	for _, op := range ops {
		for _, name := range op.AllNames() {
			s, a, to := op.step(name), op.answer(), op.End
			if a.open() {
				if op.isRead() {
					continue
				}
				to, s.id = never, int64(len(out)+1)
			}
			add(s, a, op.Start, to)
			if a.open() && op.acquires() {
				s.undo = true
				add(s, a, op.Start, never)
			}
		}
	}
	return out
}

// AllNames returns the names of a call. Only a multi lock has more than one.
func (op *Op) AllNames() []string {
	if len(op.Names) > 0 {
		return op.Names
	}
	return []string{op.Name}
}

func (op *Op) step(name string) step {
	s := step{name: name, call: op.Call, flavor: op.Flavor, owner: op.Owner, n: op.N, ids: op.Of, token: op.Granted}
	if len(op.IDs) > 0 {
		s.ids = op.IDs
	}
	if op.resumes() {
		s.token = 0 // the token is that of the transferred hold
	}
	s.text = fmt.Sprintf("%d/%d", op.Process, op.ID)
	return s
}

func (op *Op) answer() answer { return answer{outcome: op.Outcome, value: op.Value} }

// acquires reports whether a call acquires something that is later released.
func (op *Op) acquires() bool { return op.Call == Acquire || op.Call == Read }

// resumes reports whether a call resumes an existing hold.
func (op *Op) resumes() bool { return op.acquires() && op.Hold != 0 }

// releases reports whether a call releases something.
func (op *Op) releases() bool { return op.Call == Release || op.Call == ReadEnd }

// isRead reports whether a call is read-only.
func (op *Op) isRead() bool {
	return op.Call == IsLocked || op.Call == HoldCount || op.Call == ReadCount || op.Call == Available
}

// byName partitions a history by name. Names are independent.
func byName(calls []porcupine.Operation) [][]porcupine.Operation {
	parts := make(map[string][]porcupine.Operation)
	for _, c := range calls {
		name := c.Input.(step).name
		parts[name] = append(parts[name], c)
	}
	var out [][]porcupine.Operation
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		out = append(out, parts[name])
	}
	return out
}

func describe(in, out any) string {
	s, a := in.(step), out.(answer)
	if s.reset {
		return "data lost"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", s.text, s.call)
	if s.undo {
		b.WriteString(" undone")
	}
	if s.owner != "" {
		fmt.Fprintf(&b, " by %s", s.owner[:min(8, len(s.owner))])
	}
	if s.n != 0 {
		fmt.Fprintf(&b, " %d", s.n)
	}
	if s.token != 0 {
		fmt.Fprintf(&b, " token %d", s.token)
	}
	switch {
	case a.open():
		b.WriteString(": ?")
	case a.outcome != Done:
		fmt.Fprintf(&b, ": %s", a.outcome)
	case s.isRead():
		fmt.Fprintf(&b, ": %d", a.value)
		if s.slack > 0 {
			fmt.Fprintf(&b, " (or up to %d more)", s.slack)
		}
	}
	return b.String()
}

func (s step) isRead() bool { op := Op{Call: s.call}; return op.isRead() }
