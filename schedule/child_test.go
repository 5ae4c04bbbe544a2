//go:build unix

package schedule_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/schedule"
)

// If urlEnv is set, the test binary runs as a child process with a schedule.
const (
	urlEnv  = "SCHEDULE_TEST_REDIS"
	modeEnv = "SCHEDULE_TEST_MODE" // "locker" or "once"
)

const (
	lease   = 2 * time.Second
	atLeast = 500 * time.Millisecond
	killRun = 4 // the process that gets this run is killed
	stopRun = 7 // the process that gets this run is paused
)

// report is an event that a child process sends to the test as a line of JSON.
type report struct {
	Kind     string // one of the constants below
	From, To time.Time
	Run      int64  // for began and ended: the run's number, counted in Redis
	Err      string // for released, and for refused unless the lock was busy

	process int // set by the test
}

const (
	granted  = "granted"  // From: the call; To: its return
	refused  = "refused"  // as granted
	began    = "began"    // From: the start of the job
	ended    = "ended"    // From: the end of the job
	released = "released" // To: the lock is free

	lost = "lost" // Err of released
)

func emit(r report) {
	line, _ := json.Marshal(r)
	fmt.Printf("%s\n", line) // a single write, so that a killed process leaves no partial line
}

// emitAttempt reports an attempt to acquire the lock, unless the process is shutting down.
func emitAttempt(ctx context.Context, from time.Time, err error) {
	r := report{Kind: granted, From: from, To: time.Now()}
	switch {
	case ctx.Err() != nil && err != nil:
		return
	case errors.Is(err, holdfast.ErrNotAcquired):
		r.Kind = refused
	case err != nil:
		r.Kind, r.Err = refused, err.Error()
	}
	emit(r)
}

func emitRelease(ctx context.Context, err error) {
	r := report{Kind: released, To: time.Now()}
	switch {
	case errors.Is(err, holdfast.ErrLost):
		r.Err = lost
	case ctx.Err() != nil && errors.Is(err, holdfast.ErrUncertain): // at shutdown, a release waits only briefly for its reply
	case err != nil:
		r.Err = err.Error()
	}
	emit(r)
}

// This is init rather than part of TestMain because the file is built only on Unix.
func init() {
	url := os.Getenv(urlEnv)
	if url == "" {
		return
	}
	if err := runSchedule(url, os.Getenv(modeEnv)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// runSchedule runs a scheduler until EOF on stdin.
func runSchedule(url, mode string) error {
	client, err := holdfast.Open(url, holdfast.WithLease(lease), holdfast.WithPrefix(mode+":"))
	if err != nil {
		return err
	}
	defer client.Close()
	at, err := redis.ParseURL(url)
	if err != nil {
		return err
	}
	rdb := redis.NewClient(at)
	defer rdb.Close()

	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	job := func(ctx context.Context) error {
		begin := time.Now()
		n, err := rdb.Incr(context.Background(), "runs of "+mode).Result()
		if err != nil {
			return err
		}
		emit(report{Kind: began, From: begin, Run: n})
		switch n {
		case killRun:
			select {}
		case stopRun:
			<-continued
			if mode == "once" {
				<-ctx.Done()
			}
		}
		emit(report{Kind: ended, From: time.Now(), Run: n})
		return nil
	}

	quiet := schedule.LogTo(slog.New(slog.DiscardHandler)) // errors reach the test as reports
	var options []gocron.SchedulerOption
	var task gocron.Task
	switch mode {
	case "locker":
		options = append(options, gocron.WithDistributedLocker(reportingLocker{schedule.NewLocker(client, schedule.AtLeast(atLeast), quiet)}))
		task = gocron.NewTask(func() error { return job(context.Background()) })
	case "once":
		task = gocron.NewTask(reportingOnce(client, job, quiet))
	}
	s, err := gocron.NewScheduler(options...)
	if err != nil {
		return err
	}
	if _, err := s.NewJob(gocron.CronJob("* * * * * *", true), task, gocron.WithName("job")); err != nil {
		return err
	}
	s.Start()
	_, _ = io.Copy(io.Discard, os.Stdin)
	return s.Shutdown()
}

type reportingLocker struct{ gocron.Locker }

func (l reportingLocker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	from := time.Now()
	lock, err := l.Locker.Lock(ctx, key)
	emitAttempt(ctx, from, err)
	return reportingLock{lock}, err
}

type reportingLock struct{ gocron.Lock }

func (l reportingLock) Unlock(ctx context.Context) error {
	err := l.Lock.Unlock(ctx)
	emitRelease(ctx, err)
	return err
}

// reportingOnce is schedule.Once, with the same reports as a reportingLocker.
func reportingOnce(client *holdfast.Client, job func(context.Context) error, opt schedule.Option) func(context.Context) error {
	return func(ctx context.Context) error {
		from, ran := time.Now(), false
		err := schedule.Once(client, "job", func(ctx context.Context) error {
			ran = true
			emitAttempt(ctx, from, nil)
			return job(ctx)
		}, schedule.AtLeast(atLeast), opt)(ctx)
		switch {
		case ran:
			emitRelease(ctx, err)
		case err == nil:
			emitAttempt(ctx, from, holdfast.ErrNotAcquired)
		default:
			emitAttempt(ctx, from, err)
		}
		return err
	}
}
