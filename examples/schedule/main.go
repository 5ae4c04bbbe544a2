// Schedule runs a nightly report once, although three processes schedule it with gocron.
// The third process has a slow clock, and still doesn't run the report again.
//
//	go run ./examples/schedule
//	go run ./examples/schedule -without-lock   runs it three times and fails
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/schedule"
)

var (
	withoutLock = flag.Bool("without-lock", false, "run without the lock to show the failure")
	// The program starts three copies of itself with these flags.
	label  = flag.String("pod", "", "run as the pod with this name")
	late   = flag.Duration("late", 0, "how far the pod's clock is behind")
	prefix = flag.String("prefix", "", "key prefix that the pods share")
)

func main() {
	flag.Parse()
	if *label != "" {
		stage.Main(pod)
	} else {
		stage.Main(run)
	}
}

// pod is one process of the service. It exits after running or skipping the job.
func pod(ctx context.Context, s *stage.Stage) error {
	client, err := holdfast.Open(s.URL, holdfast.WithPrefix(*prefix), holdfast.WithLabel(*label))
	if err != nil {
		return err
	}
	defer client.Close()

	var options []gocron.SchedulerOption
	if !*withoutLock {
		// The clock skew is below a minute, and the job runs once a day.
		options = append(options, gocron.WithDistributedLocker(schedule.NewLocker(client, schedule.AtLeast(time.Minute))))
	}
	scheduler, err := gocron.NewScheduler(options...)
	if err != nil {
		return err
	}
	defer scheduler.Shutdown()

	if err := stage.Work(ctx, *late); err != nil {
		return err
	}
	over := make(chan error, 1)
	_, err = scheduler.NewJob(
		gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), // in a real service: gocron.CronJob("0 3 * * *", false)
		gocron.NewTask(func() {
			stage.Say(*label, "makes the report")
			over <- s.DB.Incr(ctx, *prefix+"reports").Err()
		}),
		gocron.WithName("report"),
		gocron.WithEventListeners(gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) {
			stage.Say(*label, "skips the job: %v", err)
			over <- nil
		})),
	)
	if err != nil {
		return err
	}
	scheduler.Start()
	select {
	case err := <-over:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run starts the pods, and counts their reports.
func run(ctx context.Context, s *stage.Stage) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	var pods sync.WaitGroup
	var failed [3]error
	for i, late := range []string{"0s", "0s", "300ms"} {
		cmd := exec.CommandContext(ctx, self, fmt.Sprint("-pod=pod-", i+1), "-late="+late, "-prefix="+s.Prefix, fmt.Sprint("-without-lock=", *withoutLock))
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "HOLDFAST_REDIS_URL="+s.URL), os.Stdout, os.Stderr
		pods.Go(func() { failed[i] = cmd.Run() })
	}
	pods.Wait()
	n, err := s.DB.Get(ctx, s.Prefix+"reports").Int()
	if err := errors.Join(errors.Join(failed[:]...), err); err != nil {
		return err
	}
	if n != 1 {
		return fmt.Errorf("the report was made %d times", n)
	}
	stage.Say("", "one report was made")
	return nil
}
