package schedule_test

import (
	"context"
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
	}
	for expression, text := range map[string]string{
		"":                             "no fields",
		"CRON_TZ=UTC":                  "no fields",
		"0 3 * *":                      "fields",
		"0 24 * * *":                   "above maximum",
		"0 3 30 2 *":                   "never due",
		", 3 * * *":                    "never due",
		"@every 0s":                    "at least 1s",
		"@every":                       "at least 1s",
		"@sometimes":                   "unrecognized",
		"CRON_TZ=Europe/Berln @daily":  "check its spelling",
		"CRON_TZ=Local @daily":         "the same on every machine",
		"TZ=UTC CRON_TZ=UTC 0 3 * * *": "CRON_TZ=UTC",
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
