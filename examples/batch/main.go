// Batch starts a job on four pods once all four are ready. Each pod loads its data,
// counts a latch down, and waits for it to reach zero. There is no coordinator:
// the first pod to arrive sets the count.
//
//	go run ./examples/batch
//	go run ./examples/batch -without-latch   starts too early and fails
package main

import (
	"context"
	"flag"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
)

const pods = 4

var withoutLatch = flag.Bool("without-latch", false, "run without the latch to show the failure")

func main() {
	flag.Parse()
	stage.Main(run)
}

func run(ctx context.Context, s *stage.Stage) error {
	clients, stop, err := s.Pods(pods)
	if err != nil {
		return err
	}
	defer stop()
	b := &batch{}
	all, ctx := errgroup.WithContext(ctx) // so that a failed pod doesn't leave the others waiting
	for i, client := range clients {
		all.Go(func() error { return b.pod(ctx, client, i+1) })
	}
	if err := all.Wait(); err != nil {
		return err
	}
	stage.Say("", "%d pods started, each of them when all were ready", pods)
	return nil
}

type batch struct{ ready atomic.Int64 }

func (b *batch) pod(ctx context.Context, client *holdfast.Client, number int) error {
	who := fmt.Sprint("pod ", number)
	allReady := client.Latch("batch-30-nov:ready")
	if _, err := allReady.TrySetCount(ctx, pods); err != nil {
		return err
	}

	if err := stage.Work(ctx, time.Duration(number)*100*time.Millisecond); err != nil { // loads its data
		return err
	}
	ready := b.ready.Add(1)
	stage.Say(who, "is ready")

	if !*withoutLatch {
		if err := allReady.CountDown(ctx); err != nil {
			return err
		}
		if err := allReady.Await(ctx); err != nil {
			return err
		}
		ready = b.ready.Load()
	}
	stage.Say(who, "starts")
	if ready != pods {
		return fmt.Errorf("%s started when %d of %d were ready", who, ready, pods)
	}
	return nil
}
