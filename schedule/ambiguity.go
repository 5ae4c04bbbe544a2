package schedule

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"
)

const (
	causeAWS    = "the first of six fields is the second here, but the minute in AWS"
	causeQuartz = "weekday 1 is Monday here, but Sunday in Quartz and AWS"
	causeSpring = "either the day or the weekday is enough here, as in cron, but Spring requires both" + splitDays
	causeComma  = "a space beside a comma begins another field, so the first field is the second; remove that space"
	causeCron   = "either the day or the weekday is enough here, but cron requires both if one starts with *" + splitDays

	causeLastDay    = "the job would be due on the last day of the month, and also on each such weekday" + splitDays
	causeStep       = "a step is larger than its field, so only the first value matches; write that value, or use @every for such an interval"
	causeHiddenLine = "the lines after a comment would be ignored; give each expression its own job"
	causeZone       = "@every counts from 1970 in UTC, whatever the zone; omit the zone, or use cron fields for a local time"

	splitDays = "; for either, give each its own job, and for both, check the day in the job"
)

// The number of Sunday.
const (
	cronSunday   = 0
	quartzSunday = 1
)

// Bits of the fields of a cron.SpecSchedule.
const (
	unrestricted uint64 = 1 << 63 // * or ?
	everyDay     uint64 = 1<<32 - 2
	everyWeekday uint64 = 1<<7 - 1
	firstWeek    uint64 = 1<<8 - 2 // days 1-7
)

var (
	weekdayNumber     = regexp.MustCompile(`(^|[,-])\+?(\d+)`)    // not a step or an occurrence
	unnamedOccurrence = regexp.MustCompile(`(?i)(^|,)\+?\d*[L#]`) // 6L, 6#3 or L
	step              = regexp.MustCompile(`/(\d+)`)
	hiddenLine        = regexp.MustCompile(`\s#.*\n\s*[^#\s"']`) // text after the line of a comment, other than a closing quote
)

// ambiguity says why an expression may not mean what its author expects, usually because another scheduler runs it at
// other times. It is zero if there is no such doubt.
type ambiguity struct {
	cause string
	// Unambiguous spellings of Run's due times and of the other scheduler's. Each is empty if there is none.
	same, other string
}

// err returns why the expression is refused, or nil.
func (a ambiguity) err() error {
	if a.cause == "" {
		return nil
	}
	text := "it is ambiguous: " + a.cause
	if a.same != "" {
		text += fmt.Sprintf("; for this package's reading, write %q", a.same)
	}
	if a.other != "" {
		text += fmt.Sprintf("; for the other reading, write %q", a.other)
	}
	return errors.New(text)
}

// needsDayName reports whether the weekday has a number, and a form that only Quartz has.
func (f fields) needsDayName() bool {
	return unnamedOccurrence.MatchString(f.weekday) || f.year != "" && weekdayNumber.MatchString(f.weekday)
}

func (f fields) ambiguity(spec *cron.SpecSchedule) ambiguity {
	if text := f.String(); f.second != "" && (strings.Contains(text, ", ") || strings.Contains(text, " ,")) {
		return ambiguity{cause: causeComma}
	}
	if aws, ok := f.asAWS(); ok {
		return ambiguity{causeAWS, f.withStars().suggestion(), aws.suggestion()}
	}
	if f.hasOversizedStep() {
		return ambiguity{cause: causeStep}
	}
	if f.day == "?" && spec.Dow&unrestricted == 0 && weekdayNumber.MatchString(f.weekday) {
		if quartz, ok := f.withDayNames(quartzSunday); ok && !quartz.hasWeekdaysOf(spec) {
			same, named := f.withDayNames(cronSunday)
			if !named {
				same = f.withStars()
			}
			return ambiguity{causeQuartz, same.suggestion(), quartz.suggestion()}
		}
	}
	return f.dayAmbiguity(spec)
}

// hasWeekdaysOf reports whether f is due on the same weekdays as spec. 1-7 is every day in each scheduler.
func (f fields) hasWeekdaysOf(spec *cron.SpecSchedule) bool {
	own, err := f.compile()
	return err == nil && own.Dow&everyWeekday == spec.Dow&everyWeekday
}

// intervalAmbiguity covers @every. Its zone makes no difference if each of its offsets is a multiple of the interval.
func intervalAmbiguity(duration string, interval time.Duration, zone *time.Location, zonePrefix string) ambiguity {
	for month := range 12 {
		if offsetAt(time.Now().AddDate(0, month, 0).In(zone))%interval == 0 {
			continue
		}
		a := ambiguity{cause: causeZone, same: "@every " + duration}
		if interval%time.Hour == 0 && 24*time.Hour%interval == 0 {
			a.other = fmt.Sprintf("%s0 */%d * * *", zonePrefix, interval/time.Hour)
		}
		return a
	}
	return ambiguity{}
}

