package watchdog

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// lossRecorder is a Holder that records each loss.
type lossRecorder struct {
	mu    sync.Mutex
	ended map[*Lease]error
	at    map[*Lease]time.Time
}

func (k *lossRecorder) LeaseEnded(l *Lease, cause error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ended == nil {
		k.ended, k.at = map[*Lease]error{}, map[*Lease]time.Time{}
	}
	k.ended[l], k.at[l] = cause, time.Now()
}

func (k *lossRecorder) reason(l *Lease) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ended[l]
}

// fixture is a watchdog in a synctest bubble, with a function in place of the server.
type fixture struct {
	*Watchdog
	tasks *task.Group
	lossRecorder
	renewal lease.Renewal

	mu    sync.Mutex
	calls []int // sizes of the batches sent
}

const leaseTime = 30 * time.Second

func newFixture(renew func(ctx context.Context, ls []*Lease) []Result) *fixture {
	b := &fixture{tasks: task.NewGroup()}
	b.Watchdog = New(Config{
		Lease: leaseTime, Batch: 100, Tasks: b.tasks, Log: slog.New(slog.DiscardHandler),
		Renew: func(ctx context.Context, ls []*Lease) []Result {
			b.mu.Lock()
			b.calls = append(b.calls, len(ls))
			b.mu.Unlock()
			return renew(ctx, ls)
		},
	})
	return b
}

func (b *fixture) close() {
	b.tasks.Stop()
	b.tasks.Wait()
}

// take creates a newly granted lease and passes it to Keep.
func (b *fixture) take(renewed bool) *Lease {
	l := &Lease{Name: "n", Key: "n", Field: "c:o", Holder: b}
	if renewed {
		l.Renew = &b.renewal
	}
	l.Extend(time.Now(), leaseTime)
	b.Keep(l)
	return l
}

func (b *fixture) sent() (calls, names int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range b.calls {
		names += n
	}
	return len(b.calls), names
}

func renewed(_ context.Context, ls []*Lease) []Result {
	rs := make([]Result, len(ls))
	for i := range rs {
		rs[i] = Result{Verdict: Renewed, Asked: time.Now()}
	}
	return rs
}

func unknown(_ context.Context, ls []*Lease) []Result {
	rs := make([]Result, len(ls))
	for i := range rs {
		rs[i] = Result{Err: errs.ErrUnavailable}
	}
	return rs
}

func sleep(d time.Duration) {
	synctest.Sleep(d) // in a bubble: the fake clock
}

// Leases that are stopped before the first scan, in any order, are exactly those that aren't renewed.
func TestLeasesStoppedBeforeFirstScanAreNotRenewed(t *testing.T) {
	const leases = 4
	order := make([]int, leases)
	for i := range order {
		order[i] = i
	}
	for range 50 {
		rand.Shuffle(leases, func(i, j int) { order[i], order[j] = order[j], order[i] })
		for stopped := range leases + 1 {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(renewed)
				defer b.close()
				sleep(0) // the watchdog is asleep
				var ls []*Lease
				for range leases {
					ls = append(ls, b.take(true))
				}
				for _, i := range order[:stopped] {
					b.Stop(ls[i])
					b.Stop(ls[i])
				}
				require.Equal(t, leases-stopped, b.Len())
				began := time.Now()
				sleep(leaseTime / 2)
				for n, i := range order {
					again := ls[i].Deadline().Sub(began) > leaseTime
					require.Equal(t, n >= stopped, again, "%d of %v, of which %d were stopped", i, order, stopped)
				}
			})
		}
	}
}

func TestRenewsEveryThirdAndKeepsForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(renewed)
		defer b.close()
		l := b.take(true)
		sleep(24*time.Hour + time.Second)
		require.NoError(t, b.reason(l))
		calls, _ := b.sent()
		require.Equal(t, 24*360, calls, "one renewal every 10 s")
		require.Greater(t, time.Until(l.Deadline()), 15*time.Second)
	})
}

// The deadline is exactly sentAt + lease - margin, which is before the key can expire on the server.
func TestLostWhenRedisStopsAnswering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			if time.Since(start) <= 10*time.Second {
				return renewed(ctx, ls)
			}
			<-ctx.Done()
			return unknown(ctx, ls)
		})
		defer b.close()
		l := b.take(true)
		deadline := 10*time.Second + leaseTime - lease.Margin(leaseTime)
		sleep(deadline - time.Nanosecond)
		require.NoError(t, b.reason(l), "lost early")
		sleep(time.Nanosecond)
		require.ErrorIs(t, b.reason(l), errs.ErrLost)
		require.Zero(t, b.Len())
	})
}

// A renewal on a stuck connection is retried concurrently, and one success is enough.
func TestStuckRenewalIsTriedOnAnotherConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := true
		var mu sync.Mutex
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			mu.Lock()
			stuck := first
			first = false
			mu.Unlock()
			if stuck {
				<-ctx.Done()
			}
			return renewed(ctx, ls)
		})
		defer b.close()
		l := b.take(true)
		sleep(10 * leaseTime)
		require.NoError(t, b.reason(l))
	})
}

