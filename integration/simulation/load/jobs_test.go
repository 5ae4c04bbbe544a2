package load

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/schedule"
)

var quietJobs = schedule.LogTo(slog.New(slog.DiscardHandler))

// nightlyJob checks the runs of a job that is due once on each local day.
type nightlyJob struct {
	*bubble.Scene
	started chan *jobProcess // the latest run, if the test hasn't taken it

	mu        sync.Mutex
	random    *rand.Rand
	running   *jobProcess
	successes map[string]int // by date
	mayRepeat map[string]int // runs whose process was cut off before their success was certainly recorded
}

type jobProcess struct {
	*holdfast.Client
	deploy     func() // cancels Run, and waits for it
	lastDate   string // of its last success
	lastEnd    time.Time
	isIsolated bool
}

func (j *nightlyJob) start(zone string) *jobProcess {
	ctx, cancel := context.WithCancel(j.Context())
	returned := make(chan struct{})
	p := &jobProcess{Client: j.Connect(holdfast.WithoutReports()), deploy: func() { cancel(); <-returned }}
	go func() {
		defer close(returned)
		err := schedule.Run(ctx, p.Client, "job", "CRON_TZ="+zone+" 15 2 * * *", func(ctx context.Context, due time.Time) error {
			return j.work(ctx, p, due.Format(time.DateOnly))
		}, quietJobs)
		assert.True(j, errors.Is(err, context.Canceled) || errors.Is(err, holdfast.ErrClosed), "Run returned %v", err)
	}()
	return p
}

func (j *nightlyJob) work(ctx context.Context, p *jobProcess, date string) error {
	j.mu.Lock()
	assert.Nil(j, j.running, "two runs overlap on %s", date)
	j.running = p
	duration, fails := time.Duration(j.random.Int64N(int64(20*time.Second))), j.random.IntN(5) == 0
	j.mu.Unlock()
	select {
	case j.started <- p:
	default:
	}
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running = nil
	if fails || ctx.Err() != nil {
		return errors.New("failed")
	}
	j.successes[date]++
	p.lastDate, p.lastEnd = date, time.Now()
	if p.isIsolated {
		j.mayRepeat[date]++
	}
	return nil
}

// isolate cuts a process off from the server, or ends that.
func (j *nightlyJob) isolate(p *jobProcess, isIsolated bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	p.isIsolated = isIsolated
	j.Link(p.Client).Refuse(isIsolated)
	if isIsolated {
		j.Link(p.Client).Cut(false)
		if time.Since(p.lastEnd) < time.Second {
			j.mayRepeat[p.lastDate]++
		}
	}
}

// Each day has a fault, most of them during a run. 02:15 is skipped or repeated in most of the zones.
func TestJobRunsOnEveryDayOfAYear(t *testing.T) {
	for seed, zone := range []string{"Europe/Berlin", "Europe/Athens", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu"} {
		t.Run(zone, func(t *testing.T) {
			t.Parallel()
			bubble.Play(t, func(s *bubble.Scene) {
				j := &nightlyJob{
					Scene: s, started: make(chan *jobProcess, 1), random: rand.New(rand.NewPCG(uint64(seed), 1)),
					successes: map[string]int{}, mayRepeat: map[string]int{},
				}
				random := rand.New(rand.NewPCG(uint64(seed), 2))
				upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
				processes := []*jobProcess{j.start(zone), j.start(zone), j.start(zone)}
				replace := func(p *jobProcess) {
					p.deploy()
					require.NoError(s, errors.Join(p.Close(), s.Redis(p.Client).Close()))
					processes[slices.Index(processes, p)] = j.start(zone)
				}
				for end := time.Now().AddDate(1, 0, 3); time.Now().Before(end); {
					p := <-j.started
					if !slices.Contains(processes, p) {
						continue
					}
					time.Sleep(upTo(20 * time.Second))
					switch random.IntN(6) {
					case 0: // a rolling deploy
						for _, p := range slices.Clone(processes) {
							replace(p)
						}
					case 1: // a kill
						j.isolate(p, true)
						s.Kill(p.Client)
						replace(p)
					case 2: // a partition
						j.isolate(p, true)
						time.Sleep(upTo(time.Minute))
						j.isolate(p, false)
					case 3: // an outage: now, or around the next due time
						time.Sleep(time.Duration(random.IntN(2)) * (24*time.Hour - 30*time.Second))
						for _, p := range processes {
							j.isolate(p, true)
						}
						time.Sleep(upTo(time.Minute))
						for _, p := range processes {
							j.isolate(p, false)
						}
					case 4: // the clocks disagree, from a time at which no lease can notice it
						time.Sleep(6 * time.Hour)
						s.Servers[0].MoveClock(upTo(10*time.Minute) - 5*time.Minute)
					}
				}
				for _, p := range processes {
					p.deploy()
				}
				for day := time.Date(2000, 1, 2, 0, 0, 0, 0, time.UTC); day.Year() == 2000; day = day.AddDate(0, 0, 1) {
					date := day.Format(time.DateOnly)
					require.Positive(s, j.successes[date], "no run succeeded on %s", date)
					require.LessOrEqual(s, j.successes[date], 1+j.mayRepeat[date], "the run of %s was repeated", date)
				}
			})
		})
	}
}

// The cost is per process and job, so 100 of each cost a hundred times as much.
func TestJobsCostOneCommandAnHourBetweenDueTimes(t *testing.T) {
	const processes, jobs, hours = 10, 10, 6
	bubble.Play(t, func(s *bubble.Scene) {
		ctx, cancel := context.WithCancel(s.Ctx)
		var calls sync.WaitGroup
		defer calls.Wait()
		defer cancel()
		var runs, commands atomic.Int64
		s.Servers[0].AfterCommand(func(command []string) {
			if command[0] != "HELLO" && command[0] != "hello" { // idle connections are replaced
				commands.Add(1)
			}
		})
		for range processes {
			c := s.Connect()
			for i := range jobs {
				calls.Go(func() {
					err := schedule.Run(ctx, c, fmt.Sprint(i), "0 1 * * *", func(context.Context, time.Time) error { runs.Add(1); return nil })
					assert.ErrorIs(s, err, context.Canceled)
				})
			}
		}
		time.Sleep(90 * time.Minute)
		require.EqualValues(s, jobs, runs.Load())
		commands.Store(0)
		time.Sleep(hours * time.Hour)
		require.EqualValues(s, processes*jobs*hours, commands.Load())
	})
}
