package schedule

import (
	"go/build"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var newYear = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC) // a Friday

func mustParse(t *testing.T, expression string) timetable {
	t.Helper()
	times, err := parse(expression)
	require.NoError(t, err, expression)
	return times
}

func dueTimes(next func(time.Time) time.Time, after time.Time, n int) string {
	times := make([]string, n)
	for i := range times {
		after = next(after)
		times[i] = after.Format(time.RFC3339)
	}
	return strings.Join(times, " ")
}

func TestDaysOfTheMonth(t *testing.T) {
	for days, want := range map[string]string{
		"L * *":         "2027-01-31 2027-02-28",
		"L-2 * *":       "2027-01-29 2027-02-26",
		"LW * *":        "2027-01-29 2027-02-26",
		"1W 5,8 *":      "2027-05-03 2027-08-02",
		"* * MON#1":     "2027-01-04 2027-02-01",
		"? * FRIL,monl": "2027-01-25 2027-01-29",
		"* 2 MON#5":     "2044-02-29 2072-02-29",
	} {
		require.Equal(t, want, strings.ReplaceAll(dueTimes(mustParse(t, "0 0 "+days).next, newYear, 2), "T00:00:00Z", ""), days)
	}
}

func TestEquivalentSpellings(t *testing.T) {
	for expression, plain := range map[string]string{
		"47 6 * * 7":               "47 6 * * 0",
		"0 3 * * 5-7":              "0 3 * * 0,5,6",
		"0 3 * * SAT-SUN":          "0 3 * * 0,6",
		"0 23-1 * * *":             "0 0,1,23 * * *",
		"0 0 3 ? * MON#1,MON *":    "0 3 * * 1",
		"@DAILY # note":            "@daily",
		"@EVERY 1h":                "@hourly",
		`"0 3 * * *" # a "note"`:   "0 3 * * *",
		`'0 3 * * * #note'`:        "0 3 * * *",
		`TZ="Asia/Tokyo" '@daily'`: "TZ=Asia/Tokyo @daily",
		`"TZ=GMT+8 @daily"`:        "TZ=Asia/Shanghai @daily",
		"TZ=UTC-09:30 @daily":      "TZ=Pacific/Marquesas @daily",
		"TZ=Etc/GMT+8 @daily":      "TZ=Pacific/Pitcairn @daily",
	} {
		want, err := releasedParse(plain)
		require.NoError(t, err)
		require.Equal(t, dueTimes(want, newYear, 9), dueTimes(mustParse(t, expression).next, newYear, 9), expression)
	}
}

// A test can't hide the machine's zone files from package time.
func TestZonesAreEmbedded(t *testing.T) {
	pkg, err := build.ImportDir(".", 0)
	require.NoError(t, err)
	require.Contains(t, pkg.Imports, "time/tzdata")
}

func randomExpression(r *rand.Rand) string {
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	field := func(low, high int, names ...string) string {
		term := func() string {
			n := low + r.IntN(high-low+1)
			from, to := pick("", "", "0", "+")+strconv.Itoa(n), strconv.Itoa(n+r.IntN(high-n+1))
			if len(names) > 0 {
				from = pick(from, from, pick(names...))
			}
			odd := pick("*", "?", "")
			return pick(from, from, from+"-"+to, from+"-"+to, "*", odd) + pick("", "", pick("/1", "/2", "/03", "/+6", "/7", "/60", "/999"))
		}
		return pick("*", "?", term(), term(), term(), term()+","+term())
	}
	body := strings.Join([]string{
		pick("", field(0, 59)), field(0, 59), field(0, 23), field(1, 31), field(1, 12, "jan", "JUL"), field(0, 7, "SUN", "Wed", "FRİ", "sat"),
	}, pick(" ", "\t", " \n", "\u00a0"))
	if r.IntN(30) == 0 {
		body = pick("@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly", "@every 1.5s", "@every  7h")
	}
	return pick("", " ", "TZ=GMT-0 ", "TZ=Etc/GMT+8 ", "CRON_TZ=Europe/Berlin\t", "TZ=Australia/Lord_Howe ", "TZ=America/Santiago ") + body
}

func TestReleasedExpressionsKeepTheirDueTimes(t *testing.T) {
	r, compared := rand.New(rand.NewPCG(1, 2)), 0
	for range 3000 {
		expression := randomExpression(r)
		want, err := releasedParse(expression)
		if err != nil {
			if _, err := parse(expression); err != nil {
				require.NotContains(t, err.Error(), "strconv", expression)
			}
			continue
		}
		compared++
		got := mustParse(t, expression)
		for range 4 {
			after := newYear.Add(time.Duration(r.Int64N(int64(100000 * time.Hour))))
			times := dueTimes(want, after, 3)
			require.Equal(t, times, dueTimes(got.next, after, 3), expression)
			if same := got.ambiguity.same; same != "" {
				require.True(t, want(after).Equal(mustParse(t, same).next(after)), expression)
			}
		}
		requireUnambiguous(t, got.ambiguity.same, got.ambiguity.other)
	}
	require.Greater(t, compared, 1500)
	t.Log("compared", compared)
}