// The same holds for a lease that is shorter than maxSleep.
func TestStuckRenewalOfShortLeaseIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		tasks := task.NewGroup()
		defer func() { tasks.Stop(); tasks.Wait() }()
		w := New(Config{Lease: time.Second, Batch: 100, Tasks: tasks, Log: slog.New(slog.DiscardHandler), Renew: func(ctx context.Context, ls []*Lease) []Result {
			if calls.Add(1)%2 == 1 { // every second connection is dead
				time.Sleep(time.Second)
				return unknown(ctx, ls)
			}
			return renewed(ctx, ls)
		}})
		var k lossRecorder
		l := &Lease{Name: "n", Renew: &lease.Renewal{}, Holder: &k}
		l.Extend(time.Now(), time.Second)
		w.Keep(l)
		for range 400 {
			sleep(10 * time.Millisecond)
			require.False(t, l.Passed(time.Now()), "the deadline passed without a reported loss")
		}
		require.NoError(t, k.reason(l))
	})
}

// A failed renewal is retried with a delay, and later holds of the name are renewed normally.
func TestFailedRenewalsAreRetriedNotHammered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failing := true
		var mu sync.Mutex
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			mu.Lock()
			defer mu.Unlock()
			if failing {
				return unknown(ctx, ls)
			}
			return renewed(ctx, ls)
		})
		defer b.close()
		l := b.take(true)
		sleep(25 * time.Second)
		calls, _ := b.sent()
		require.Greater(t, calls, 10, "it gave up")
		require.Less(t, calls, 40, "it hammered")
		mu.Lock()
		failing = false
		mu.Unlock()
		sleep(5 * leaseTime)
		require.NoError(t, b.reason(l), "a timely reply saves the hold")

		mu.Lock()
		failing = true
		mu.Unlock()
		sleep(leaseTime)
		require.ErrorIs(t, b.reason(l), errs.ErrLost)
		require.ErrorIs(t, b.reason(l), errs.ErrUnavailable, "the cause includes the last error")
		mu.Lock()
		failing = false
		mu.Unlock()
		again := b.take(true)
		sleep(5 * leaseTime)
		require.NoError(t, b.reason(again))
	})
}

func TestMissingKeyIsReportedAtRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(func(_ context.Context, ls []*Lease) []Result {
			rs := make([]Result, len(ls))
			for i := range rs {
				rs[i] = Result{Verdict: Gone, Asked: time.Now()}
			}
			return rs
		})
		defer b.close()
		l := b.take(true)
		sleep(leaseTime/3 - time.Nanosecond)
		require.NoError(t, b.reason(l))
		sleep(time.Nanosecond)
		require.ErrorIs(t, b.reason(l), errs.ErrLost)
		sleep(5 * leaseTime)
		calls, _ := b.sent()
		require.Equal(t, 1, calls, "a lost lease isn't renewed")
	})
}

// No renewal starts after the release, however the two overlap. The reply to one in flight changes nothing.
func TestNoRenewalStartsAfterStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			select {
			case <-time.After(rand.N(5 * time.Second)):
			case <-ctx.Done():
			}
			return renewed(ctx, ls)
		})
		defer b.close()
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() {
				for range 20 {
					l := &Lease{Name: "n", Holder: b, Renew: &b.renewal}
					l.Extend(time.Now(), leaseTime)
					var both sync.WaitGroup
					both.Go(func() { b.Keep(l) })
					both.Go(func() {
						time.Sleep(rand.N(3 * leaseTime))
						l.Close()
						b.Stop(l)
					})
					both.Wait()
					b.Keep(l) // a delayed Keep: the lease has ended
				}
			})
		}
		wg.Wait()
		require.Zero(t, b.Len())
		before, _ := b.sent()
		sleep(3 * leaseTime)
		after, _ := b.sent()
		require.Equal(t, before, after, "renewed after the release")
	})
}

func TestBatchesConvergeAndAreFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(renewed)
		defer b.close()
		const holds, periods = 2000, 10
		for range holds {
			b.take(true)
			time.Sleep(rand.N(5 * time.Millisecond)) // taken over some 5 s
		}
		sleep(leaseTime)
		before, _ := b.sent()
		sleep(periods * leaseTime / 3)
		calls, names := b.sent()
		perPeriod := float64(calls-before) / periods
		require.LessOrEqual(t, perPeriod, 25.0, "2000 names need 20 calls a period")
		require.GreaterOrEqual(t, names, periods*holds)
		for _, n := range b.calls {
			require.LessOrEqual(t, n, 100)
		}
	})
}