// hasOversizedStep reports whether a step exceeds the number of values in its field. An equal step, such as */60 for
// minutes, has the interval that it suggests.
func (f fields) hasOversizedStep() bool {
	exceeds := func(field string, size int) bool {
		return slices.ContainsFunc(step.FindAllStringSubmatch(field, -1), func(match []string) bool {
			n, err := strconv.Atoi(match[1])
			return err == nil && n > size
		})
	}
	return exceeds(f.second, 60) || exceeds(f.minute, 60) || exceeds(f.hour, 24) ||
		exceeds(f.day, 31) || exceeds(f.month, 12) || exceeds(f.weekday, 7)
}

// dayAmbiguity covers expressions that restrict both the day and the weekday.
func (f fields) dayAmbiguity(spec *cron.SpecSchedule) ambiguity {
	if (spec.Dom|spec.Dow)&unrestricted != 0 || spec.Dom == everyDay && spec.Dow == everyWeekday {
		return ambiguity{}
	}
	a, occurrences := ambiguity{cause: causeSpring}, asOccurrences(spec)
	switch {
	case f.day[0] == '*' || f.weekday[0] == '*':
		a.cause = causeCron
	case strings.EqualFold(f.day, "L"):
		a.cause = causeLastDay
		if len(f.weekday) == len("FRI") && !strings.ContainsAny(f.weekday, "-,/") {
			occurrences = f.weekday + "L"
		}
	case f.second == "" && occurrences == "" && !hasExtensions(spec): // an ordinary line of a crontab
		return ambiguity{}
	}
	suggest := func(day, weekday string) string {
		changed := f
		changed.day, changed.weekday = day, weekday
		return changed.suggestion()
	}
	switch {
	case spec.Dom == everyDay:
		a.same, a.other = suggest("*", "*"), suggest("*", f.weekday)
	case spec.Dow == everyWeekday:
		a.same, a.other = suggest("*", "*"), suggest(f.day, "*")
	case occurrences != "":
		a.other = suggest("*", occurrences)
	}
	if a.same == "" && f.second == "0" { // five fields are read as in a crontab
		f.second, f.year = "", ""
		a.same = f.suggestion()
	}
	return a
}

// hasExtensions reports whether the expression has an L, W or #, which a crontab doesn't accept.
func hasExtensions(spec *cron.SpecSchedule) bool {
	return len(spec.DomConstraints)+len(spec.DowConstraints) > 0
}

// asOccurrences returns a weekday field such as MON#2 if the days are one week of the month, such as 8-14.
func asOccurrences(spec *cron.SpecSchedule) string {
	if hasExtensions(spec) {
		return ""
	}
	var terms []string
	for week := range 5 {
		for day := range 7 {
			if spec.Dom == (firstWeek<<(7*week))&everyDay && spec.Dow&(1<<day) != 0 {
				terms = append(terms, fmt.Sprintf("%s#%d", dayName(day), week+1))
			}
		}
	}
	return strings.Join(terms, ",")
}

// suggestion returns the expression if it is valid and unambiguous, and otherwise "".
func (f fields) suggestion() string {
	if spec, err := f.compile(); err != nil || f.ambiguity(spec).cause != "" {
		return ""
	}
	return f.String()
}

// asAWS reads six fields as minute, hour, day, month, weekday and year. AWS requires ? for the day or the weekday.
func (f fields) asAWS() (fields, bool) {
	if f.second == "" || f.year != "" || f.weekday != "*" || (f.hour == "?") == (f.month == "?") {
		return fields{}, false
	}
	aws := fields{zonePrefix: f.zonePrefix, minute: f.second, hour: f.minute, day: f.hour, month: f.day, weekday: f.month}
	aws, ok := aws.withStars().withDayNames(quartzSunday)
	return aws, ok && aws.suggestion() != ""
}

func (f fields) withAWSHint(err error) error {
	if aws, ok := f.asAWS(); ok {
		return fmt.Errorf("%w; if the expression is from AWS, write %q", err, aws)
	}
	return err
}

func (f fields) withStars() fields {
	for _, field := range []*string{&f.hour, &f.day, &f.month, &f.weekday} {
		*field = strings.ReplaceAll(*field, "?", "*")
	}
	return f
}

// withDayNames replaces the numbers of weekdays, counted from sunday. It reports whether all are in range.
func (f fields) withDayNames(sunday int) (fields, bool) {
	inRange := true
	f.weekday = weekdayNumber.ReplaceAllStringFunc(f.weekday, func(term string) string {
		match := weekdayNumber.FindStringSubmatch(term)
		number, err := strconv.Atoi(match[2])
		if err != nil || number < sunday || number > sunday+6 {
			inRange = false
			return term
		}
		return match[1] + dayName(number-sunday)
	})
	return f, inRange
}

func dayName(day int) string { return strings.ToUpper(time.Weekday(day).String()[:3]) }
