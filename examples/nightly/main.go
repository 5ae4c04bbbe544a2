// Nightly runs a scheduled job on three pods. The pod that runs it is stopped halfway, as in a deploy, and another one
// takes over. The report is stored under its due time, so a repeated run would be harmless.
//
//	go run ./examples/nightly
//	go run ./examples/nightly -without-lock   runs it more than once and fails
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/schedule"
)

// expression would be "CRON_TZ=Europe/Berlin 0 3 * * *" in a service.
const expression = "@every 1s"

var withoutLock = flag.Bool("without-lock", false, "run without the lock to show the failure")

func main() {
	flag.Parse()
	stage.Main(run)
}

func run(ctx context.Context, s *stage.Stage) error {
	pods, stop, err := s.Pods(3)
	if err != nil {
		return err
	}
	defer stop()
	if *withoutLock {
		stage.Overlap(len(pods))
	}

	ctx, stopAll := context.WithCancel(ctx)
	defer stopAll()
	fleet, ctx := errgroup.WithContext(ctx)
	log := slog.New(slog.NewTextHandler(os.Stdout, nil))
	var runs, reports atomic.Int64
	for i, pod := range pods {
		fleet.Go(func() error {
			who := fmt.Sprint("pod ", i+1)
			ctx, stopPod := context.WithCancel(ctx)
			defer stopPod()
			job := func(ctx context.Context, due time.Time) error {
				stage.Say(who, "begins the report")
				if runs.Add(1) == 1 && !*withoutLock {
					stage.Say(who, "is stopped by a deploy")
					stopPod()
					return ctx.Err()
				}
				if err := report(ctx, s, due); err != nil {
					return err
				}
				stage.Say(who, "has made the report")
				reports.Add(1)
				stopAll() // one night is enough
				return nil
			}
			if *withoutLock { // as with a scheduler in each pod
				return job(context.WithoutCancel(ctx), time.Unix(0, 0))
			}
			if err := schedule.Run(ctx, pod, "nightly", expression, job, schedule.LogTo(log)); !errors.Is(err, context.Canceled) {
				return err
			}
			return nil
		})
	}
	if err := fleet.Wait(); err != nil {
		return err
	}
	if n := reports.Load(); n != 1 {
		return fmt.Errorf("the report was made %d times", n)
	}
	stage.Say("", "one report was made")
	return nil
}

// report makes the report for a due time, unless it exists. That is so if a pod died before its success was recorded.
func report(ctx context.Context, s *stage.Stage, due time.Time) error {
	key := s.Prefix + "report:" + due.Format(time.RFC3339)
	if n, err := s.DB.Exists(ctx, key).Result(); err != nil || n == 1 {
		return err
	}
	if err := stage.Work(ctx, 300*time.Millisecond); err != nil {
		return err
	}
	return s.DB.Set(ctx, key, "the report", 0).Err()
}
