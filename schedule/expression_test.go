package schedule

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDueTimes(t *testing.T) {
	const layout = "2006-01-02 15:04:05 -0700"
	for name, c := range map[string]struct {
		expression string
		times      []string // each follows the one before
	}{
		"no zone is UTC": {"0 3 * * *", []string{"2027-03-28 04:30:00 +0200", "2027-03-28 03:00:00 +0000"}},
		"seconds":        {"TZ=Asia/Tokyo */20 0 0 * * *", []string{"2027-01-01 00:00:20 +0900", "2027-01-01 00:00:40 +0900", "2027-01-02 00:00:00 +0900"}},
		"every":          {"@every 7h", []string{"1970-01-01 01:00:00 +0000", "1970-01-01 07:00:00 +0000", "1970-01-01 14:00:00 +0000"}},
		"leap day":       {"CRON_TZ=Europe/Berlin 0 0 29 2 *", []string{"2036-02-29 00:00:00 +0100", "2040-02-29 00:00:00 +0100", "2044-02-29 00:00:00 +0100"}},
		"end of a leap year": {"CRON_TZ=Europe/Berlin 0 12 * * *", []string{
			"2040-12-30 12:00:00 +0100", "2040-12-31 12:00:00 +0100", "2041-01-01 12:00:00 +0100",
		}},
		"skipped": {"CRON_TZ=Europe/Athens 15,45 3 * * *", []string{
			"2027-03-27 03:45:00 +0200", "2027-03-28 04:00:00 +0300", "2027-03-29 03:15:00 +0300",
		}},
		"skipped midnight": {"CRON_TZ=America/Santiago @daily", []string{
			"2027-09-04 00:00:00 -0400", "2027-09-05 01:00:00 -0300", "2027-09-06 00:00:00 -0300",
		}},
		"skipped half hour": {"CRON_TZ=Australia/Lord_Howe 15 2 * * *", []string{
			"2027-10-02 02:15:00 +1030", "2027-10-03 02:30:00 +1100", "2027-10-04 02:15:00 +1100",
		}},
		"repeated": {"CRON_TZ=Europe/Athens 0 3,4 * * *", []string{
			"2027-10-30 04:00:00 +0300", "2027-10-31 03:00:00 +0300", "2027-10-31 04:00:00 +0200",
		}},
		"from within the repeat": {"CRON_TZ=Europe/Athens 30 3 * * *", []string{"2027-10-31 03:10:00 +0200", "2027-11-01 03:30:00 +0200"}},
		"pace in spring": {"CRON_TZ=Europe/Berlin 3-59/20 * * * *", []string{
			"2027-03-28 01:43:00 +0100", "2027-03-28 03:03:00 +0200",
		}},
		"pace in autumn": {"CRON_TZ=Europe/Berlin */20 0-5 * * *", []string{
			"2027-10-31 02:40:00 +0200", "2027-10-31 02:00:00 +0100", "2027-10-31 02:20:00 +0100",
		}},
		"seconds in autumn": {"CRON_TZ=Europe/Berlin */20 30 2 * * *", []string{"2027-10-31 02:30:40 +0200", "2027-10-31 02:30:00 +0100"}},
		"hourly in autumn": {"CRON_TZ=Europe/Berlin @hourly", []string{
			"2027-10-31 02:00:00 +0200", "2027-10-31 02:00:00 +0100", "2027-10-31 03:00:00 +0100",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			times, err := parse(c.expression)
			require.NoError(t, err)
			for i, want := range c.times[1:] {
				after, err := time.Parse(layout, c.times[i])
				require.NoError(t, err)
				require.Equal(t, want, times.next(after).Format(layout))
			}
		})
	}
}
