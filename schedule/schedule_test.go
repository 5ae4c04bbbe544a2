package schedule_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/robfig/cron/v3"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/schedule"
)

// logTo returns an option that logs to b.
func logTo(b *strings.Builder) schedule.Option {
	return schedule.LogTo(slog.New(slog.NewTextHandler(b, nil)))
}

func TestJobThatHangsIsStoppedAndReleased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		c, began := holdfasttest.New(t), time.Now()
		err := schedule.Once(c, t.Name(), func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		}, schedule.AtLeast(0), schedule.AtMost(time.Minute), logTo(&log))(t.Context())
		require.ErrorIs(t, err, holdfast.ErrHeldTooLong)
		require.Equal(t, time.Minute, time.Since(began))
		synctest.Wait()
		require.Contains(t, log.String(), "maximum hold time")
		locked, err := c.Lock(t.Name()).IsLocked(t.Context())
		require.NoError(t, err)
		require.False(t, locked)
	})
}

// A short job keeps its lock reserved. Skipping a job that ran elsewhere is silent.
// Skipping one that is due again too early logs a warning.
func TestShortJobStaysReserved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		server := holdfasttest.NewServer(t)
		locker := schedule.NewLocker(server.Client(), logTo(&log))
		other := schedule.NewLocker(server.Client(), logTo(&log), nil)
		lock, err := locker.Lock(t.Context(), t.Name())
		require.NoError(t, err)
		_, err = other.Lock(t.Context(), t.Name())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired, "it runs")
		require.NoError(t, lock.Unlock(t.Context()))

		_, err = other.Lock(t.Context(), t.Name())
		var taken *holdfast.NotAcquiredError
		require.ErrorAs(t, err, &taken, "a late clock would run it again")
		require.Equal(t, 9*time.Second, taken.Remaining)
		require.Empty(t, log.String())
		_, err = locker.Lock(t.Context(), t.Name())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		require.Contains(t, log.String(), "set a shorter schedule.AtLeast")
	})
}

// During an outage a job is skipped or runs without a lock. The outage is never reported as a busy lock.
func TestOutageSkipsJobOrRunsItUnlocked(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := clienttest.New(t, s.Client(t), holdfast.WithCommandTimeout(20*time.Millisecond))
	s.Pause()
	defer s.Resume()
	runs := 0
	job := func(context.Context) error {
		runs++
		return nil
	}
	t.Run("skip", func(t *testing.T) {
		var log strings.Builder
		_, err := schedule.NewLocker(client, logTo(&log)).Lock(t.Context(), t.Name())
		require.ErrorIs(t, err, holdfast.ErrUnavailable)
		require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
		require.ErrorIs(t, schedule.Once(client, t.Name(), job, logTo(&log))(t.Context()), holdfast.ErrUnavailable)
		schedule.JobWrapper(client, t.Name(), logTo(&log))(cron.FuncJob(func() { runs++ })).Run()
		require.Zero(t, runs)
		require.Equal(t, 3, strings.Count(log.String(), "level=ERROR"), log.String())
	})
	t.Run("run anyway", func(t *testing.T) {
		var log strings.Builder
		lock, err := schedule.NewLocker(client, logTo(&log), schedule.RunAnyway()).Lock(t.Context(), t.Name())
		require.NoError(t, err)
		require.NoError(t, lock.Unlock(t.Context()))
		require.NoError(t, schedule.Once(client, t.Name(), job, logTo(&log), schedule.RunAnyway())(t.Context()))
		schedule.JobWrapper(client, t.Name(), logTo(&log), schedule.RunAnyway())(cron.FuncJob(func() { runs++ })).Run()
		require.Equal(t, 2, runs)
		require.Equal(t, 3, strings.Count(log.String(), "level=ERROR"), log.String())
	})
	t.Run("the process ends", func(t *testing.T) { // the job doesn't run, and no failure is logged
		var log strings.Builder
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := schedule.NewLocker(client, logTo(&log), schedule.RunAnyway()).Lock(ctx, t.Name())
		require.ErrorIs(t, err, context.Canceled)
		require.Empty(t, log.String())
	})
}

