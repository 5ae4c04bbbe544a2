package schedule_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/schedule"
)

// A job is due every second in three schedulers, whose clocks differ by less than AtLeast. It runs once per tick,
// except during a long run, and until the lease of a scheduler that has died expires.
func TestTicksAreMissedOnlyWhileTheLockIsHeld(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	opts := []schedule.Option{schedule.AtLeast(500 * ms), schedule.LogTo(slog.New(slog.DiscardHandler))}
	for _, mode := range []string{"locker", "once"} {
		t.Run(mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, start := holdfasttest.NewServer(t), time.Now()
				var mu sync.Mutex
				var runs []time.Duration
				for range 3 {
					client := server.Client(holdfast.WithLease(2050 * ms))
					job := func(context.Context) error {
						at := time.Since(start)
						mu.Lock()
						runs = append(runs, at)
						mu.Unlock()
						switch at {
						case 3000 * ms: // longer than the lease
							time.Sleep(2500 * ms)
						case 7000 * ms: // the process dies: Close releases nothing
							assert.NoError(t, client.Close())
						}
						return nil
					}
					var options []gocron.SchedulerOption
					if mode == "locker" {
						options = append(options, gocron.WithDistributedLocker(schedule.NewLocker(client, opts...)))
					} else {
						job = schedule.Once(client, "job", job, opts...)
					}
					s, err := gocron.NewScheduler(options...)
					require.NoError(t, err)
					defer func() { require.NoError(t, s.Shutdown()) }()
					_, err = s.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(job), gocron.WithName("job"))
					require.NoError(t, err)
					s.Start()
					time.Sleep(100 * ms) // the clock of the next scheduler is behind
				}
				time.Sleep(11 * time.Second)
				mu.Lock()
				defer mu.Unlock()
				require.Equal(t, []time.Duration{1000 * ms, 2000 * ms, 3000 * ms, 6000 * ms, 7000 * ms, 9100 * ms, 10100 * ms, 11100 * ms}, runs)
			})
		})
	}
}
