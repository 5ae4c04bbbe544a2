package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"
)

const (
	fieldOrder = "the fields are [second] minute hour day month weekday [year]"
	// searchYears is the longest gap between due times: that of a fifth Monday in February, around 2100.
	searchYears = 40
)

var parser = cron.MustNewParser(cron.Second | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow |
	cron.Descriptor | cron.Extended | cron.RobfigCompat).WithMaxSearchYears(searchYears)

var (
	errNever      = errors.New("it is never due; check its days and months")
	errYear       = errors.New("a seventh field is the year, and must be *; check the year in the job instead")
	errHash       = errors.New("the H of Jenkins isn't supported; choose a number")
	errDescriptor = errors.New("unrecognized descriptor; use @hourly, @daily, @weekly, @monthly, @yearly or @every")
)

var (
	lastWeekday = regexp.MustCompile(`(?i)\b([a-z]{3})L\b`) // FRIL, which the parser knows as FRI#L
	jenkinsHash = regexp.MustCompile(`[ ,]H\b`)
)

// fields are the words of a cron expression. zonePrefix, second and year are empty if it omits them.
type fields struct {
	zonePrefix                                      string
	second, minute, hour, day, month, weekday, year string
}

func newFields(zonePrefix string, words []string) (fields, error) {
	if len(words) < 5 || len(words) > 7 {
		return fields{}, fmt.Errorf("expected 5 to 7 fields, found %d; %s", len(words), fieldOrder)
	}
	f := fields{zonePrefix: zonePrefix}
	if len(words) == 7 {
		f.year = words[6]
	}
	if len(words) > 5 {
		f.second, words = words[0], words[1:]
	}
	f.minute, f.hour, f.day, f.month, f.weekday = words[0], words[1], words[2], words[3], words[4]
	return f, nil
}

func (f fields) String() string {
	return f.zonePrefix + strings.TrimSpace(strings.Join([]string{f.second, f.minute, f.hour, f.day, f.month, f.weekday, f.year}, " "))
}

// compile returns the schedule of the fields in UTC.
func (f fields) compile() (*cron.SpecSchedule, error) {
	if f.year != "" && f.year != "*" {
		return nil, errYear
	}
	if f.needsDayName() {
		return nil, fmt.Errorf("weekday %q is ambiguous, because 1 is Monday in cron and Sunday in Quartz; "+
			"write the day's name, as in SUN, MON-FRI, FRI#3 or FRIL", f.weekday)
	}
	f.zonePrefix, f.second, f.year = "CRON_TZ=UTC ", cmp.Or(f.second, "0"), ""
	f.weekday = lastWeekday.ReplaceAllString(f.weekday, "${1}#L")
	parsed, err := parser.Parse(f.String())
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return nil, f.explain(err)
	}
	if min(spec.Second, spec.Minute, spec.Hour) == 0 || spec.Next(time.Unix(0, 0)).IsZero() {
		return nil, errNever
	}
	return spec, nil
}

// explain rewords the parser's errors that speak of its internals.
func (f fields) explain(err error) error {
	if number, ok := errors.AsType[*strconv.NumError](err); ok {
		return fmt.Errorf("%q is not a valid number or three-letter name in its field; %s", number.Num, fieldOrder)
	}
	if jenkinsHash.MatchString(f.String()) {
		return errHash
	}
	return fmt.Errorf("%w; %s", err, fieldOrder)
}

func compileDescriptor(descriptor string) (*cron.SpecSchedule, error) {
	parsed, err := parser.Parse("CRON_TZ=UTC " + strings.ToLower(descriptor))
	spec, ok := parsed.(*cron.SpecSchedule)
	if err != nil || !ok {
		return nil, errDescriptor
	}
	return spec, nil
}
