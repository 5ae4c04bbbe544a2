package schedule

import (
	"context"
	"fmt"
	"log/slog"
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
	causeSpring = "either the day or the weekday is enough here, as in cron, but Spring requires both"
	causeComma  = "a space beside a comma begins another field, so the first field is the second; remove that space"
	causeCron   = "either the day or the weekday is enough here, but cron requires both if one starts with *"

	causeLastDay    = "the job is due on the last day of the month, and also on each such weekday; FRIL is the last Friday"
	causeStep       = "a step is larger than its field, so only the first value matches; use @every for such an interval"
	causeHiddenLine = "the lines after a comment are ignored; give each expression its own job"
	causeZone       = "@every counts from 1970 in UTC, whatever the zone; use cron fields for a local time"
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

func (t timetable) warnIfAmbiguous(ctx context.Context, log *slog.Logger, name, expression string) {
	a := t.ambiguity
	if a.cause == "" {
		return
	}
	next, due := make([]string, 3), time.Now()
	for i := range next {
		due = t.next(due)
		next[i] = due.Format("Mon " + time.RFC3339)
	}
	attrs := []slog.Attr{
		slog.String("name", name), slog.String("expression", expression),
		slog.String("cause", a.cause), slog.String("next", strings.Join(next, ", ")),
	}
	if a.same != "" {
		attrs = append(attrs, slog.String("same_times", a.same))
	}
	if a.other != "" {
		attrs = append(attrs, slog.String("other_times", a.other))
	}
	log.LogAttrs(ctx, slog.LevelWarn, "schedule: you or other schedulers may read this expression differently; check its due times", attrs...)
}

// needsDayName reports whether the weekday is ambiguous and is refused. A weekday that robfig/cron accepts only gets a warning.
func (f fields) needsDayName() bool {
	numbered := weekdayNumber.MatchString(f.weekday)
	switch {
	case unnamedOccurrence.MatchString(f.weekday), numbered && f.year != "":
		return true
	case numbered && f.day == "?":
		_, accepted := compileWithRobfig("0 0 ? * " + f.weekday)
		return !accepted
	}
	return false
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
		if quartz, ok := f.withDayNames(quartzSunday); ok {
			same, named := f.withDayNames(cronSunday)
			if !named {
				same = f.withStars()
			}
			return ambiguity{causeQuartz, same.suggestion(), quartz.suggestion()}
		}
	}
	return f.dayAmbiguity(spec)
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
