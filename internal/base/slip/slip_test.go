package slip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRoundTimesInAnotherUnitLackTheirUnit(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, meant := range []time.Duration{time.Second, time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour, 5 * time.Hour, 12 * time.Hour, day, 36 * time.Hour, 7 * day, 30 * day, 365 * day} {
		assert.True(t, LacksUnit(time.Duration(meant.Milliseconds())), "%v in milliseconds", meant)
		assert.True(t, LacksUnit(time.Duration(meant.Seconds())), "%v in seconds", meant)
	}
}

func TestIntendedDurationsHaveTheirUnit(t *testing.T) {
	t.Parallel()
	for _, d := range []time.Duration{-1, 0, time.Second / 3, time.Second / 60, 36 * time.Second, time.Minute, 24 * time.Hour} {
		assert.False(t, LacksUnit(d), "%v", d)
	}
	for d := 5 * time.Millisecond; d < time.Second; d += 5 * time.Millisecond {
		assert.False(t, LacksUnit(d), "%v", d)
	}
	for d := 100 * time.Millisecond; d < time.Minute; d += 100 * time.Millisecond {
		assert.False(t, LacksUnit(d), "%v", d)
	}
}

func TestPrefixCause(t *testing.T) {
	t.Parallel()
	for cause, texts := range map[string][]string{
		"carriage return": {"app:\r", "app\r:", "\"app:\"\r"},
		"line break":      {"app:\n", "app\n:locks:"},
		"byte order mark": {"\uFEFFapp:", "app\u200B:"},
		"comment":         {"app: # production", "nightly #prod", "app:\t# prod", "app:# prod", "app: ; prod"},
		"quotes":          {`"app:"`, `'app:'`, `"app":`, `"app:"orders`, `prod:"app":`, "“app:”"},
		"variable":        {"${APP}:", "$(APP):", "$APP:", "${ENV}app:", "app:$env:", "app-$ENV:", "app$ENV_2:", "%APP%:"},
		"start or end":    {"app: ", " app:", "app:\t", "app:\u00a0"},
		"before a colon":  {"app :", "prod:app :orders"},
	} {
		for _, text := range texts {
			assert.Contains(t, PrefixCause(text), cause, "%q", text)
		}
	}
	for _, text := range []string{
		"", "app:", "{shop}:", "my app:", "nightly backup (eu)", "note: hello", "order #42", "o'brien", "'90s", "bücher:", "\x00\r\x01", "\xff\n",
		"Outer$Inner:", "$:", "US$5:", "b%C3%BCcher:",
	} {
		assert.Empty(t, PrefixCause(text), "%q", text)
	}
}

func TestNamesAreData(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		`{"id":"42","shop":"a"}`, `order:{"id" : "42", "note": "a #b"}` + "\n", `["a","b"]`, `etag:"abc"`, `W/"abc"`, "${APP}:job", "$job",
	} {
		assert.Empty(t, NameCause(name), "%q", name)
	}
	for name, cause := range map[string]string{
		`"job"`: "quotes", `"app":42`: "quotes", "job # nightly": "comment", "job\r": "carriage return", "app :42": "before a colon",
	} {
		assert.Contains(t, NameCause(name), cause, "%q", name)
	}
}
