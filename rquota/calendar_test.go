package rquota

import (
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"
)

func TestPeriodOfACalendar(t *testing.T) {
	zone := func(name string) *time.Location {
		loc, err := time.LoadLocation(name)
		require.NoError(t, err)
		return loc
	}
	at := func(text string) time.Time {
		parsed, err := time.Parse(time.RFC3339, text)
		require.NoError(t, err)
		return parsed
	}
	berlin, havana := zone("Europe/Berlin"), zone("America/Havana")
	billed := Month("m", 1, time.UTC).From(at("2025-01-31T10:30:00Z"))
	for name, c := range map[string]struct {
		limit      Limit
		start, end string
	}{
		"23 hours":                {Day("d", 1, berlin), "2026-03-29T00:00:00+01:00", "2026-03-30T00:00:00+02:00"},
		"25 hours":                {Day("d", 1, berlin), "2026-10-25T00:00:00+02:00", "2026-10-26T00:00:00+01:00"},
		"midnight is skipped":     {Day("d", 1, havana), "2026-03-08T01:00:00-04:00", "2026-03-09T00:00:00-04:00"},
		"midnight is repeated":    {Day("d", 1, havana), "2026-11-01T00:00:00-04:00", "2026-11-02T00:00:00-05:00"},
		"before a skipped day":    {Day("d", 1, zone("Pacific/Apia")), "2011-12-29T00:00:00-10:00", "2011-12-31T00:00:00+14:00"},
		"December":                {Month("m", 1, berlin), "2026-12-01T00:00:00+01:00", "2027-01-01T00:00:00+01:00"},
		"into February":           {billed, "2028-01-31T10:30:00Z", "2028-02-29T10:30:00Z"},
		"out of February":         {billed, "2027-02-28T10:30:00Z", "2027-03-31T10:30:00Z"},
		"before the start":        {billed, "2024-11-30T10:30:00Z", "2024-12-31T10:30:00Z"},
		"a start in another zone": {Month("m", 1, berlin).From(at("2026-01-14T23:30:00Z")), "2026-06-15T00:30:00+02:00", "2026-07-15T00:30:00+02:00"},
	} {
		start, end := at(c.start), at(c.end)
		for _, now := range []time.Time{start, start.Add(90 * time.Minute), end.Add(-time.Nanosecond)} {
			starts := c.limit.starts(now)
			require.Equal(t, []int64{start.Unix(), end.Unix()}, []int64{starts[1].Unix(), starts[2].Unix()}, "%s, at %v", name, now)
		}
	}
}