// A batch without a reply delays no deadline and no other batch, and the number of goroutines is bounded.
func TestStuckBatchesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		inFlight, most := 0, 0
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			mu.Lock()
			inFlight++
			most = max(most, inFlight)
			mu.Unlock()
			<-ctx.Done()
			return unknown(ctx, ls)
		})
		defer b.close()
		var ls []*Lease
		for range 3000 {
			ls = append(ls, b.take(true))
		}
		fixed := b.take(false)
		sleep(leaseTime)
		for _, l := range append(ls, fixed) {
			require.ErrorIs(t, b.reason(l), errs.ErrLost)
			b.lossRecorder.mu.Lock()
			require.False(t, b.at[l].After(l.Deadline()), "reported after the deadline")
			b.lossRecorder.mu.Unlock()
		}
		require.LessOrEqual(t, most, maxInFlight+maxStuck)
	})
}

// Stuck batches don't prevent the renewal of a later lease.
func TestStuckBatchesFreeTheirSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			if silent.Load() {
				<-ctx.Done() // longer than any lease
				return unknown(ctx, ls)
			}
			return renewed(ctx, ls)
		})
		defer b.close()
		first := b.take(true)
		silent.Store(true)
		sleep(leaseTime)
		require.ErrorIs(t, b.reason(first), errs.ErrLost)
		silent.Store(false)
		second := b.take(true)
		sleep(5 * leaseTime)
		require.NoError(t, b.reason(second))
	})
}

func TestFixedLeaseIsNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(renewed)
		defer b.close()
		l := b.take(false)
		sleep(leaseTime)
		require.ErrorIs(t, b.reason(l), errs.ErrLost)
		calls, _ := b.sent()
		require.Zero(t, calls)
	})
}

// A fixed lease that is added while the watchdog sleeps expires on time, however much longer than the renewal period.
func TestFixedLeaseAddedDuringSleepExpiresOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(renewed)
		defer b.close()
		for d := time.Second; d < 2*leaseTime; d += time.Second {
			sleep(time.Minute)
			l := &Lease{Name: "n", Key: "n", Field: "c:o", Holder: b}
			l.Extend(time.Now(), d)
			b.Keep(l)
			sleep(d - lease.Margin(d))
			require.ErrorIs(t, b.reason(l), errs.ErrLost, d)
		}
	})
}

func TestExtendedLeaseLastsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(renewed)
		defer b.close()
		l := b.take(false)
		sleep(leaseTime / 2)
		require.True(t, l.Extend(time.Now(), leaseTime))
		b.Reschedule(l)
		sleep(leaseTime - lease.Margin(leaseTime) - time.Nanosecond)
		require.NoError(t, b.reason(l))
		sleep(time.Nanosecond)
		require.ErrorIs(t, b.reason(l), errs.ErrLost)
	})
}

// After 100,000 leases were kept and stopped, nothing remains that could slow down the next renewal.
func TestStoppedLeasesLeaveNothingBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(renewed)
		defer b.close()
		for range 100_000 {
			l := b.take(true)
			l.Close()
			b.Stop(l)
		}
		require.Zero(t, b.Len())
		sleep(leaseTime)
		calls, _ := b.sent()
		require.Zero(t, calls)
		require.Empty(t, b.queues)
	})
}

func TestCloseEndsEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(func(ctx context.Context, ls []*Lease) []Result {
			<-ctx.Done()
			require.True(t, errors.Is(context.Cause(ctx), errs.ErrClosed))
			return unknown(ctx, ls)
		})
		b.take(true)
		sleep(leaseTime / 2) // a renewal is in flight
		b.close()
		// The bubble fails if a goroutine outlives this.
	})
}

// An unresponsive server uses up only its own slots. Its leases expire on time, and the others are renewed normally.
func TestUnresponsiveServerAffectsOnlyItsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := func(ls []*Lease) bool { return ls[0].Key == "hangs" }
		b := &fixture{tasks: task.NewGroup()}
		b.Watchdog = New(Config{
			Lease: leaseTime, Batch: 10, Tasks: b.tasks, Log: slog.New(slog.DiscardHandler),
			Server: func(key string) any { return key },
			Renew: func(ctx context.Context, ls []*Lease) []Result {
				for _, l := range ls {
					require.Equal(t, ls[0].Key, l.Key, "one server in a batch")
				}
				if hangs(ls) {
					<-ctx.Done()
				}
				return renewed(ctx, ls)
			},
		})
		defer b.close()
		keep := func(server string) *Lease {
			l := &Lease{Name: "n", Key: server, Holder: b, Renew: &b.renewal}
			l.Extend(time.Now(), leaseTime)
			b.Keep(l)
			return l
		}
		var lost, kept []*Lease
		for range 1000 {
			lost, kept = append(lost, keep("hangs")), append(kept, keep("works"))
		}
		sleep(10 * leaseTime)
		for i := range lost {
			require.ErrorIs(t, b.reason(lost[i]), errs.ErrLost)
			require.False(t, b.at[lost[i]].After(lost[i].Deadline()), "reported after the deadline")
			require.NoError(t, b.reason(kept[i]))
		}
		require.Equal(t, len(kept), b.Len())
	})
}
