package hold

import (
	"cmp"
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"slices"
)

// CallSite is the user's line that asked for a lock. It is given a name only when somebody asks.
type CallSite uintptr

// CallSiteAt returns the line that is so many calls further out: 1 is the one that called the
// function that asks.
func CallSiteAt(depth int) CallSite {
	var pc [1]uintptr
	runtime.Callers(2+depth, pc[:])
	return CallSite(pc[0])
}

// AddTo returns opts for a lock that is taken on behalf of c, unless they name a caller already.
// All that takes locks for a user does so: Do, Guard, Resume, several locks as one.
func (c CallSite) AddTo(opts []Option) []Option {
	return append(slices.Clip(opts), func(o *Options) { o.CallSite = cmp.Or(o.CallSite, c) })
}

// String is the file and line.
func (c CallSite) String() string {
	f, _ := runtime.CallersFrames([]uintptr{uintptr(c)}).Next()
	if f.Function == "" || f.Function == "runtime.goexit" { // as in: go lock.Do(…)
		return "an unknown location"
	}
	return fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line)
}

// LogValue implements slog.LogValuer. Without it a log in JSON would show a number.
func (c CallSite) LogValue() slog.Value { return slog.StringValue(c.String()) }
