package primitives

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/schedule"
)

const (
	jobName = "job"
	hourly  = "@hourly"
	day     = 24 * time.Hour
	setUp   = 12 // round trips from a due time to its run: connecting, two reads and the lock, behind two other processes
)

var errFailed = errors.New("failed")

type work = func(ctx context.Context, due time.Time) error

func succeed(context.Context, time.Time) error { return nil }

func fail(context.Context, time.Time) error { return errFailed }

func untilCanceled(ctx context.Context, _ time.Time) error {
	<-ctx.Done()
	return ctx.Err()
}

// jobFleet is the processes of a test. A bubble begins on the first of January 2000, at midnight UTC.
type jobFleet struct {
	scene
	begin   time.Time
	runs    chan run
	options []holdfast.Option // of each client

	mu  sync.Mutex
	log strings.Builder // of level Warn and above
}

// run is the start of a run.
type run struct {
	by      *jobProcess
	at, due time.Time
}

type jobProcess struct {
	*holdfast.Client
	stop func() // cancels Run, and waits for it
}

func playJobs(t *testing.T, f func(*jobFleet)) {
	t.Helper()
	play(t, func(s scene) { f(&jobFleet{scene: s, begin: time.Now(), runs: make(chan run, 1000)}) })
}

func (f *jobFleet) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.Write(p)
}

// requireLogged requires that the log has a text n times.
func (f *jobFleet) requireLogged(n int, text string) {
	f.Helper()
	require.Equal(f, n, strings.Count(f.logged(), text), "%q in\n%s", text, f.logged())
}

func (f *jobFleet) logged() string {
	synctest.Wait() // a client logs in the background
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.String()
}

func (f *jobFleet) start(expression string, job work, opts ...schedule.Option) *jobProcess {
	log := slog.New(slog.NewTextHandler(f, &slog.HandlerOptions{Level: slog.LevelWarn}))
	ctx, cancel := context.WithCancel(f.Context())
	returned := make(chan struct{})
	p := &jobProcess{Client: f.Connect(append(f.options, holdfast.WithLogger(log))...), stop: func() { cancel(); <-returned }}
	go func() {
		defer close(returned)
		err := schedule.Run(ctx, p.Client, jobName, expression, func(ctx context.Context, due time.Time) error {
			f.runs <- run{p, time.Now(), due}
			return job(ctx, due)
		}, opts...)
		assert.True(f, errors.Is(err, context.Canceled) || errors.Is(err, holdfast.ErrClosed), "Run returned %v", err)
	}()
	f.Cleanup(p.stop)
	return p
}

func (f *jobFleet) startThree(job work, opts ...schedule.Option) []*jobProcess {
	return []*jobProcess{f.start(hourly, job, opts...), f.start(hourly, job, opts...), f.start(hourly, job, opts...)}
}

// requireRun requires that the next run is for due, and starts at the given time. Both count from the beginning.
func (f *jobFleet) requireRun(due, at time.Duration) run {
	f.Helper()
	select {
	case r := <-f.runs:
		if late := r.at.Sub(f.begin) - at; r.due.Sub(f.begin) != due || late < 0 || late > setUp*bubble.RoundTrip {
			f.Fatalf("a run for %v at %v, want one for %v at %v", r.due.Sub(f.begin), r.at.Sub(f.begin), due, at)
		}
		return r
	case <-time.After(2 * day):
		f.Fatalf("no run for %v", due)
		return run{}
	}
}

func (f *jobFleet) sleepUntil(d time.Duration) { time.Sleep(time.Until(f.begin.Add(d))) }

func (f *jobFleet) now() time.Duration { return time.Since(f.begin) }
