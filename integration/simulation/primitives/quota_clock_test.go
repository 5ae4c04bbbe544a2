package primitives

import (
	"fmt"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rquota"
)

// A bubble begins on the first of January 2000, at midnight UTC.

func TestQuotaServesAfterItsClockIsSetBack(t *testing.T) {
	playPermits(t, func(s scene) {
		c := s.Connect()
		rate, window := c.Quota("rate", rquota.Rate("a", 5, time.Hour)), c.Quota("window", rquota.Window("a", 5, time.Minute))
		time.Sleep(2 * time.Minute)
		for _, q := range []*rquota.Quota{rate, window} {
			require.NoError(s, bubble.ErrOf(q.Acquire(s.Ctx, rquota.Cost("a", 2))))
		}
		s.Servers[0].MoveClock(-time.Minute)
		require.Equal(s, 3, useUp(s, rate))
		require.Equal(s, 3, useUp(s, window))
		time.Sleep(time.Minute + time.Second)
		require.Zero(s, useUp(s, window), "this is the window that was used")
		time.Sleep(time.Minute)
		require.Equal(s, 5, useUp(s, window))
	})
}

func TestCalendarsStartAgainAtTheirBoundariesForYears(t *testing.T) {
	play(t, func(s scene) {
		s.Ctx = s.Context()
		c, berlin := s.Connect(), must(time.LoadLocation("Europe/Berlin"))
		day := c.Quota("day", rquota.Day("a", 2, berlin))
		month := c.Quota("month", rquota.Month("a", 2, berlin).From(time.Date(1999, 12, 31, 0, 0, 0, 0, berlin)))
		for _, step := range []struct {
			q      *rquota.Quota
			start  time.Time
			period time.Duration
		}{
			{month, time.Date(2000, 2, 29, 0, 0, 0, 0, berlin), 31*24*time.Hour - time.Hour},
			{day, time.Date(2000, 10, 29, 0, 0, 0, 0, berlin), 25 * time.Hour},
			{day, time.Date(2001, 3, 25, 0, 0, 0, 0, berlin), 23 * time.Hour},
			{month, time.Date(2003, 1, 31, 0, 0, 0, 0, berlin), 28 * 24 * time.Hour},
		} {
			time.Sleep(time.Until(step.start) - time.Second)
			require.Equal(s, 2, useUp(s, step.q))
			require.NoError(s, bubble.ErrOf(step.q.Acquire(s.Ctx)))
			s.RequireElapsed(step.start, 0, 1, "the next period began")
			state := must(step.q.Usage(s.Ctx)).Limits[0]
			require.Equal(s, step.period, state.Period)
			require.InDelta(s, step.period, state.Reset, float64(settle))
			require.Equal(s, 1, useUp(s, step.q))
		}
	})
}

func TestServersClockDecidesTheDay(t *testing.T) {
	playPermits(t, func(s scene) {
		s.Servers[0].MoveClock(100*24*time.Hour - time.Second)
		limit := rquota.Day("a", 2, time.UTC)
		require.Equal(s, 2, useUp(s, s.Connect().Quota(name, limit)))
		start := time.Now()
		require.NoError(s, bubble.ErrOf(s.Connect().Quota(name, limit).Acquire(s.Ctx)))
		require.InDelta(s, time.Second, time.Since(start), float64(settle))
	})
}

func TestChangingZonesGivesOneBudgetADay(t *testing.T) {
	play(t, func(s scene) {
		s.Ctx = s.Context()
		c, last := s.Connect(), time.Time{}
		time.Sleep(8 * time.Hour) // a day begins in the first zone
		for range 4 * 24 {
			for _, hours := range []int{-8, 0, 9} {
				if useUp(s, c.Quota(name, rquota.Day("a", 1, time.FixedZone("", hours*3600)))) > 0 {
					require.GreaterOrEqual(s, time.Since(last), 23*time.Hour)
					last = time.Now()
				}
			}
			time.Sleep(time.Hour)
		}
		require.Less(s, time.Since(last), 2*24*time.Hour)
	})
}

