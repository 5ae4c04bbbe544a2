//go:build unix

package schedule_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/schedule"
)

// If urlEnv is set, the test binary runs as a child process with a scheduler.
const (
	urlEnv  = "SCHEDULE_TEST_REDIS"
	modeEnv = "SCHEDULE_TEST_MODE" // "locker", "once" or "run"
)

// A child reads one order per line.
const (
	due    = "due"    // the job is due
	finish = "finish" // the running job returns
)

// A child replies to each order with one of these lines, or with an unexpected error.
const (
	began    = "began"
	refused  = "refused"
	released = "released"
	lost     = "lost"
)

// This is init rather than part of TestMain because the file is built only on Unix.
func init() {
	url := os.Getenv(urlEnv)
	if url == "" {
		return
	}
	if err := runScheduler(url, os.Getenv(modeEnv)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// runScheduler runs a scheduler until EOF on stdin.
func runScheduler(url, mode string) error {
	client, err := holdfast.Open(url, clienttest.Options()...)
	if err != nil {
		return err
	}
	defer client.Close()

	if mode == "run" {
		return runEverySecond(client)
	}
	finished := make(chan struct{})
	job := func() {
		fmt.Println(began)
		<-finished
	}
	opts := []schedule.Option{schedule.AtLeast(redistest.Never), schedule.LogTo(slog.New(slog.DiscardHandler))}
	options := []gocron.SchedulerOption{gocron.WithStopTimeout(redistest.Hang)}
	task := gocron.NewTask(job)
	if mode == "locker" {
		options = append(options, gocron.WithDistributedLocker(reportingLocker{schedule.NewLocker(client, opts...)}))
	} else {
		task = gocron.NewTask(func(ctx context.Context) {
			outcome := refused
			err := schedule.Once(client, "job", func(context.Context) error {
				outcome = released
				job()
				return nil
			}, opts...)(ctx)
			report(outcome, err)
		})
	}
	s, err := gocron.NewScheduler(options...)
	if err != nil {
		return err
	}
	s.Start()
	for orders := bufio.NewScanner(os.Stdin); orders.Scan(); {
		if orders.Text() == finish {
			finished <- struct{}{}
		} else if _, err := s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task, gocron.WithName("job")); err != nil {
			return err
		}
	}
	return s.Shutdown()
}

// runEverySecond calls Run until EOF on stdin. Each run prints its due time, and lasts until the next order.
func runEverySecond(client *holdfast.Client) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	orders := bufio.NewScanner(os.Stdin)
	err := schedule.Run(ctx, client, "job", "@every 87600h", func(_ context.Context, due time.Time) error {
		fmt.Println(due.Unix())
		if !orders.Scan() {
			cancel()
		}
		return nil
	})
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// report prints outcome, or what err means.
func report(outcome string, err error) {
	switch {
	case errors.Is(err, holdfast.ErrLost):
		outcome = lost
	case err != nil:
		outcome = err.Error()
	}
	fmt.Println(outcome)
}

type reportingLocker struct{ gocron.Locker }

func (l reportingLocker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	lock, err := l.Locker.Lock(ctx, key)
	if errors.Is(err, holdfast.ErrNotAcquired) {
		fmt.Println(refused)
	} else if err != nil {
		fmt.Println(err)
	}
	return reportingLock{lock}, err
}

type reportingLock struct{ gocron.Lock }

func (l reportingLock) Unlock(ctx context.Context) error {
	err := l.Lock.Unlock(ctx)
	report(released, err)
	return err
}
