package primitives

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/schedule"
)

const recordKey = "job:holdfast:{job}:job"

func TestNewJobBeginsWithItsNextDueTimeByTheServersClock(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.Servers[0].MoveClock(10 * time.Minute)
		f.startThree(succeed)
		f.requireRun(time.Hour, 50*time.Minute)
		f.requireRun(2*time.Hour, 110*time.Minute)
		time.Sleep(time.Minute)
		require.InDelta(f, 7*day+119*time.Minute, bubble.Val(f, f.Admin.PTTL(f.Ctx, recordKey)), float64(time.Second))

		f.Servers[0].MoveClock(-90 * time.Minute)
		f.requireRun(3*time.Hour, 260*time.Minute)
		require.Empty(f, f.logged())
	})
}

func TestInterruptedRunIsTakenOver(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.startThree(untilCanceled)
		f.start(hourly, untilCanceled)
		r := f.requireRun(time.Hour, time.Hour)
		time.Sleep(time.Minute)
		at := f.now()
		r.by.stop()
		r = f.requireRun(time.Hour, at)
		time.Sleep(time.Minute)
		at = f.now()
		require.NoError(f, r.by.Shutdown(f.Ctx))
		r = f.requireRun(time.Hour, at)
		require.Empty(f, f.logged())

		time.Sleep(time.Second)
		f.Kill(r.by.Client)
		next := <-f.runs
		require.Equal(f, r.due, next.due)
		require.InDelta(f, lease, next.at.Sub(r.at), float64(setUp*bubble.RoundTrip))
	})
}

func TestFailuresBackOffAcrossProcesses(t *testing.T) {
	t.Parallel()
	for kind, job := range map[string]work{"error": fail, "panic": func(context.Context, time.Time) error { panic(errFailed) }} {
		t.Run(kind, func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				f.startThree(job)
				at := time.Hour
				for delay := time.Second; at < 2*time.Hour; delay = min(2*delay, 5*time.Minute) {
					at = f.requireRun(time.Hour, at).at.Sub(f.begin) + delay
				}
				f.requireLogged(1, "level=ERROR")
				f.requireLogged(1, `level=ERROR msg="holdfast: a job keeps failing`)
				at = f.requireRun(2*time.Hour, 2*time.Hour).at.Sub(f.begin)
				f.requireRun(2*time.Hour, at+time.Second)
				require.Equal(f, 1, strings.Count(f.logged(), `level=ERROR msg="holdfast: a job never succeeded`))
			})
		})
	}
}

func TestRunThatHangsIsRetriedAfterAtMost(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		causes := make(chan error, 10)
		f.start(hourly, func(ctx context.Context, _ time.Time) error {
			<-ctx.Done()
			causes <- context.Cause(ctx)
			<-f.Context().Done()
			return nil
		}, schedule.AtMost(time.Minute))
		at := time.Hour
		for _, delay := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			at = f.requireRun(time.Hour, at).at.Sub(f.begin) + time.Minute + delay
			require.ErrorIs(f, <-causes, holdfast.ErrHeldTooLong)
		}
	})
}

func TestLongRunIsLoggedAndFollowedByTheLatestDueTime(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		const duration = 16 * time.Minute
		job := func(ctx context.Context, _ time.Time) error {
			select {
			case <-time.After(duration):
			case <-ctx.Done():
			}
			return ctx.Err()
		}
		for range 3 {
			f.start("*/5 * * * *", job, schedule.StartWithin(2*time.Minute))
		}
		r := f.requireRun(5*time.Minute, 5*time.Minute)
		time.Sleep(15 * time.Minute)
		waits, err := r.by.Waits(f.Ctx)
		require.NoError(f, err)
		require.Len(f, waits.Waits, 2)
		for _, w := range waits.Waits {
			require.True(f, w.Expected)
		}
		f.requireRun(20*time.Minute, r.at.Sub(f.begin)+duration)
		f.requireLogged(1, "still runs at its next due time")
		f.requireLogged(1, "has missed due times")
		f.requireLogged(2, "level=")
	})
}

func TestLatestMissedRunIsMadeUpFor(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		p := f.start(hourly, succeed)
		f.sleepUntil(time.Hour - time.Second)
		f.Link(p.Client).Refuse(true)
		f.Link(p.Client).Cut(false)
		f.sleepUntil(time.Hour + 5*time.Second)
		f.Link(p.Client).Refuse(false)
		r := <-f.runs
		require.Equal(f, time.Hour, r.due.Sub(f.begin))
		require.Less(f, f.now(), time.Hour+7*time.Second)
		p.stop()

		f.sleepUntil(210 * time.Minute)
		p = f.start(hourly, succeed)
		f.requireRun(3*time.Hour, 210*time.Minute)
		f.requireLogged(1, "first_missed=2000-01-01T02:00:00")
		p.stop()

		f.sleepUntil(270 * time.Minute)
		f.startThree(succeed, schedule.StartWithin(29*time.Minute))
		f.requireRun(5*time.Hour, 5*time.Hour)
		require.Equal(f, 1, strings.Count(f.logged(), "too late to start"))
	})
}

func TestStartWithinEndsTheRetries(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.startThree(fail, schedule.StartWithin(2*time.Second))
		f.requireRun(time.Hour, f.requireRun(time.Hour, time.Hour).at.Sub(f.begin)+time.Second)
		f.requireRun(2*time.Hour, 2*time.Hour)
	})
}

func TestChangedExpressionMakesUpForNothingBeforeIt(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		old := f.start("0 3 * * *", succeed)
		f.requireRun(3*time.Hour, 3*time.Hour)
		f.sleepUntil(15 * time.Hour)
		f.start("0 4,16 * * *", succeed)
		f.requireRun(16*time.Hour, 16*time.Hour)
		f.requireRun(day+3*time.Hour, day+3*time.Hour)
		old.stop()
		f.requireRun(day+4*time.Hour, day+4*time.Hour)
		f.requireRun(day+16*time.Hour, day+16*time.Hour)
	})
}

