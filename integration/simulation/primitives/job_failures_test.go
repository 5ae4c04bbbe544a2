package primitives

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/schedule"
)

const daily = "0 1 * * *"

// ignoringContext returns a job that takes d, and ends early only with the test.
func (f *jobFleet) ignoringContext(d time.Duration) work {
	return func(context.Context, time.Time) error {
		select {
		case <-time.After(d):
		case <-f.Context().Done():
		}
		return nil
	}
}

func TestJobThatKillsItsProcessBacksOff(t *testing.T) {
	t.Parallel()
	t.Run("daily", func(t *testing.T) { testDeaths(t, daily) })
	t.Run("due more often than the backoff", func(t *testing.T) { testDeaths(t, "* 1,2 * * *") })
}

func testDeaths(t *testing.T, expression string) {
	playJobs(t, func(f *jobFleet) {
		f.start(expression, untilCanceled)
		r, deaths := f.requireRun(time.Hour, time.Hour), 0
		for backoff := time.Duration(0); f.now() < 2*time.Hour; backoff = min(max(2*backoff, time.Second), 5*time.Minute) {
			f.Kill(r.by.Client)
			f.start(expression, untilCanceled)
			next := <-f.runs
			require.InDelta(f, lease+backoff, next.at.Sub(r.at), float64(setUp*bubble.RoundTrip))
			deaths++
			f.requireLogged(deaths, "a job is taken over")
			require.Contains(f, f.logged(), "holder="+r.by.ID())
			r = next
		}
		require.Equal(f, 19, deaths)
		f.requireLogged(1, `level=ERROR msg="holdfast: a job keeps failing`)
	})
}

func TestDeathDuringARetryIsTakenOverPromptly(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.startThree(func(ctx context.Context, due time.Time) error {
			if f.now() < 80*time.Minute {
				return errFailed
			}
			return untilCanceled(ctx, due)
		})
		r := <-f.runs
		for f.now() < 80*time.Minute {
			r = <-f.runs
		}
		f.Kill(r.by.Client)
		require.InDelta(f, lease, (<-f.runs).at.Sub(r.at), float64(setUp*bubble.RoundTrip))
	})
}

func TestRecordThatIsLostBetweenRetriesIsLogged(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.startThree(fail)
		f.sleepUntil(70 * time.Minute)
		require.EqualValues(f, 1, bubble.Val(f, f.Admin.Del(f.Ctx, recordKey)))
		f.sleepUntil(110 * time.Minute)
		f.requireLogged(1, `level=ERROR msg="holdfast: Redis has lost the record`)
	})
}

func TestLateSuccessEndsTheRetries(t *testing.T) {
	t.Parallel()
	for kind, processes := range map[string]int{"its own retry": 1, "the retry of another process": 3} {
		t.Run(kind, func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				for range processes {
					f.start(daily, f.ignoringContext(61*time.Second), schedule.AtMost(50*time.Second))
				}
				f.sleepUntil(day)
				require.Len(f, f.runs, 2, "the first retry starts before the success")
			})
		})
	}
}

// The lock takes longer than the backoff to reach the process that has succeeded.
func TestLateSuccessEndsTheRetriesOfManyDistantProcesses(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		for range 20 {
			p := f.start("*/10 * * * *", f.ignoringContext(50*time.Second), schedule.AtMost(30*time.Second))
			f.Link(p.Client).SetRoundTrip(200 * time.Millisecond)
		}
		f.sleepUntil(19 * time.Minute)
		require.Len(f, f.runs, 2, "the first retry starts before the success")
	})
}

func TestLateSuccessLeavesTheRetriesOfALaterDueTime(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.start(hourly, func(ctx context.Context, due time.Time) error {
			if f.now() > time.Hour+time.Second {
				return errFailed
			}
			return f.ignoringContext(70*time.Minute)(ctx, due)
		}, schedule.AtMost(time.Minute))
		f.sleepUntil(129 * time.Minute)
		var last run
		for len(f.runs) > 0 {
			last = <-f.runs
		}
		f.requireRun(2*time.Hour, last.at.Sub(f.begin)+5*time.Minute)
	})
}

