package schedule

import (
	"math/bits"
	"time"

	cron "github.com/netresearch/go-cron"
)

// calendar is a cron expression in a zone. spec knows only UTC, in which it matches readings of the zone's clocks.
type calendar struct {
	spec *cron.SpecSchedule
	zone *time.Location
}

func (c calendar) runsEveryHour() bool { return c.spec.Hour&(1<<24-1) == 1<<24-1 }

// keepsPace reports whether a local time that is repeated is due again.
func (c calendar) keepsPace() bool {
	return c.runsEveryHour() || bits.OnesCount64(c.spec.Minute&(1<<60-1))*bits.OnesCount64(c.spec.Second&(1<<60-1)) > 2
}

// next searches one period of a constant offset after the other.
func (c calendar) next(after time.Time) time.Time {
	for t := after.In(c.zone); ; {
		start, end := t.ZoneBounds()
		if !end.IsZero() && !end.After(t) { // package time ends a leap year a day early, if it derives the periods from a rule
			end = end.Add(24 * time.Hour)
		}
		offset, from := offsetAt(t), after.UTC().Add(offsetAt(t))
		if !start.IsZero() {
			justBefore := start.Add(-time.Nanosecond)
			first := offset
			if !c.keepsPace() {
				first = max(offset, offsetAt(justBefore))
			}
			if floor := justBefore.UTC().Add(first); floor.After(from) {
				from = floor
			}
		}
		reading := c.spec.Next(from)
		due := reading.Add(-offset)
		switch {
		case reading.IsZero():
			return time.Time{}
		case end.IsZero(), due.Before(end):
			return due.In(c.zone)
		case !c.runsEveryHour() && reading.Before(end.Add(offsetAt(end))): // the change skips it
			return end
		}
		t = end
	}
}

func offsetAt(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}
