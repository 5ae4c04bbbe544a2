package hold

import (
	"cmp"
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"slices"
	"sync"
)

// CallSite is the line of user code that requested a lock. It is resolved to a file and line only when printed.
type CallSite uintptr

// CallSiteAt returns the call site depth frames up the stack. Depth 1 is the caller of the function that
// calls CallSiteAt.
func CallSiteAt(depth int) CallSite {
	var pc [1]uintptr
	runtime.Callers(2+depth, pc[:])
	return CallSite(pc[0])
}

// CallSiteOutside is CallSiteAt, but one frame further up if that frame is of the function with the given full name.
func CallSiteOutside(function string, depth int) CallSite {
	site := CallSiteAt(depth + 1)
	if f, _ := runtime.CallersFrames([]uintptr{uintptr(site)}).Next(); f.Function == function {
		return CallSiteAt(depth + 2)
	}
	return site
}

// AddTo returns opts plus an option that sets the call site to c, unless one is already set. Everything that
// acquires a lock on the user's behalf calls it: Do, Guard, Resume and the composite locks.
func (c CallSite) AddTo(opts []Option) []Option {
	return append(slices.Clip(opts), func(o *Options) { o.CallSite = cmp.Or(o.CallSite, c) })
}

// resolved maps each CallSite to its text, which is needed even to suppress a log record.
var resolved sync.Map

// String returns the directory, file and line.
func (c CallSite) String() string {
	text, ok := resolved.Load(c)
	if !ok {
		text, _ = resolved.LoadOrStore(c, c.resolve())
	}
	return text.(string)
}

func (c CallSite) resolve() string {
	f, _ := runtime.CallersFrames([]uintptr{uintptr(c)}).Next()
	if f.Function == "" || f.Function == "runtime.goexit" { // as in: go lock.Do(…)
		return "an unknown location"
	}
	return fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line)
}

// LogValue implements slog.LogValuer. Without it a JSON log would show a number.
func (c CallSite) LogValue() slog.Value { return slog.StringValue(c.String()) }
