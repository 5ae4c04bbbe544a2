// Periodic runs asynq's periodic task scheduler on exactly one of three pods. Two schedulers would
// enqueue each task twice. The leader starts a scheduler, and when it stops, the next leader does.
//
//	go run ./examples/periodic
//	go run ./examples/periodic -without-election   runs three schedulers and fails
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/relection"
)

var withoutElection = flag.Bool("without-election", false, "run without the election to show the failure")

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
	redis, err := asynq.ParseRedisURI(s.URL)
	if err != nil {
		return err
	}
	service := &service{redis: redis, queue: s.Prefix + "mail"}
	defer func() { _ = asynq.NewInspectorFromRedisClient(s.DB).DeleteQueue(service.queue, true) }()
	if *withoutElection {
		stage.Overlap(len(pods))
	}

	var all errgroup.Group
	for i, pod := range pods {
		all.Go(func() error { return service.pod(ctx, pod, fmt.Sprint("pod ", i+1)) })
	}
	if err := all.Wait(); err != nil {
		return err
	}
	if service.clash.Load() {
		return errors.New("several schedulers ran at once")
	}
	stage.Say("", "3 pods, and never more than one scheduler")
	return nil
}

type service struct {
	redis   asynq.RedisConnOpt
	queue   string
	running atomic.Int64 // schedulers
	clash   atomic.Bool  // more than one ran
}

// pod is one process of the service. This one shuts down after its first task.
func (s *service) pod(ctx context.Context, pod *holdfast.Client, who string) error {
	ctx, shutdown := context.WithCancel(ctx)
	defer shutdown()
	enqueued := func(info *asynq.TaskInfo, err error) {
		if err != nil {
			stage.Say(who, "can't reach the queue: %v", err)
			return
		}
		stage.Say(who, "enqueues the %s, and shuts down", info.Type)
		shutdown()
	}
	if *withoutElection {
		return s.schedule(ctx, enqueued)
	}
	err := pod.Election("scheduler").Run(ctx, func(ctx context.Context, _ relection.Term) error {
		return s.schedule(ctx, enqueued)
	})
	if errors.Is(err, context.Canceled) { // it has shut down
		return nil
	}
	return err
}

// schedule runs a scheduler until ctx is canceled. A scheduler can't be restarted, so each term creates one.
func (s *service) schedule(ctx context.Context, enqueued func(*asynq.TaskInfo, error)) error {
	scheduler := asynq.NewScheduler(s.redis, &asynq.SchedulerOpts{PostEnqueueFunc: enqueued, LogLevel: asynq.ErrorLevel})
	if _, err := scheduler.Register("@every 1s", asynq.NewTask("newsletter", nil), asynq.Queue(s.queue)); err != nil {
		return err
	}
	if err := scheduler.Start(); err != nil {
		return err
	}
	if s.running.Add(1) > 1 {
		s.clash.Store(true)
	}
	<-ctx.Done()
	err := stage.Work(context.WithoutCancel(ctx), time.Millisecond) // the pod finishes its requests
	scheduler.Shutdown()
	s.running.Add(-1)
	return err
}