// An invalid option or a closed client is not a Redis failure, so RunAnyway doesn't run the job.
func TestRunAnywayDoesNotRunAfterMisuse(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	client := clienttest.Connect(t)
	_, err := schedule.NewLocker(client, logTo(&log), schedule.RunAnyway(), schedule.AtLeast(-1)).Lock(t.Context(), t.Name())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.NoError(t, client.Close())
	_, err = schedule.NewLocker(client, logTo(&log), schedule.RunAnyway()).Lock(t.Context(), t.Name())
	require.ErrorIs(t, err, holdfast.ErrClosed)
	require.Equal(t, 2, strings.Count(log.String(), "level=ERROR"), log.String())
}

// Two runs with the same owner in their contexts exclude each other, and a job that calls itself is skipped.
func TestSameOwnerCannotReenter(t *testing.T) {
	t.Parallel()
	client := clienttest.Connect(t)
	ctx, runs := holdfast.WithOwner(t.Context()), 0
	var once func(context.Context) error
	once = schedule.Once(client, t.Name(), func(inside context.Context) error {
		runs++
		return errors.Join(once(ctx), once(inside))
	})
	require.NoError(t, once(ctx))
	require.Equal(t, 1, runs)
}

// Without a minimum hold time, a job can run again immediately.
func TestAtLeastZeroAllowsImmediateRerun(t *testing.T) {
	t.Parallel()
	runs := 0
	once := schedule.Once(clienttest.Connect(t), t.Name(), func(context.Context) error {
		runs++
		return nil
	}, schedule.AtLeast(0))
	require.NoError(t, once(t.Context()))
	require.NoError(t, once(t.Context()))
	require.Equal(t, 2, runs)
}

// A job's error is returned, and its lock is released, even after a panic.
func TestFailedJobReleasesItsLock(t *testing.T) {
	t.Parallel()
	client, broken := clienttest.Connect(t), errors.New("broken")
	require.ErrorIs(t, schedule.Once(client, t.Name(), func(context.Context) error { return broken })(t.Context()), broken)
	require.Panics(t, func() {
		_ = schedule.Once(client, t.Name()+" 2", func(context.Context) error { panic(broken) })(t.Context())
	})
	require.Empty(t, client.Holds())
}

// A deadline that expires while Redis is unresponsive counts as an outage, and is logged.
func TestDeadlineDuringOutageIsLogged(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := clienttest.New(t, s.Client(t))
	s.Pause()
	defer s.Resume()
	var log strings.Builder
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	err := schedule.Once(client, t.Name(), func(context.Context) error { return nil }, logTo(&log), schedule.RunAnyway())(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Contains(t, log.String(), "a job was skipped")
}

// A key that holds other data must not look like a busy lock, or the job would silently never run.
func TestWrongTypeKeyIsNotABusyLock(t *testing.T) {
	t.Parallel()
	require.NoError(t, redistest.For(t).Client(t).HSet(t.Context(), t.Name(), "total", 17).Err())
	var log strings.Builder
	err := schedule.Once(clienttest.Connect(t), t.Name(), func(context.Context) error { return nil }, logTo(&log))(t.Context())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.Contains(t, log.String(), "a job was skipped")
}

// Both schedulers run all the time. Only the leader runs jobs, and they move when the leader changes.
func TestElectionAsElector(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := holdfasttest.NewServer(t)
		var elections [2]*relection.Election
		var runs [2]atomic.Int64
		for i := range elections {
			elections[i] = server.Client().Election("scheduler")
			s, err := gocron.NewScheduler(gocron.WithDistributedElector(elections[i]))
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Shutdown()) }()
			_, err = s.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(func() { runs[i].Add(1) }))
			require.NoError(t, err)
			s.Start()
		}
		time.Sleep(2500 * time.Millisecond) // nobody leads, and terms begin between two ticks
		enough := errors.New("enough")
		for i, e := range elections {
			require.ErrorIs(t, e.Run(t.Context(), func(context.Context, relection.Term) error {
				time.Sleep(10 * time.Second)
				return enough
			}), enough)
			require.Equal(t, [][2]int64{{10, 0}, {10, 10}}[i], [2]int64{runs[0].Load(), runs[1].Load()})
		}
	})
}
