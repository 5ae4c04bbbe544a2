package schedule

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func requireUnambiguous(t *testing.T, expressions ...string) {
	t.Helper()
	for _, expression := range expressions {
		if expression != "" {
			require.Zero(t, mustParse(t, expression).ambiguity, expression)
		}
	}
}

func TestCommonExpressionsAreUnambiguous(t *testing.T) {
	requireUnambiguous(t, "0 0 3 * * ?", "0 0 3 ? * *", "0 0/5 * * * ? *", "0 0 9 ? * MON-FRI", "0 0 9 * * 1-5", "0 9 * * 1-5",
		"0 0 9 ? * 0", "0 0 9 ? * */2", "0 0 9 ? * FRI#3", "0 0 9 L * ?", "0 3 */2 * *", "30 4 1,15 * 5", "47 6 * * 7", "@weekly",
		"*/60 */24 * */12 *", "*/45 * * * *", "0 9 L * *", "TZ=UTC @every 24h", "0 3 * * * # one\n# two\n", "0 3\n* * *",
		"TZ=Asia/Kolkata @every 5m", "TZ=Europe/Berlin @every 1h", "TZ=Africa/Abidjan @every 24h", "0 0 9 ? * 1-7")
}

func TestAmbiguousExpressionsGetSpellings(t *testing.T) {
	for expression, want := range map[string]ambiguity{
		"0 9, 17 * * *":              {causeComma, "", ""},
		"0 0 12 1-7 * MON":           {causeSpring, "", "0 0 12 * * MON#1"},
		"0 0 12 13 * FRI":            {causeSpring, "0 12 13 * FRI", ""},
		"0 0 12 1-31 * FRI":          {causeSpring, "0 0 12 * * *", "0 0 12 * * FRI"},
		"0 0 12 5 * 0-6":             {causeSpring, "0 0 12 * * *", "0 0 12 5 * *"},
		"0 3 */2 * sun":              {causeCron, "", ""},
		"0 9 L * FRI":                {causeLastDay, "", "0 9 * * FRIL"},
		"0 9 L * MON-FRI":            {causeLastDay, "", ""},
		"0 9 15W * FRI":              {causeSpring, "", ""},
		"0 9 1-15 * MON#1":           {causeSpring, "", ""},
		"*/120 * * * *":              {causeStep, "", ""},
		"0 0 1,2/48 * * *":           {causeStep, "", ""},
		"0 9 * * */14":               {causeStep, "", ""},
		"0 3 * * * # a\n0 9 * * *":   {causeHiddenLine, "", ""},
		"@daily # a\r\n@hourly":      {causeHiddenLine, "", ""},
		"TZ=Asia/Tokyo @every 24h":   {causeZone, "@every 24h", "TZ=Asia/Tokyo 0 */24 * * *"},
		"TZ=Europe/London @every 7h": {causeZone, "@every 7h", ""},
		"0 0 9 ? * 7":                {causeQuartz, "0 0 9 * * 7", "0 0 9 ? * SAT"},
		"0 9 * * ? *":                {causeAWS, "0 9 * * * *", "0 9 * * *"},
		"TZ=GMT+8 0 9 ? * 2-6 *":     {causeAWS, "TZ=GMT+8 0 9 * * 2-6 *", "TZ=GMT+8 0 9 * * MON-FRI"},
		"0 0 9 ? * 2-6":              {causeQuartz, "0 0 9 ? * TUE-SAT", "0 0 9 ? * MON-FRI"},
		"0 0 9 ? * 1,2/3":            {causeQuartz, "0 0 9 ? * MON,TUE/3", "0 0 9 ? * SUN,MON/3"},
	} {
		require.Equal(t, want, mustParse(t, expression).ambiguity, expression)
		requireUnambiguous(t, want.same, want.other)
	}
}

func TestSuggestedOccurrencesMatchDayAndWeekday(t *testing.T) {
	for _, days := range []string{"1-7", "8-14", "15-21", "22-28", "29-31"} {
		onDays := mustParse(t, "0 12 "+days+" * *").next
		both := func(after time.Time) time.Time {
			for {
				if after = onDays(after); after.Weekday() <= time.Monday {
					return after
				}
			}
		}
		other := mustParse(t, "0 12 "+days+" * 1,7").ambiguity.other
		require.Equal(t, dueTimes(both, newYear, 30), dueTimes(mustParse(t, other).next, newYear, 30), days)
	}
}