func TestAtMostEndsNestedHolds(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		losses := make(chan error, 10)
		f.options = append(f.options, holdfast.WithObserver(func(e holdfast.Event) {
			if lost, ok := e.(holdfast.HoldLost); ok {
				losses <- lost.Cause
			}
		}))
		contexts := make(chan context.Context, 10)
		f.start(hourly, func(ctx context.Context, due time.Time) error {
			contexts <- ctx
			return f.ignoringContext(day)(ctx, due)
		}, schedule.AtMost(time.Minute))
		r := f.requireRun(time.Hour, time.Hour)
		nested, err := r.by.Lock(jobName).Lock(context.WithoutCancel(<-contexts))
		require.NoError(f, err)
		time.Sleep(time.Minute + 2*time.Second)
		require.ErrorIs(f, context.Cause(nested.Context()), holdfast.ErrHeldTooLong)
		require.Len(f, losses, 2)
		require.ErrorIs(f, <-losses, holdfast.ErrHeldTooLong)
		require.ErrorIs(f, <-losses, holdfast.ErrHeldTooLong)
		require.Len(f, f.runs, 1, "the retry")
		f.requireLogged(1, "a job failed")
		f.requireLogged(0, "taken over")
		require.Contains(f, f.logged(), "acquired at primitives/job_helpers_test.go")
	})
}

func TestOnceInsideRunFailsWithTheCause(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		contexts := make(chan context.Context, 1)
		p := f.start(hourly, func(ctx context.Context, due time.Time) error {
			contexts <- ctx
			return untilCanceled(ctx, due)
		})
		err := schedule.Once(p.Client, jobName, func(context.Context) error { return nil }, schedule.LogTo(p.Logger()))(<-contexts)
		require.ErrorIs(f, err, holdfast.ErrInvalid)
		assert.ErrorContains(f, err, "call its function directly")
	})
}

func TestRecordLastsUntilTheDueTimeOfARarerSchedule(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		old := f.start("@daily", succeed)
		f.sleepUntil(day - time.Minute)
		f.start("0 0 11 * *", succeed) // due just as the record of the daily job expires
		f.requireRun(day, day)
		old.stop()
		f.sleepUntil(9 * day)
		f.requireRun(10*day, 10*day)
		require.Empty(f, f.logged())
	})
}

func TestRunThatADeployOfAnotherScheduleInterruptsIsLogged(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		old := f.start(daily, untilCanceled)
		f.requireRun(time.Hour, time.Hour)
		f.start("0 5 * * *", succeed)
		f.start("0 5 * * *", succeed)
		time.Sleep(time.Minute)
		old.stop()
		f.requireRun(5*time.Hour, 5*time.Hour)
		f.requireLogged(1, "of another schedule is unfinished")
	})
}

func TestSuccessJustAfterAtMostIsNotRetried(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.startThree(f.ignoringContext(time.Minute+999*time.Millisecond), schedule.AtMost(time.Minute))
		f.requireRun(time.Hour, time.Hour)
		f.requireRun(2*time.Hour, 2*time.Hour)
	})
}

func TestLateSuccessThatADeployDropsIsLogged(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.start(hourly, f.ignoringContext(70*time.Second), schedule.AtMost(time.Minute))
		r := f.requireRun(time.Hour, time.Hour)
		time.Sleep(30 * time.Second)
		_, err := f.Connect().Lock(jobName).Lock(f.Context(), holdfast.Lease(day))
		require.NoError(f, err)
		time.Sleep(20 * time.Second)
		r.by.stop()
		f.requireLogged(1, "was not recorded")
	})
}

// The first step of the process lasts as long as the other's run.
func TestJobThatBeganByWaitingOutlastsADenial(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		first := f.start(hourly, untilCanceled)
		f.requireRun(time.Hour, time.Hour)
		proxy, second := f.ConnectVia()
		errTookOver := errors.New("took over")
		ctx, cancel := context.WithCancelCause(f.Ctx)
		defer cancel(nil)
		returned := asyncErr(func() error {
			return schedule.Run(ctx, second, jobName, hourly, func(context.Context, time.Time) error { cancel(errTookOver); return nil })
		})
		time.Sleep(time.Minute)

		denial := proxy.Add(faultproxy.Rule{Do: faultproxy.Refusal("WRONGPASS invalid username-password pair or user is disabled.")})
		time.Sleep(6 * time.Second)
		denial.Remove()
		require.Positive(f, denial.Hits())
		first.stop()
		require.ErrorIs(f, (<-returned).Err, errTookOver)
	})
}
