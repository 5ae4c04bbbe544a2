package primitives

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

const minutely = "* * * * *"

// restartEmpty restarts the server without its data.
func (f *jobFleet) restartEmpty(processes ...*jobProcess) {
	var clients []*holdfast.Client
	for _, p := range processes {
		clients = append(clients, p.Client)
	}
	f.restart(0, f.loseAll, clients...)
}

// requireLateRun requires that the next run is for due, and starts after one pause for a restart.
func (f *jobFleet) requireLateRun(due time.Duration) run {
	f.Helper()
	r := <-f.runs
	require.Equal(f, due, r.due.Sub(f.begin))
	require.WithinRange(f, r.at, r.due.Add(restartPause-2*time.Second), r.due.Add(restartPause))
	return r
}

func TestJobRunsLateIfTheRestartPauseOutlastsItsDueTime(t *testing.T) {
	t.Parallel()
	for _, lead := range []time.Duration{time.Second, 8 * time.Second, 20 * time.Second} {
		t.Run(lead.String(), func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				processes := []*jobProcess{f.start(minutely, succeed), f.start(minutely, succeed), f.start(minutely, succeed)}
				f.requireRun(time.Minute, time.Minute)
				f.sleepUntil(2*time.Minute - lead)
				f.restartEmpty(processes...)
				f.requireLateRun(2 * time.Minute)
				f.requireRun(3*time.Minute, 3*time.Minute)
				f.requireLogged(0, "level=ERROR")
			})
		})
	}
}

func TestJobOfAnyPeriodOutlastsARestartJustBeforeItIsDue(t *testing.T) {
	t.Parallel()
	for _, minutes := range []int{3, 5, 10, 15, 30} {
		t.Run(fmt.Sprint(minutes), func(t *testing.T) {
			playJobs(t, func(f *jobFleet) {
				p, period := f.start(fmt.Sprintf("*/%d * * * *", minutes), succeed), time.Duration(minutes)*time.Minute
				f.requireRun(period, period)
				f.sleepUntil(2*period - time.Second)
				f.restartEmpty(p)
				f.requireLateRun(2 * period)
			})
		})
	}
}

func TestJobIsRestoredInTimeOverASlowLink(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		p := f.start(minutely, succeed)
		f.requireRun(time.Minute, time.Minute)
		f.sleepUntil(100 * time.Second)
		f.Link(p.Client).SetRoundTrip(300 * time.Millisecond)
		f.restartEmpty(p)
		require.Equal(f, 2*time.Minute, (<-f.runs).due.Sub(f.begin))
	})
}

func TestRestoredDueTimeIsNotOneThatHasSucceeded(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		const behind = time.Minute // the process wakes just before the time of its success
		p := f.start(minutely, succeed)
		f.requireRun(time.Minute, time.Minute)
		f.sleepUntil(100 * time.Second)
		f.Servers[0].MoveClock(-behind)
		f.restartEmpty(p)
		f.requireRun(2*time.Minute, 2*time.Minute+behind)
	})
}

// The waiter finds no record before and after its wait, and never sees the run in between.
func TestSecondRestartDuringTheWaitRepeatsNoRun(t *testing.T) {
	playJobs(t, func(f *jobFleet) {
		runner := f.start(minutely, succeed)
		f.requireRun(time.Minute, time.Minute)
		f.sleepUntil(100 * time.Second)
		f.restartEmpty(runner)
		f.sleepUntil(2*time.Minute - 300*time.Millisecond) // the runner's grant is paused
		waiter := f.start(minutely, succeed)
		f.sleepUntil(2*time.Minute + 2*time.Second)
		f.disconnect(waiter.Client)
		f.requireLateRun(2 * time.Minute)
		time.Sleep(100 * time.Millisecond)
		runner.stop()
		f.restartEmpty(waiter)
		f.requireRun(3*time.Minute, 3*time.Minute)
	})
}
