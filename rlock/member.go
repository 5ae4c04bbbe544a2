package rlock

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/task"
)

// member is one lock of a multi lock or a quorum.
type member struct {
	Locker
	hold.Site // empty for a Locker of the user's own
}

// locate makes members of the Lockers that a user gave.
func locate(locks []Locker) ([]member, error) {
	ms := make([]member, len(locks))
	for i, l := range locks {
		if errs.IsNil(l) {
			return nil, errs.Invalid("lock number %d of several is nil: give it locks only", i+1)
		}
		ms[i].Locker = l
		if l, ok := l.(interface{ site() hold.Site }); ok {
			ms[i].Site = l.site()
		}
		if ms[i].Err != nil {
			return nil, ms[i].Err
		}
	}
	return ms, nil
}

func (l *single) site() hold.Site { return l.m.Site() }

// joinNames is what several locks are called.
func joinNames(locks []Locker) string {
	names := make([]string, 0, len(locks))
	for _, l := range locks {
		if !errs.IsNil(l) {
			names = append(names, l.Name())
		}
	}
	return strings.Join(names, ",")
}

// isSame reports whether two members are one lock.
func (m member) isSame(o member) bool {
	v := reflect.ValueOf(m.Locker)
	if v.Type() != reflect.TypeOf(o.Locker) || m.Site != o.Site {
		return false
	}
	return m.Client != "" || v.Comparable() && m.Locker == o.Locker
}

// arrange returns the members in the order in which every process takes them, each lock
// once.
func arrange(ms []member) ([]member, error) {
	var once []member
	for _, m := range ms {
		again := false
		for _, o := range once {
			again = again || m.isSame(o)
			if m.Client != o.Client && m.Key == o.Key && m.Server == o.Server && m.DB == o.DB {
				return nil, errs.Invalid("lock %s was given twice, by two clients of one server: they are two owners, of whom the second would wait for the first for ever; use one client", errs.Quote(m.Name()))
			}
		}
		if !again {
			once = append(once, m)
		}
	}
	slices.SortStableFunc(once, func(a, b member) int {
		return cmp.Or(strings.Compare(a.Name(), b.Name()), strings.Compare(a.Server, b.Server),
			strings.Compare(b.Kind, a.Kind)) // write before read: the writer may read
	})
	return once, nil
}

// errNoHold is the error of a Locker that breaks its promise.
func errNoHold(l Locker) error {
	return errs.Invalid("lock %s returned neither a hold nor an error: its Lock and TryLock return one of them", errs.Quote(l.Name()))
}

// forEach runs f for 0 to n-1, all at once, and returns the errors when the last one has
// returned.
func forEach(n int, f func(i int) error) []error { return task.Each(n, n, f) }
