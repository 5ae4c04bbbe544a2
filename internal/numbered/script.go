package numbered

import (
	"embed"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast/internal/script"
)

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
	// Other says that a key holds something else: a value of another type, or one
	// that can't be ours.
	Other Other
}

// Other is what a key holds that isn't ours.
type Other int

// What operations may find in place of what is theirs.
const (
	None Other = iota
	OtherType
	OtherValue
)

// record is what a script returned.
type record struct {
	now     int64 // of the server, in ms
	number  uint64
	answers []string
}

// late stands for the answer of an operation that came after its end.
const late = "late"

// readRecord reads the reply of a script; ok is false if it is none.
func readRecord(val any) (r record, ok bool) {
	parts, _ := val.([]any)
	if len(parts) != 3 {
		return r, false
	}
	now, okNow := parts[0].(int64)
	number, okNumber := parts[1].(int64)
	answers, okAnswers := parts[2].(string)
	if number > 0 {
		r.answers = strings.Split(answers, " ")
	}
	r.now, r.number = now, uint64(max(number, 0))
	return r, okNow && okNumber && okAnswers
}

func readAnswer(text string) Answer {
	switch text {
	case "type":
		return Answer{Other: OtherType}
	case "value":
		return Answer{Other: OtherValue}
	}
	n, _ := strconv.ParseInt(text, 10, 64) // perform.lua writes whole numbers
	return Answer{N: n}
}
