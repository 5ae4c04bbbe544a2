package numbered

import (
	"strconv"
	"strings"
)

// Result is what an operation returned.
type Result struct {
	N int64
	// Word is set if the operation returned a word instead of a number.
	Word string
}

const (
	// Granted is the result of every operation that grants something.
	Granted = 1
	// OtherType means that a key has the wrong type.
	OtherType = "type"
	// OtherValue means that a key has the right type but an unusable value.
	OtherValue = "value"
	// late means that the operation arrived after its deadline. Callers never see it.
	late = "late"
)

// record is what a script returned.
type record struct {
	now     int64 // of the server, in ms
	seq     uint64
	results []Result
}

// parseRecord parses the reply of a script. ok is false if the reply is malformed.
func parseRecord(val any) (r record, ok bool) {
	parts, _ := val.([]any)
	if len(parts) != 3 {
		return r, false
	}
	now, okNow := parts[0].(int64)
	seq, okSeq := parts[1].(int64)
	results, okResults := parts[2].(string)
	for text := range strings.FieldsSeq(results) {
		r.results = append(r.results, parseResult(text))
	}
	r.now, r.seq = now, uint64(max(seq, 0))
	return r, okNow && okSeq && okResults
}

func parseResult(text string) Result {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return Result{N: n}
	}
	return Result{Word: text}
}
