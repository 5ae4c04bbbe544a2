package schedule_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/robfig/cron/v3"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/schedule"
)

// Every process calls Run. A service would use an expression like "CRON_TZ=Europe/Berlin 0 3 * * *".
func ExampleRun() {
	server, _ := holdfasttest.Start()
	defer server.Close()

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	err := schedule.Run(ctx, server.Client(), "report", "@every 1s", func(_ context.Context, due time.Time) error {
		fmt.Println("the report is due in", due.Location())
		stop()
		return nil
	}, schedule.AtMost(time.Hour), schedule.StartWithin(6*time.Hour))
	fmt.Println(errors.Is(err, context.Canceled))
	// Output:
	// the report is due in UTC
	// true
}

// Two processes have the same job in their schedule. One of them runs it.
func ExampleNewLocker() {
	server, _ := holdfasttest.Start()
	defer server.Close()

	turns := make(chan string)
	for range 2 { // each iteration simulates a process
		client := server.Client()
		scheduler, _ := gocron.NewScheduler(gocron.WithDistributedLocker(
			schedule.NewLocker(client, schedule.AtLeast(10*time.Second)),
		))
		defer scheduler.Shutdown()
		_, _ = scheduler.NewJob(
			gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), // or gocron.CronJob("0 3 * * *", false)
			gocron.NewTask(func() { turns <- "makes the report" }),
			gocron.WithName("report"),
			gocron.WithEventListeners(gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) {
				turns <- fmt.Sprint("steps aside: ", errors.Is(err, holdfast.ErrNotAcquired))
			})),
		)
		scheduler.Start()
	}
	fmt.Println(<-turns)
	fmt.Println(<-turns)
	// Unordered output:
	// makes the report
	// steps aside: true
}

// The job's context is canceled when its lock is lost.
func ExampleOnce() {
	server, _ := holdfasttest.Start()
	defer server.Close()
	client := server.Client()

	report := schedule.Once(client, "report", func(ctx context.Context) error {
		_, _ = client.Lock("report").ForceUnlock(ctx) // as if Redis had lost its data
		<-ctx.Done()
		return context.Cause(ctx)
	}, schedule.LogTo(slog.New(slog.DiscardHandler)))

	scheduler, _ := gocron.NewScheduler()
	defer scheduler.Shutdown()
	ended := make(chan error)
	_, _ = scheduler.NewJob(
		gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()),
		gocron.NewTask(report),
		gocron.WithEventListeners(gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { ended <- err })),
	)
	scheduler.Start()
	fmt.Println("lost:", errors.Is(<-ended, holdfast.ErrLost))
	// Output:
	// lost: true
}

// A job that Java still runs with @SchedulerLock(name = "report", lockAtLeastFor = "10m", lockAtMostFor = "1h").
// Each side skips the job if the other has just run it.
func ExampleOnce_shedLock() {
	server, _ := holdfasttest.Start()
	defer server.Close()
	ctx := context.Background()

	const key = "job-lock:default:report" // ShedLock's key prefix, environment and name
	report := schedule.Once(server.Client(holdfast.WithStringLocks()), key, func(context.Context) error {
		fmt.Println("Go makes the report")
		return nil
	}, schedule.AtLeast(10*time.Minute), schedule.AtMost(time.Hour))

	java := func() { // ShedLock's Redis providers acquire with SET NX
		if server.Redis().SetNX(ctx, key, "ADDED:java", 10*time.Minute).Val() {
			fmt.Println("Java makes the report")
		}
	}
	java()
	fmt.Println(report(ctx))
	server.FastForward(24 * time.Hour)
	fmt.Println(report(ctx))
	java()
	// Output:
	// Java makes the report
	// <nil>
	// Go makes the report
	// <nil>
}

// Two processes that use robfig/cron. One of them runs the job.
func ExampleJobWrapper() {
	server, _ := holdfasttest.Start()
	defer server.Close()

	ran := make(chan string)
	for range 2 { // each iteration simulates a process
		once := schedule.JobWrapper(server.Client(), "report", schedule.AtLeast(10*time.Second))
		c := cron.New()
		_, _ = c.AddJob("@every 1s", once(cron.FuncJob(func() { ran <- "makes the report" })))
		c.Start()
		defer func() { <-c.Stop().Done() }()
	}
	fmt.Println(<-ran)
	// Output:
	// makes the report
}

// The leader runs all jobs. The next leader starts only after they have finished.
func Example_election() {
	server, _ := holdfasttest.Start()
	defer server.Close()
	ctx, stop := context.WithCancel(context.Background()) // canceled at shutdown

	scheduler, _ := gocron.NewScheduler(gocron.WithStopTimeout(time.Hour)) // longer than any job
	defer scheduler.Shutdown()
	_, _ = scheduler.NewJob(gocron.CronJob("* * * * * *", true), gocron.NewTask(func() {
		fmt.Println("the leader makes the report")
		stop()
	}), gocron.WithLimitedRuns(1))
	err := server.Client().Election("scheduler").Run(ctx, func(ctx context.Context, _ relection.Term) error {
		scheduler.Start()
		<-ctx.Done()
		return scheduler.StopJobs() // waits for running jobs
	})
	fmt.Println(errors.Is(err, context.Canceled))
	// Output:
	// the leader makes the report
	// true
}

// After a short job, the lock stays reserved so that a process with a slow clock doesn't run it again.
func ExampleAtLeast() {
	server, _ := holdfasttest.Start()
	defer server.Close()
	report := schedule.Once(server.Client(), "report", func(context.Context) error {
		fmt.Println("makes the report")
		return nil
	}, schedule.AtLeast(time.Minute))

	fmt.Println(report(context.Background()))
	fmt.Println(report(context.Background())) // too soon: does nothing
	// Output:
	// makes the report
	// <nil>
	// <nil>
}

// When Redis is down a job is skipped, or runs without a lock.
func ExampleRunAnyway() {
	server, _ := holdfasttest.Start()
	client, _ := holdfast.Open(server.URL(), holdfast.WithCommandTimeout(100*time.Millisecond))
	defer client.Close()
	quiet := schedule.LogTo(slog.New(slog.DiscardHandler))
	job := func(context.Context) error {
		fmt.Println("the cache is cleaned")
		return nil
	}
	skips := schedule.Once(client, "clean", job, quiet)
	runs := schedule.Once(client, "clean", job, quiet, schedule.RunAnyway())

	server.Close()
	fmt.Println(errors.Is(skips(context.Background()), holdfast.ErrUnavailable))
	fmt.Println(runs(context.Background()))
	// Output:
	// true
	// the cache is cleaned
	// <nil>
}

func ExampleLogTo() {
	server, _ := holdfasttest.Start()
	defer server.Close()
	log := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == "cause" {
			return slog.Attr{}
		}
		return a
	}}))
	client := server.Client()
	report := schedule.Once(client, "report", func(ctx context.Context) error { return nil }, schedule.LogTo(log))

	_ = client.Close()
	_ = report(context.Background())
	// Output:
	// level=ERROR msg="schedule: a job was skipped: its lock can't be asked for" name=report
}
