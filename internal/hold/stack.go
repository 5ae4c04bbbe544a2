package hold

import (
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"strings"
)

// Stack is where a lock was asked for: enough callers to find the first outside of this
// module. They are given names only when somebody asks.
type Stack [6]uintptr

// Caller returns where the call with these options comes from. The function that asks is two calls
// below an exported one of this module, and these three are left out.
func (o *Options) Caller() (s Stack) {
	if o.caller != nil {
		return *o.caller
	}
	runtime.Callers(5, s[:])
	return s
}

// CalledFrom tells a member of several locks where the user asked for all of them: it may be taken
// on another goroutine.
func CalledFrom(s Stack) Option { return func(o *Options) { o.caller = &s } }

// String is the file and line of the first caller outside of this module.
func (s Stack) String() string {
	frames := runtime.CallersFrames(s[:])
	for {
		f, more := frames.Next()
		if f.Function != "" && f.Function != "runtime.goexit" && !isOurs(f.File) {
			return fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line)
		}
		if !more {
			return "an unknown place"
		}
	}
}

// LogValue implements slog.LogValuer. Without it a log in JSON would show numbers.
func (s Stack) LogValue() slog.Value { return slog.StringValue(s.String()) }

// isOurs reports whether a file is one of the library's that take locks for a user. The name of a
// function doesn't tell: a closure is called after the user's function that it was inlined into.
func isOurs(file string) bool {
	_, here, _, _ := runtime.Caller(0)
	root, dir := path.Join(path.Dir(here), "../.."), path.Dir(file)
	return (dir == root || dir == root+"/rlock") && !strings.HasSuffix(file, "_test.go")
}
