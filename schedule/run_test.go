package schedule_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/schedule"
)

// The tests of Run's timing are in integration/simulation.

func TestRunRejectsBadInputWithoutRedis(t *testing.T) {
	s := holdfasttest.NewServer(t)
	client, job := s.Client(), func(context.Context, time.Time) error { return nil }
	s.Down()
	requireInvalid := func(err error, text string) {
		t.Helper()
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorContains(t, err, text)
		require.NotContains(t, err.Error(), "strconv")
	}
	for expression, text := range map[string]string{
		"":                               "no fields",
		"CRON_TZ=UTC":                    "no fields",
		"0 3 * *":                        "fields",
		"0 24 * * *":                     "above maximum",
		"0 3 30 2 *":                     "never due",
		", 3 * * *":                      "never due",
		"@every 0s":                      "at least 1s",
		"@every":                         "at least 1s",
		"0 3 * * 6L":                     "day's name",
		"0 3 * * 6#3":                    "day's name",
		"0 0 3 ? * 7":                    "Quartz",
		"0 0 3 ? * 6-2":                  `write "0 0 3 ? * FRI-MON"`,
		"0 0 3 * * 2 *":                  "day's name",
		"0 0 3 ? * L":                    "day's name",
		"0 0 3 * * ? 2030":               "the year",
		"0 9 ? * MON-FRI *":              `write "0 9 * * MON-FRI"`,
		"0 3 * * MON #1":                 "remove the space",
		"30 3 * * MON - FRI":             "remove the spaces",
		"30 3 * * MON -FRI":              "remove the spaces",
		"*/ 5 * * * *":                   "remove the spaces",
		"0 0 3 1 , 15 * MON - FRI":       "remove the spaces",
		"0 3 * * * root backup --full":   "5 to 7 fields",
		"0 0 0 -1 * *":                   "is not",
		"0 0 * -1 * *":                   "is not",
		"0 0 1 -1 * *":                   "is not",
		"0 0 -1 * *":                     "is not",
		"0 3 * * Monday":                 `"Monday" is not`,
		"0 3 xW * *":                     `"X" is not`,
		"*/99999999999999999999 * * * *": "is not",
		"H 3 * * *":                      "choose a number",
		"# 0 3 * * *":                    "no fields",
		"57 0 * * 0 root /bin/x":         "omit the user",
		"0 3 * * * Europe/Berlin":        "put a zone first",
		"cron(0 12 * * ? *)":             "of AWS",
		"@manual":                        "unrecognized",
		"@every_start 1h":                "unrecognized",
		"TZ=GMT+19 @daily":               "check its spelling",
		"@sometimes":                     "unrecognized",
		"CRON_TZ=Europe/Berln @daily":    "check its spelling",
		"CRON_TZ=Local @daily":           "the same on every machine",
		"TZ=UTC CRON_TZ=UTC 0 3 * * *":   "CRON_TZ=UTC",
	} {
		requireInvalid(schedule.Run(t.Context(), client, "job", expression, job), text)
	}
	for text, option := range map[string]schedule.Option{
		"AtLeast": schedule.AtLeast(0), "RunAnyway": schedule.RunAnyway(), "AtMost": schedule.AtMost(-1), "StartWithin": schedule.StartWithin(-1),
	} {
		requireInvalid(schedule.Run(t.Context(), client, "job", "@daily", job, option), text)
	}
	requireInvalid(schedule.Run(t.Context(), client, "job", "@daily", nil), "nil")
	requireInvalid(schedule.Run(t.Context(), nil, "job", "@daily", job), "nil")
	requireInvalid(schedule.Run(t.Context(), client, "", "@daily", job), "name")
	requireInvalid(schedule.Once(client, "job", nil, schedule.StartWithin(time.Hour))(t.Context()), "StartWithin")
}

func TestRunRefusesAnAmbiguousExpression(t *testing.T) {
	client := holdfasttest.NewServer(t).Client()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	run := func(expression string) error {
		return schedule.Run(ctx, client, "report", expression, func(context.Context, time.Time) error { return nil },
			schedule.LogTo(slog.New(slog.DiscardHandler)))
	}
	require.ErrorIs(t, run("0 0 3 * * ?"), context.Canceled)
	err := run("0 12 * * ? *")
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.Regexp(t, `AWS.*write "0 12 \* \* \* \*".*write "0 12 \* \* \*"$`, err.Error())
}

// A program that calls "go schedule.Run(…)" never sees the error.
func TestRunLogsWhyItCannotStart(t *testing.T) {
	client := holdfasttest.NewServer(t).Client()
	logOf := func(expression string, option schedule.Option) string {
		var log strings.Builder
		require.Error(t, schedule.Run(t.Context(), client, "report", expression, func(context.Context, time.Time) error { return nil },
			schedule.LogTo(slog.New(slog.NewTextHandler(&log, nil))), option))
		return log.String()
	}
	const line = `^\S+ level=ERROR msg="schedule: a job won't run in this process" name=report cause=.*`
	require.Regexp(t, line+`above maximum.*\n$`, logOf("0 24 * * *", nil))
	require.Regexp(t, line+`must not be negative.*\n$`, logOf("@daily", schedule.AtMost(-1)))
	require.NoError(t, client.Close())
	require.Empty(t, logOf("@daily", nil))
}