func TestLostRecordIsRestoredBeforeTheNextDueTime(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.start(hourly, succeed)
		f.requireRun(time.Hour, time.Hour)
		time.Sleep(time.Minute)
		require.EqualValues(f, 1, bubble.Val(f, f.Admin.Del(f.Ctx, recordKey)))
		f.requireRun(2*time.Hour, 2*time.Hour)
		require.Empty(f, f.logged())

		f.sleepUntil(3*time.Hour - time.Millisecond)
		require.EqualValues(f, 1, bubble.Val(f, f.Admin.Del(f.Ctx, recordKey)))
		f.requireRun(4*time.Hour, 4*time.Hour)
		require.Contains(f, f.logged(), `level=ERROR msg="holdfast: Redis has lost the record`)
	})
}

func TestRecordFromAnOlderSnapshotRepeatsNoRun(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.startThree(succeed)
		f.requireRun(time.Hour, time.Hour)
		time.Sleep(time.Minute)
		snapshot := bubble.Val(f, f.Admin.Get(f.Ctx, recordKey))
		runner := f.requireRun(2*time.Hour, 2*time.Hour).by
		time.Sleep(time.Minute)
		runner.stop() // the others have only seen its success
		require.NoError(f, f.Admin.Set(f.Ctx, recordKey, snapshot, day).Err())
		f.requireRun(3*time.Hour, 3*time.Hour)
	})
}

func TestSuccessIsRememberedIfTheNextPrimarysClockIsALittleBehind(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		const everyMinute, behind = "* * * * *", 70 * time.Second // the next read is 10 s before the last success
		f.start(everyMinute, succeed)
		f.start(everyMinute, succeed)
		f.requireRun(time.Minute, time.Minute)
		time.Sleep(time.Second)
		snapshot := bubble.Val(f, f.Admin.Get(f.Ctx, recordKey))
		runner := f.requireRun(2*time.Minute, 2*time.Minute).by
		time.Sleep(time.Second)
		runner.stop()
		f.Servers[0].MoveClock(-behind)
		require.NoError(f, f.Admin.Set(f.Ctx, recordKey, snapshot, day).Err())
		f.requireRun(3*time.Minute, 3*time.Minute+behind)
	})
}

func TestSuccessByAWrongClockIsForgottenWithItsRecord(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.Servers[0].MoveClock(3 * time.Hour)
		f.startThree(succeed)
		runner := f.requireRun(4*time.Hour, time.Hour).by
		time.Sleep(time.Minute)
		runner.stop() // the others have only seen its success
		f.Servers[0].MoveClock(-3 * time.Hour)
		require.EqualValues(f, 1, bubble.Val(f, f.Admin.Del(f.Ctx, recordKey)))
		for due := 2 * time.Hour; due <= 5*time.Hour; due += time.Hour {
			f.requireRun(due, due)
		}
	})
}

func TestSuccessIsRecordedAfterAnOutage(t *testing.T) {
	t.Parallel()
	for kind, outage := range map[string]time.Duration{"within the lease": 10 * time.Second, "beyond it": 2 * lease} {
		t.Run(kind, func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				cut := make(chan struct{})
				p := f.start(hourly, func(context.Context, time.Time) error { <-cut; return nil })
				f.requireRun(time.Hour, time.Hour)
				f.Link(p.Client).Refuse(true)
				f.Link(p.Client).Cut(false)
				close(cut)
				time.Sleep(outage)
				f.Link(p.Client).Refuse(false)
				time.Sleep(time.Minute)
				p.stop()
				f.start(hourly, succeed)
				f.requireRun(2*time.Hour, 2*time.Hour)
			})
		})
	}
}

func TestForeignValueInPlaceOfTheRecordIsInvalid(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		require.NoError(f, f.Admin.Set(f.Ctx, recordKey, "other", 0).Err())
		err := schedule.Run(f.Ctx, f.Connect(), jobName, hourly, succeed)
		require.ErrorIs(f, err, holdfast.ErrInvalid)
		require.ErrorContains(f, err, recordKey)
	})
}

func TestLongOutageIsLoggedAsAnError(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		p := f.start(hourly, succeed)
		f.sleepUntil(time.Minute)
		f.Link(p.Client).Refuse(true)
		f.Link(p.Client).Cut(false)
		f.sleepUntil(time.Hour)
		require.NotContains(f, f.logged(), "level=ERROR")
		f.sleepUntil(90 * time.Minute)
		require.Contains(f, f.logged(), `level=ERROR msg="holdfast: a job still waits for Redis`)
	})
}

func TestRecordFromTheFutureIsLogged(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		future := f.begin.Add(365 * day).UnixNano()
		require.NoError(f, f.Admin.Set(f.Ctx, recordKey, fmt.Sprint(0, 1, future, future, 0), 0).Err())
		f.start(hourly, fail)
		f.sleepUntil(2 * time.Hour)
		require.Empty(f, f.runs)
		require.Contains(f, f.logged(), "record="+recordKey)
		require.Contains(f, f.logged(), "restart a process")
	})
}

func TestInterruptedRunIsLogged(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		p := f.start(hourly, untilCanceled, schedule.LogTo(slog.New(slog.NewTextHandler(f, nil))))
		f.sleepUntil(time.Hour + time.Minute)
		p.stop()
		f.requireLogged(1, `level=INFO msg="holdfast: a job was interrupted, and will run again" name=job due=2000-01-01T01:00:00.000Z`)
		f.requireLogged(1, "\n")
	})
}
