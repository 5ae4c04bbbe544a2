package watchdog

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// suspended returns now as seen after a suspend of d: the wall clock has advanced, but the monotonic clock hasn't.
// Package time has no public way to build such a value.
func suspended(now time.Time, d time.Duration) time.Time {
	const nsecBits = 30 // of Time.wall, below the seconds, if it has a monotonic part
	wall := (*uint64)(unsafe.Pointer(&now))
	*wall += uint64(d/time.Second) << nsecBits
	return now
}

// withoutGoroutine returns a watchdog that scans only when the test calls scan.
func withoutGoroutine(cfg Config) *Watchdog {
	tasks, stopped := cfg.Tasks, task.NewGroup()
	stopped.Stop()
	cfg.Tasks = stopped
	w := New(cfg)
	w.cfg.Tasks = tasks
	return w
}

// The next scan finds an expiry that only the wall clock shows.
func TestScanDetectsSuspend(t *testing.T) {
	// No synctest bubble, because its clock has no monotonic part. The test runs the scans itself.
	b := &fixture{tasks: task.NewGroup()}
	b.Watchdog = withoutGoroutine(Config{Lease: leaseTime, Batch: 100, Renew: renewed, Tasks: b.tasks, Log: slog.New(slog.DiscardHandler)})
	defer b.close()
	before := suspended(time.Now(), -2*time.Hour)
	require.Less(t, time.Since(before), time.Minute, "the monotonic clock stood still")
	keep := func(d time.Duration, renew any) *Lease {
		l := &Lease{Name: "n", Holder: b, Renew: renew}
		l.Extend(before, d)
		b.Keep(l)
		return l
	}
	short, alive := keep(leaseTime, &b.renewal), keep(24*time.Hour, &b.renewal)
	long := &Lease{Name: "n", Holder: b}
	long.Extend(time.Now(), time.Hour)
	b.Keep(long)
	long.deadline = suspended(long.deadline, -2*time.Hour) // Keep reads the clock: it must not see the jump
	b.scan(before)
	require.Equal(t, 3, b.Len())

	batches := b.scan(time.Now())
	require.Len(t, batches, 1, "a live lease is renewed immediately")
	require.Equal(t, []*Lease{alive}, batches[0].leases)
	require.Eventually(t, func() bool { return b.reason(short) != nil && b.reason(long) != nil }, 5*time.Second, time.Millisecond)
	require.ErrorIs(t, b.reason(short), errs.ErrLost)
	require.ErrorIs(t, b.reason(long), errs.ErrLost)
	require.Equal(t, 1, b.Len())
}

// A fixed lease that outlasts the suspend still expires by the wall clock, even if its deadline was far away.
func TestFixedLeaseOutlivesASuspension(t *testing.T) {
	b := &fixture{tasks: task.NewGroup()}
	b.Watchdog = withoutGoroutine(Config{Lease: leaseTime, Batch: 100, Renew: renewed, Tasks: b.tasks, Log: slog.New(slog.DiscardHandler)})
	defer b.close()
	began := time.Now()
	ring := func(duration time.Duration) *Lease {
		l := &Lease{Name: "n", Holder: b}
		l.Extend(began, duration)
		b.Keep(l)
		return l
	}
	far, near := ring(2*leaseTime), ring(leaseTime/4)
	b.scan(began)
	require.NotNil(t, near.expiryTimer)
	require.Nil(t, far.expiryTimer)

	const slept = 7 * time.Second
	now := suspended(began.Add(time.Second/4), slept)
	alarm := near.expiryTimer
	b.scan(now)
	require.False(t, near.Ended(now))
	b.Watchdog.mu.Lock()
	require.NotSame(t, alarm, near.expiryTimer, "it would ring late")
	b.Watchdog.mu.Unlock()
	require.Less(t, near.Left(now), leaseTime/4-slept)
	require.Nil(t, far.expiryTimer)
	b.scan(suspended(began.Add(2*leaseTime-b.period), slept)) // the scheduled scan
	b.Watchdog.mu.Lock()
	defer b.Watchdog.mu.Unlock()
	require.NotNil(t, far.expiryTimer, "nobody sees to its end")
}

// Replies to earlier renewals can arrive after Stop and another Keep.
func TestDelayedRepliesAfterStopAndKeepAreHarmless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reply := make(chan struct{})
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			<-reply
			return renewed(ctx, ls)
		})
		defer b.close()
		l := b.take(true)
		sleep(leaseTime / 2)
		b.Watchdog.mu.Lock()
		require.Greater(t, l.inFlight, int32(1), "some in flight")
		b.Watchdog.mu.Unlock()
		b.Stop(l)
		b.Keep(l)
		close(reply)
		sleep(0)
		b.Watchdog.mu.Lock()
		require.Zero(t, l.inFlight)
		b.Watchdog.mu.Unlock()
		sleep(2 * leaseTime)
		require.NoError(t, b.reason(l))
		require.Equal(t, 1, b.Len())
	})
}

// A fixed lease longer than the renewal period expires on time, even if the watchdog was idle before.
func TestLongFixedLeaseEndsOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := task.NewGroup()
		defer func() { tasks.Stop(); tasks.Wait() }()
		w := New(Config{Lease: 10 * time.Second, Batch: 100, Tasks: tasks, Log: slog.New(slog.DiscardHandler)})
		synctest.Wait() // the watchdog is asleep
		ended := make(chan time.Time, 1)
		l := &Lease{Name: "n", Holder: endedAt(ended)}
		start := time.Now()
		l.Extend(start, 6*time.Second)
		w.Keep(l)
		require.WithinDuration(t, l.Deadline(), <-ended, time.Millisecond)
	})
}

type endedAt chan time.Time

func (c endedAt) LeaseEnded(*Lease, error) { c <- time.Now() }

// A lease that was extended beyond the renewed duration isn't renewed in a busy loop.
func TestExtendedLeaseIsRenewedOnceAPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := task.NewGroup()
		defer func() { tasks.Stop(); tasks.Wait() }()
		var renewals atomic.Int32
		w := New(Config{Lease: 3 * time.Second, Batch: 100, Tasks: tasks, Log: slog.New(slog.DiscardHandler), Renew: func(_ context.Context, ls []*Lease) []Result {
			renewals.Add(1)
			time.Sleep(time.Millisecond) // the round trip
			return []Result{{Verdict: Renewed, Asked: time.Now()}}
		}})
		l := &Lease{Name: "n", Renew: &lease.Renewal{}, Holder: endedAt(make(chan time.Time, 1))}
		l.Extend(time.Now(), time.Minute)
		w.Keep(l)
		time.Sleep(30 * time.Second)
		require.LessOrEqual(t, renewals.Load(), int32(40))
		w.Stop(l)
	})
}
