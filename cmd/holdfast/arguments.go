package main

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"
)

// decodeString stores an argument byte for byte. kong's own decoder replaces bytes that aren't UTF-8, which would
// select another lock or change the arguments of a command.
func decodeString(ctx *kong.DecodeContext, target reflect.Value) error {
	token, err := ctx.Scan.PopValue("string")
	if err != nil {
		return err
	}
	target.SetString(token.String())
	return nil
}

// decodeName is decodeString for a name or a pattern. It rejects a misplaced Redis URL with a password, which
// would otherwise be printed, and stored in Redis as a key.
func decodeName(ctx *kong.DecodeContext, target reflect.Value) error {
	if err := decodeString(ctx, target); err != nil {
		return err
	}
	if isSecretURL(target.String()) {
		return errors.New("this is a Redis URL, not a name: pass it with --redis or in $" + urlVariable)
	}
	return nil
}

func decodeDuration(ctx *kong.DecodeContext, target reflect.Value) error {
	token, err := ctx.Scan.PopValue("duration")
	if err != nil {
		return err
	}
	d, err := time.ParseDuration(token.String())
	if err != nil {
		return fmt.Errorf("invalid value %q: %s", token.String(), durationAdvice(token.String()))
	}
	target.SetInt(int64(d))
	return nil
}

var (
	bareNumber  = regexp.MustCompile(`^\d{1,9}$`)
	daysOrWeeks = regexp.MustCompile(`^(\d{1,4}(?:\.\d)?)([dw])(?:(\d{1,4})h)?$`)
)

// durationAdvice says what to write instead of an invalid duration.
func durationAdvice(text string) string {
	if bareNumber.MatchString(text) {
		return "add a unit, as in " + text + "s"
	}
	match := daysOrWeeks.FindStringSubmatch(text)
	if match == nil {
		return "use a duration such as 30s"
	}
	count, _ := strconv.ParseFloat(match[1], 64) // the pattern admits only numbers
	extra, _ := strconv.Atoi(match[3])           // 0 if absent
	hours := count*map[string]float64{"d": 24, "w": 7 * 24}[match[2]] + float64(extra)
	return fmt.Sprintf("the largest unit is h, so use %.8gh", hours)
}

// missingDashError returns an error if the first unknown flag is a long flag with one dash, as Go's package flag
// accepts it. kong reads -prefix as the short flags -p, -r and so on, and would name only one of those.
func missingDashError(parser *kong.Kong, args []string) error {
	for i, arg := range args {
		if !strings.HasPrefix(arg, "-") {
			continue
		}
		ctx, err := kong.Trace(parser, args[:i+1])
		if err != nil {
			return err
		}
		if ctx.Error == nil || !strings.HasPrefix(ctx.Error.Error(), "unknown flag") {
			continue
		}
		typed, _, _ := strings.Cut(arg, "=")
		for _, flag := range ctx.Flags() {
			if typed == "-"+flag.Name {
				return fmt.Errorf("unknown flag %s, did you mean %q?", typed, "-"+typed)
			}
		}
		break
	}
	return nil
}
