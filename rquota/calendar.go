package rquota

import (
	"strings"
	"time"
)

// The longest periods of calendars, with a change of clocks.
const (
	longestDay   = 26 * time.Hour
	longestMonth = 32 * 24 * time.Hour
)

// Day returns a limit of n for each calendar day in loc, which must not be nil. It starts again at local midnight, so a
// day can have 23 or 25 hours. The other arguments are as for [Rate].
//
// Changing loc or [Limit.From] keeps the usage. Its reset comes no earlier than the last Allow has announced: the usage
// lasts until the period of its first call has ended in both calendars. For example, a customer who is billed from the
// 1st makes a first call on 10 March. After a change to the 20th the reset stays on 1 April, and the next is on 20 April.
// After a change to the 5th it moves to 5 April, even if that change is made on 3 April before any further call.
//
// A short period has a whole budget, so a customer who may choose the zone or the billing date can average twice the
// limit. [State.Reset] shows the time until the reset, and [Quota.Reset] clears the usage at once.
func Day(name string, n int64, loc *time.Location) Limit {
	return Limit{name: strings.Clone(name), kind: day, n: n, burst: n, period: longestDay, loc: loc}
}

// Month returns a limit of n for each calendar month in loc. See [Day] for the arguments, and [Limit.From] for billing
// periods.
func Month(name string, n int64, loc *time.Location) Limit {
	return Limit{name: strings.Clone(name), kind: month, n: n, burst: n, period: longestMonth, loc: loc}
}

// From returns a [Month] whose periods begin on the day of the month and at the time of day that start has in the
// limit's location, to the second. In a month without that day, a period begins on its last. It isn't valid for other limits.
// A new start doesn't forget what was used; see [Day].
func (l Limit) From(start time.Time) Limit {
	if l.kind != month {
		l.misuse = "only a Month has From"
	} else if start.IsZero() {
		l.misuse = "its start is the zero time; for calendar months, omit From"
	} else if l.loc != nil {
		start = start.In(l.loc)
		l.from = time.Date(2000, time.January, start.Day(), start.Hour(), start.Minute(), start.Second(), 0, time.UTC).
			Sub(time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC))
	}
	return l
}

func (l Limit) isCalendar() bool { return l.kind == day || l.kind == month }

// starts returns the starts of four consecutive periods of a calendar. The second is that of the period of t.
func (l Limit) starts(t time.Time) (starts [4]time.Time) {
	first := -1
	for l.start(t, first+1).After(t) {
		first--
	}
	for !l.start(t, first+2).After(t) { // the clocks may go back across midnight
		first++
	}
	for i := range starts {
		starts[i] = l.start(t, first+i)
	}
	return starts
}

// start returns when the period begins that is n days or months after the date of t.
func (l Limit) start(t time.Time, n int) time.Time {
	y, m, d := t.In(l.loc).Date()
	if l.kind == day {
		return firstAt(time.Date(y, m, d+n, 0, 0, 0, 0, time.UTC), l.loc)
	}
	const oneDay = 24 * time.Hour
	first := time.Date(y, m+time.Month(n), 1, 0, 0, 0, 0, time.UTC)
	lastDay := first.AddDate(0, 1, -1).Sub(first)
	return firstAt(first.Add(min(l.from.Truncate(oneDay), lastDay)+l.from%oneDay), l.loc)
}

// firstAt returns the first instant at which the clocks in loc show at least wall, which is given in UTC. time.Date
// would choose either of two such instants, or one before a gap.
func firstAt(wall time.Time, loc *time.Location) time.Time {
	t := wall.Add(-longestDay).In(loc)
	for {
		_, offset := t.Zone()
		at := wall.Add(-time.Duration(offset) * time.Second)
		if _, end := t.ZoneBounds(); !end.IsZero() && end.After(t) && !end.After(at) {
			t = end
		} else if at.Before(t) {
			return t
		} else {
			return at
		}
	}
}
