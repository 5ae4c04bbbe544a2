package schedule

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	errEmpty    = errors.New(`it has no fields; write one like "0 3 * * *"`)
	errInterval = errors.New("@every needs a duration of at least 1s in the units s, m and h, such as 90s or 24h")
	errWrapped  = errors.New("write the fields without the cron(…) of AWS, and @every 5m for its rate(5 minutes)")
	errTrailing = errors.New("something follows the fields; omit the user and command of a crontab, and put a zone first, as in CRON_TZ=Europe/Berlin")
	errSpaces   = errors.New(`a space ends a field; remove the spaces around "-", "/" and ",", as in MON-FRI, */5 or 1,15`)
	errComment  = errors.New("the comment looks like part of a weekday such as MON#1; remove the space before #, or add a space after it")
)

var (
	occurrence     = regexp.MustCompile(`^#[1-5Ll]$`)
	spacedOperator = regexp.MustCompile(` ?([-/,]) ?`)
	negativeNumber = regexp.MustCompile(`^-\d`)
	pathOrZone     = regexp.MustCompile(`/[A-Za-z]`) // a step is a number
)

// timetable is a parsed expression.
type timetable struct {
	next      func(after time.Time) time.Time
	ambiguity ambiguity
}

// parse reads an expression with its optional quotes, zone and comment.
func parse(expression string) (timetable, error) {
	t, err := parseUpToComment(expression)
	if hiddenLine.MatchString(expression) {
		t.ambiguity = ambiguity{cause: causeHiddenLine}
	}
	return t, err
}

func parseUpToComment(expression string) (timetable, error) {
	words := unquotedWords(expression)
	if i := slices.IndexFunc(words, func(word string) bool { return word[0] == '#' }); i >= 0 {
		if occurrence.MatchString(words[i]) {
			return timetable{}, errComment
		}
		words = unquotedWords(strings.Join(words[:i], " "))
	}
	zone, zonePrefix := time.UTC, ""
	if len(words) > 0 {
		if key, name, _ := strings.Cut(words[0], "="); key == "CRON_TZ" || key == "TZ" {
			var err error
			if zone, err = loadZone(unquote(name)); err != nil {
				return timetable{}, err
			}
			zonePrefix, words = words[0]+" ", unquotedWords(strings.Join(words[1:], " "))
		}
	}
	switch {
	case len(words) == 0:
		return timetable{}, errEmpty
	case strings.EqualFold(words[0], "@every"):
		return parseInterval(strings.Join(words[1:], " "), zone, zonePrefix)
	case strings.HasPrefix(words[0], "cron("), strings.HasPrefix(words[0], "rate("):
		return timetable{}, errWrapped
	case len(words) > 5 && slices.ContainsFunc(words[5:], pathOrZone.MatchString):
		return timetable{}, errTrailing
	case words[0][0] == '@':
		spec, err := compileDescriptor(strings.Join(words, " "))
		if err != nil {
			return timetable{}, err
		}
		return timetable{next: calendar{spec, zone}.next}, nil
	}
	f, err := newFields(zonePrefix, words)
	if err != nil {
		return timetable{}, blameSpaces(words, err)
	}
	spec, err := f.compile()
	if err != nil {
		return timetable{}, blameSpaces(words, f.withAWSHint(err))
	}
	return timetable{next: calendar{spec, zone}.next, ambiguity: f.ambiguity(spec)}, nil
}

// blameSpaces returns errSpaces if an invalid expression is valid without the spaces around its operators, and otherwise err.
func blameSpaces(words []string, err error) error {
	if slices.ContainsFunc(words, negativeNumber.MatchString) {
		return err // it may be meant as a field, and joining it would give another schedule
	}
	joined := strings.Fields(spacedOperator.ReplaceAllString(strings.Join(words, " "), "$1"))
	f, joinedErr := newFields("", joined)
	if joinedErr == nil {
		_, joinedErr = f.compile()
	}
	if joinedErr != nil {
		return err
	}
	return errSpaces
}

func parseInterval(duration string, zone *time.Location, zonePrefix string) (timetable, error) {
	interval, err := time.ParseDuration(duration)
	if err != nil || interval < time.Second {
		return timetable{}, errInterval
	}
	next := func(after time.Time) time.Time {
		return after.Add(interval - time.Duration(after.UnixNano())%interval).Round(0).In(zone)
	}
	return timetable{next: next, ambiguity: intervalAmbiguity(duration, interval, zone, zonePrefix)}, nil
}

func unquotedWords(s string) []string { return strings.Fields(unquote(strings.TrimSpace(s))) }

// unquote removes a pair of quotes that encloses all of s.
func unquote(s string) string {
	for _, quote := range []string{`"`, `'`} {
		if parts := strings.Split(s, quote); len(parts) == 3 && parts[0] == "" && parts[2] == "" {
			return parts[1]
		}
	}
	return s
}
