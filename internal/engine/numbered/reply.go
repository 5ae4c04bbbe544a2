package numbered

import (
	"iter"
	"strconv"
	"strings"
)

// Result is what an operation returned.
type Result struct {
	N int64
	// Partial is how many requests were granted by an operation that asked for several and didn't get all.
	// N then says why the next one was refused.
	Partial int
	// Detail is the text that follows N and a colon, if the operation returned any.
	Detail string
	// Word is set if the operation returned a word instead of a number.
	Word string
}

// Granted returns how many of count requests an operation that grants something has granted.
func (r Result) Granted(count int) int {
	if r.N == Granted {
		return count
	}
	return r.Partial
}

// grants reports whether an operation that grants something has done so.
func (r Result) grants() bool { return r.N == Granted || r.Partial > 0 }

const (
	// Granted is the result of every operation that grants something.
	Granted = 1
	// OtherType means that a key has the wrong type.
	OtherType = "type"
	// OtherValue means that a key has the right type but an unusable value.
	OtherValue = "value"
	// Unrecorded means that an undo did nothing, because the server has no record of its grant. See Operation.Undoes.
	Unrecorded = "unrecorded"
	// late means that the operation arrived after its deadline. Callers never see it.
	late = "late"
	// full means that Redis was out of memory. Callers get an error instead.
	full = "full"
)

// record is what a script returned.
type record struct {
	now     int64 // of the server, in ms
	seq     uint64
	results string // separated by spaces
}

// parseRecord parses the reply of a script. ok is false if the reply is malformed.
func parseRecord(val any) (r record, ok bool) {
	text, _ := val.(string)
	nowText, text, _ := strings.Cut(text, " ")
	seqText, results, ok := strings.Cut(text, " ")
	now, errNow := strconv.ParseInt(nowText, 10, 64)
	seq, errSeq := strconv.ParseUint(seqText, 10, 64)
	return record{now, seq, results}, ok && errNow == nil && errSeq == nil
}

// len returns the number of results.
func (r record) len() int { return min(len(r.results), 1) + strings.Count(r.results, " ") }

// all yields the results with their indexes.
func (r record) all() iter.Seq2[int, Result] {
	return func(yield func(int, Result) bool) {
		for i, rest := 0, r.results; rest != ""; i++ {
			var text string
			text, rest, _ = strings.Cut(rest, " ")
			if !yield(i, parseResult(text)) {
				return
			}
		}
	}
}

func parseResult(text string) Result {
	number, detail, _ := strings.Cut(text, ":")
	if n, err := strconv.ParseInt(number, 10, 64); err == nil {
		return Result{N: n, Detail: detail}
	}
	before, after, _ := strings.Cut(text, "/")
	partial, errPartial := strconv.Atoi(before)
	if n, err := strconv.ParseInt(after, 10, 64); err == nil && errPartial == nil {
		return Result{N: n, Partial: partial}
	}
	return Result{Word: text}
}
