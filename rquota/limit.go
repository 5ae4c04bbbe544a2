package rquota

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/ceiling"
	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/slip"
)

const (
	maxLimits = 16
	// maxAmount is exact in Lua, and is the largest integer of a structured HTTP field.
	maxAmount  = 999_999_999_999_999
	maxPeriod  = 10 * 366 * 24 * time.Hour
	maxNameLen = 64
)

type limitKind uint8

const (
	bucket limitKind = iota
	window
	day
	month
)

// Limit is one limit of a quota. Limits can be compared with ==.
type Limit struct {
	name     string
	kind     limitKind
	n, burst int64
	period   time.Duration // of a calendar, the longest

	loc    *time.Location // of a calendar
	from   time.Duration  // of a month: from its first midnight to the start of a period, on the wall clock
	misuse string         // what is wrong with a call of Burst or From

	ceilingCarrier // for package holdfasthttp
}

type ceilingCarrier = ceiling.Carrier

// withCeiling returns l with the ceiling that follows from its other fields.
func (l Limit) withCeiling() Limit {
	var c ceiling.Ceiling
	switch period := l.period.Truncate(time.Microsecond); l.kind { // as Redis gets it
	case bucket:
		c = ceiling.OfBucket(l.n, l.burst, period)
	case window:
		c = ceiling.OfWindows(l.n, period)
	case day:
		c = ceiling.OfWindows(l.n, shortestDay)
	case month:
		c = ceiling.OfWindows(l.n, shortestMonth)
	}
	l.ceilingCarrier = ceiling.Carry(c)
	return l
}

// Rate returns a token bucket that is refilled evenly with n tokens per period, as in golang.org/x/time/rate. The
// bucket starts full and holds n tokens, unless [Limit.Burst] sets another size. So the calls of one period can cost up
// to n plus the size of the bucket.
//
// name has 1 to 64 letters, digits or any of -_. and is unique within the quota. n is at least 1 and below 10^15, and
// period is between a millisecond and ten years. Otherwise every call on the quota returns ErrInvalid.
func Rate(name string, n int64, period time.Duration) Limit {
	return Limit{name: strings.Clone(name), kind: bucket, n: n, burst: n, period: period}.withCeiling()
}

// Window returns a limit of n in each fixed window of the length period. Windows are aligned to the Unix epoch: a
// window of 24 hours begins at midnight UTC, and a window of a week begins on Thursday; see also [Day] and [Month]. The
// arguments are as for [Rate].
func Window(name string, n int64, period time.Duration) Limit {
	return Limit{name: strings.Clone(name), kind: window, n: n, burst: n, period: period}.withCeiling()
}

// Burst returns a copy of a [Rate] limit whose bucket holds n tokens, which is the largest cost that it admits at once.
// n must be at least 1. Burst is valid only for a Rate.
func (l Limit) Burst(n int64) Limit {
	l.burst = n
	if l.kind != bucket {
		l.misuse = "a Window, Day or Month has no burst; use Rate"
	}
	return l.withCeiling()
}

// String describes the limit. Equivalent limits have the same text, in every process.
func (l Limit) String() string {
	switch {
	case l.kind == bucket:
		return fmt.Sprintf("%s: %d per %v, burst %d", l.name, l.n, l.period, l.burst)
	case l.kind == window:
		return fmt.Sprintf("%s: %d per window of %v", l.name, l.n, l.period)
	case l.loc == nil:
		return fmt.Sprintf("%s: %d, without a location", l.name, l.n)
	}
	zone := l.loc.String() + time.Unix(0, 0).In(l.loc).Format(" (-07:00 in 1970)") // fixed zones may share a name
	if l.kind == day {
		return fmt.Sprintf("%s: %d per day in %s", l.name, l.n, zone)
	}
	return fmt.Sprintf("%s: %d per month in %s, from %v", l.name, l.n, zone, l.from)
}

// problem says what is wrong with l and how to fix it. It returns "" for a valid limit.
func (l Limit) problem() string {
	switch {
	case l.name == "" || len(l.name) > maxNameLen || strings.ContainsFunc(l.name, isInvalidInName):
		return "its name must have 1 to 64 letters, digits or any of -_."
	case l.n < 1 || l.n > maxAmount:
		return fmt.Sprintf("it allows %d; that must be between 1 and %d", l.n, int64(maxAmount))
	case l.misuse != "":
		return l.misuse
	case l.isCalendar() && l.loc == nil:
		return "its location is nil; pass time.UTC, or check the error of time.LoadLocation"
	case l.burst < 1 || l.burst > maxAmount:
		return fmt.Sprintf("its burst is %d; that must be between 1 and %d", l.burst, int64(maxAmount))
	case l.period < time.Millisecond || l.period > maxPeriod:
		return fmt.Sprintf("its period is %v; that must be between a millisecond and ten years, such as time.Minute", l.period)
	case slip.MissingUnit(l.period) != "":
		return "its period " + slip.MissingUnit(l.period)
	}
	return ""
}

func isInvalidInName(r rune) bool {
	isLetter := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
	return !isLetter && (r < '0' || r > '9') && r != '-' && r != '_' && r != '.'
}

func validateLimits(quota string, limits []Limit) error {
	if len(limits) == 0 || len(limits) > maxLimits {
		return errs.Invalid("quota %s has %d limits; pass 1 to %d, from rquota.Rate, Window, Day or Month", errs.Quote(quota), len(limits), maxLimits)
	}
	for i, l := range limits {
		problem := l.problem()
		if problem == "" && indexOf(limits, l.name) < i {
			problem = "its name is used twice; give each limit its own"
		}
		if problem != "" {
			return errs.Invalid("limit %s of quota %s: %s", errs.Quote(l.name), errs.Quote(quota), problem)
		}
	}
	return nil
}

func indexOf(limits []Limit, name string) int {
	return slices.IndexFunc(limits, func(l Limit) bool { return l.name == name })
}

// appendSpec appends the name and the spec, as read_limit in limit.lua takes them.
func (l Limit) appendSpec(text []byte) []byte {
	text = append(append(text, l.name...), ' ', [...]byte{bucket: 'r', window: 'w', day: 'c', month: 'c'}[l.kind])
	text = append(strconv.AppendInt(text, l.n, 10), '.')
	text = append(strconv.AppendInt(text, l.period.Microseconds(), 10), '.')
	return append(strconv.AppendInt(text, l.burst, 10), ' ')
}

// argument returns the text for read_limit in limit.lua. now is an estimate of the server's time.
func (l Limit) argument(cost int64, now time.Time) string {
	text := strconv.AppendInt(l.appendSpec(make([]byte, 0, 192)), cost, 10)
	if l.isCalendar() {
		for _, start := range l.starts(now) {
			text = strconv.AppendInt(append(text, ' '), start.UnixMicro(), 10)
		}
	}
	return string(text)
}
