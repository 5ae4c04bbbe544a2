package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// times is a status whose times count from the beginning. 0 means none.
type times struct{ success, next, failing, overdue time.Duration }

// hookStatus makes the processes that start from now on send the status function of their Job hook.
func (f *jobFleet) hookStatus() <-chan func() inspect.Job {
	hooked := make(chan func() inspect.Job, 1)
	f.options = []holdfast.Option{holdfast.WithInstrumentation(holdfast.Instrumentation{
		Job: func(_ holdfast.Subject, status func() inspect.Job) func() { hooked <- status; return nil },
	})}
	return hooked
}

// watch starts a process, and returns a function that sleeps until a time, and then requires a status of its Job hook.
func (f *jobFleet) watch(expression string, job work) (*jobProcess, func(at time.Duration, want times)) {
	hooked := f.hookStatus()
	p := f.start(expression, job)
	status := <-hooked
	f.options = nil
	since := func(t time.Time) time.Duration { return max(t.Sub(f.begin), 0) }
	return p, func(at time.Duration, want times) {
		f.Helper()
		f.sleepUntil(at)
		s := status()
		require.Equal(f, want, times{since(s.LastSuccess), since(s.NextDue), since(s.FailingSince), since(s.OverdueSince)})
	}
}

func TestEveryProcessKnowsTheStatus(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		const m = time.Minute
		job := func(ctx context.Context, due time.Time) error {
			if due.Sub(f.begin) == 10*m {
				return f.ignoringContext(15*m)(ctx, due)
			} else if f.now() < 32*m {
				return errFailed
			}
			return nil
		}
		_, first := f.watch("*/10 * * * *", job)
		_, second := f.watch("*/10 * * * *", job)
		both := func(at time.Duration, want times) { f.Helper(); first(at, want); second(at, want) }
		both(9*m, times{next: 10 * m})
		both(19*m, times{next: 20 * m})
		both(20*m+time.Second, times{next: 20 * m, overdue: 20 * m})
		both(31*m, times{success: 10 * m, next: 40 * m, failing: 20 * m})
		both(39*m, times{success: 30 * m, next: 40 * m})
	})
}

func TestJobThatCannotStartIsOverdue(t *testing.T) {
	t.Parallel()
	for kind, prevent := range map[string]func(*jobFleet, *jobProcess){
		"no Redis": func(f *jobFleet, p *jobProcess) { f.Link(p.Client).Refuse(true); f.Link(p.Client).Cut(false) },
		"another holder": func(f *jobFleet, _ *jobProcess) {
			_, err := f.Connect().Lock(jobName).Lock(f.Ctx, holdfast.Lease(day))
			require.NoError(f, err)
		},
	} {
		t.Run(kind, func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				p, requireStatus := f.watch(hourly, succeed)
				time.Sleep(time.Minute)
				prevent(f, p)
				requireStatus(time.Hour+lease-time.Second, times{next: time.Hour})
				requireStatus(time.Hour+lease+time.Second, times{next: time.Hour, overdue: time.Hour})
			})
		})
	}
}

func TestRetiredScheduleLeavesNoOverdueTime(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		old := f.start("* * * * *", succeed)
		time.Sleep(time.Second)
		_, requireStatus := f.watch(hourly, succeed)
		f.sleepUntil(5*time.Minute + time.Second)
		old.stop()
		requireStatus(10*time.Minute, times{success: 5 * time.Minute, next: time.Hour})
	})
}

// A process can wait for the lock through several runs, so the run that it last saw may have ended.
func TestPunctualJobIsNotOverdueInAProcessThatWaits(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		const processes = 20
		hooked := f.hookStatus()
		var statuses []func() inspect.Job
		for range processes {
			p := f.start("*/10 * * * * *", f.ignoringContext(8*time.Second))
			f.Link(p.Client).SetRoundTrip(80 * time.Millisecond)
			statuses = append(statuses, <-hooked)
		}
		for f.now() < 65*time.Second {
			time.Sleep(100 * time.Millisecond)
			for _, status := range statuses {
				require.Zero(f, status().OverdueSince, "at %v", f.now())
			}
		}
		require.Len(f, f.runs, 6)
	})
}

func TestScheduleThatRetiresAfterARetryLeavesNoOverdueTime(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		old := f.start("*/10 * * * *", func(context.Context, time.Time) error {
			if f.now() < 12*time.Minute {
				return errFailed
			}
			return nil
		})
		f.sleepUntil(11 * time.Minute)
		p := f.start(daily, succeed)
		f.sleepUntil(15 * time.Minute)
		old.stop()
		f.sleepUntil(21 * time.Minute)
		info, err := p.Inspect(f.Context(), jobName)
		require.NoError(f, err)
		require.Zero(f, info.Job.OverdueSince)
		require.Equal(f, time.Hour, info.Job.NextDue.Sub(f.begin))
	})
}

func TestJobThatHangsAgainStaysFailing(t *testing.T) {
	t.Parallel()
	for kind, restart := range map[string]func(*jobFleet, *jobProcess){
		"stopped": func(_ *jobFleet, p *jobProcess) { p.stop() },
		"killed":  func(f *jobFleet, p *jobProcess) { f.Kill(p.Client) },
	} {
		t.Run(kind, func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				const h = time.Hour
				first, requireFirst := f.watch(hourly, untilCanceled)
				requireFirst(2*h+5*time.Minute, times{next: 2 * h, overdue: 2 * h})
				restart(f, first)
				_, requireSecond := f.watch(hourly, f.ignoringContext(30*time.Minute))
				requireSecond(2*h+30*time.Minute, times{next: 3 * h, failing: h})
				require.Contains(f, f.logged(), `level=ERROR msg="holdfast: a job is overdue and its run didn't finish`)
				requireSecond(2*h+40*time.Minute, times{success: 2 * h, next: 3 * h})
			})
		})
	}
}

func TestTakeoverIsAllowedTheLeaseOfTheDeadProcess(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		f.options = []holdfast.Option{holdfast.WithLease(5 * time.Minute)}
		old := f.start("* * * * *", untilCanceled)
		f.sleepUntil(70 * time.Second)
		f.Link(old.Client).Refuse(true)
		f.Link(old.Client).Cut(false)
		_, requireStatus := f.watch("* * * * *", untilCanceled)
		requireStatus(6*time.Minute+30*time.Second, times{next: 7 * time.Minute})
	})
}

// The run that takes over is for the next due time, so the interrupted due time never succeeds.
func TestDeployDuringAHealthyRunFlagsNothing(t *testing.T) {
	t.Parallel()
	for kind, stop := range map[string]func(*jobFleet, *jobProcess){
		"stopped": func(_ *jobFleet, p *jobProcess) { p.stop() },
		"killed":  func(f *jobFleet, p *jobProcess) { f.Kill(p.Client) },
	} {
		t.Run(kind, func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				const everyMinute = "* * * * *"
				old := f.start(everyMinute, untilCanceled)
				f.sleepUntil(time.Minute + 55*time.Second)
				stop(f, old)
				time.Sleep(10 * time.Second)
				_, requireStatus := f.watch(everyMinute, untilCanceled)
				requireStatus(2*time.Minute+40*time.Second, times{next: 3 * time.Minute})
				f.requireLogged(0, "level=ERROR")
			})
		})
	}
}