func TestResetThatIsAnnouncedAfterAChangeOfCalendarHappens(t *testing.T) {
	const oneDay = 24 * time.Hour
	month := func(hours int) rquota.Limit { return rquota.Month("a", 130, time.FixedZone("", hours*3600)) }
	from := func(day int) rquota.Limit { return month(0).From(time.Date(1999, 12, day, 0, 0, 0, 0, time.UTC)) }
	for kind, changed := range map[string]rquota.Limit{"from the 25th": from(25), "from the 2nd": from(2), "east": month(1), "west": month(-1)} {
		for _, changeAt := range []time.Duration{oneDay, 26 * oneDay} {
			t.Run(fmt.Sprint(kind, " after ", changeAt), func(t *testing.T) {
				play(t, func(s scene) {
					s.Ctx = s.Context()
					c, begin := s.Connect(), time.Now()
					// call charges the quota, and sleeps until the next call. One of each day is between the zones' midnights.
					call := func(limit rquota.Limit) (used int64, resetAt time.Time) {
						d := must(c.Quota(name, limit).Allow(s.Ctx))
						require.True(s, d.Allowed, "on %v", time.Now().UTC())
						defer time.Sleep(6 * time.Hour)
						return d.Limits[0].Used, time.Now().Add(d.Limits[0].Reset).Round(time.Minute)
					}
					time.Sleep(330 * time.Minute)
					var before time.Time
					for time.Since(begin) < changeAt {
						_, before = call(month(0))
					}
					used, announced := call(changed)
					require.False(s, announced.Before(before), "the reset was brought forward to %v", announced)
					for time.Now().Before(announced) {
						used++
						gotUsed, gotReset := call(changed)
						require.Equal(s, used, gotUsed)
						require.WithinDuration(s, announced, gotReset, 0)
					}
					used, _ = call(changed)
					require.EqualValues(s, 1, used)
					for time.Since(begin) < 70*oneDay {
						call(changed)
					}
				})
			})
		}
	}
}

func TestChoosingZonesAtMostDoublesTheBudget(t *testing.T) {
	play(t, func(s scene) {
		s.Ctx = s.Context()
		const days = 5
		c, passed := s.Connect(), 0
		for range days * 24 {
			for _, localHour := range []int{23, 0} { // the day is about to end, or has just begun
				zone := time.FixedZone("", (localHour-time.Now().UTC().Hour())*3600)
				passed += useUp(s, c.Quota(name, rquota.Day("a", 1, zone)))
			}
			time.Sleep(time.Hour)
		}
		require.GreaterOrEqual(s, passed, days)
		require.LessOrEqual(s, passed, 2*days)
	})
}

func TestSettlingAGrantOfAnEarlierZoneKeepsTheReset(t *testing.T) {
	play(t, func(s scene) {
		s.Ctx = s.Context()
		c := s.Connect()
		grant := must(c.Quota(name, rquota.Day("a", 5, time.UTC)).Acquire(s.Ctx))
		time.Sleep(25 * time.Hour)
		moved := c.Quota(name, rquota.Day("a", 5, time.FixedZone("", 12*3600)))
		announced := must(moved.Allow(s.Ctx)).Limits[0].Reset
		require.NoError(s, grant.Settle(s.Ctx, rquota.Cost("a", 2)))
		require.EqualValues(s, 2, must(moved.Usage(s.Ctx)).Limits[0].Used)
		time.Sleep(announced)
		require.Equal(s, 5, useUp(s, moved))
	})
}

func TestResetThatARefusalAnnouncesIsNotBroughtForward(t *testing.T) {
	playPermits(t, func(s scene) {
		c := s.Connect()
		s.Servers[0].MoveClock(12 * time.Hour)
		utc, west := c.Quota(name, rquota.Day("a", 1, time.UTC)), c.Quota(name, rquota.Day("a", 1, time.FixedZone("", -3600)))
		require.Equal(s, 1, useUp(s, utc))
		for _, q := range []*rquota.Quota{west, utc} {
			require.InDelta(s, 13*time.Hour, must(q.Allow(s.Ctx)).RetryAfter, float64(time.Second))
		}
	})
}
