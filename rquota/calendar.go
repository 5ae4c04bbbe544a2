package rquota

import (
	"strings"
	"time"
)

// Bounds on the periods of calendars, with a change of clocks.
const (
	shortestDay   = 20 * time.Hour
	longestDay    = 26 * time.Hour
	shortestMonth = 27 * 24 * time.Hour
	longestMonth  = 32 * 24 * time.Hour
)

// Day returns a limit of n for each calendar day in loc, which must not be nil. The usage is reset at local midnight,
// so a day can have 23 or 25 hours. The other arguments are as for [Rate].
//
// Changing the zone or the billing date (see [Limit.From]) doesn't clear the usage. It is reset when the period that
// contains its first call has ended in both the old and the new calendar. That can create a short period with the whole
// limit, so a customer who may choose the zone or date can use up to twice the limit on average.
//
// For example, a customer whose [Month] is billed from the 1st makes the month's first call on 10 March. If the billing
// date changes to the 20th, the reset stays on 1 April, and the next reset is on 20 April. If the date changes to the
// 5th, the reset moves to 5 April. That is so even if the change is made on 3 April, as long as nothing has been
// charged in April.
func Day(name string, n int64, loc *time.Location) Limit {
	return Limit{name: strings.Clone(name), kind: day, n: n, burst: n, period: longestDay, loc: loc}.withCeiling()
}

// Month returns a limit of n for each calendar month in loc. See [Day] for the arguments, and [Limit.From] for billing
// periods.
func Month(name string, n int64, loc *time.Location) Limit {
	return Limit{name: strings.Clone(name), kind: month, n: n, burst: n, period: longestMonth, loc: loc}.withCeiling()
}

// From returns a copy of a [Month] limit whose periods begin at a billing date. Each period begins on the same day of
// the month and at the same time of day as start, in the limit's location and to the second. In a month without that
// day, the period begins on the last day of the month. From is valid only for a Month. Changing start doesn't clear the
// usage; see [Day].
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
