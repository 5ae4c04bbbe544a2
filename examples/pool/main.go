// Pool limits the pods of a service to three database connections in total, with one permit per
// connection. If a pod dies while it holds a permit, the permit is released when its lease expires.
//
//	go run ./examples/pool
//	go run ./examples/pool -without-permits   opens too many and fails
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
	"github.com/holdfast-go/holdfast/rsemaphore"
)

const (
	connections = 3
	queries     = 10
)

var withoutPermits = flag.Bool("without-permits", false, "run without the permits to show the failure")

func main() {
	flag.Parse()
	stage.Main(run)
}

func run(ctx context.Context, s *stage.Stage) error {
	pods, stop, err := s.Pods(2)
	if err != nil {
		return err
	}
	defer stop()
	db := &database{}
	if *withoutPermits {
		stage.Overlap(queries)
	}

	dying, err := s.Pod(holdfast.WithLease(time.Second))
	if err != nil {
		return err
	}
	defer dying.Close()
	if _, err := pool(dying).Acquire(ctx); err != nil {
		return err
	}
	if err := dying.Close(); err != nil { // nothing is released, as in a crash
		return err
	}
	stage.Say("pod 3", "acquires a permit and dies")

	var all errgroup.Group
	for n := range queries {
		pod := n % 2
		all.Go(func() error { return db.query(ctx, pods[pod], fmt.Sprint("pod ", pod+1), n+1) })
	}
	if err := all.Wait(); err != nil {
		return err
	}

	// Acquire all permits, including the one that the dead pod held.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	permits, err := pool(pods[0]).AcquireN(ctx, connections)
	if err != nil {
		return fmt.Errorf("the permit of the dead pod didn't come back: %w", err)
	}
	for _, p := range permits {
		if err := p.Release(ctx); err != nil {
			return err
		}
	}
	stage.Say("", "%d queries, never more than %d at a time; all %d permits are back", queries, connections, connections)
	return nil
}

// pool has one permit for each connection. It needs no set-up, and leaves no key behind.
func pool(pod *holdfast.Client) *rsemaphore.Expirable {
	return pod.ExpirableSemaphore("connections").WithLimit(connections)
}

// database simulates a database with a connection limit.
type database struct{ open atomic.Int64 }

func (db *database) query(ctx context.Context, pod *holdfast.Client, who string, n int) error {
	if !*withoutPermits {
		permit, err := pool(pod).Acquire(ctx)
		if err != nil {
			return err
		}
		defer permit.Release(ctx)
		ctx = permit.Context() // canceled if the permit is lost
	}
	open := db.open.Add(1)
	defer db.open.Add(-1)
	stage.Say(who, "query %d, %d open", n, open)
	err := stage.Work(ctx, 100*time.Millisecond)
	if open > connections {
		return fmt.Errorf("too many connections: %d are open, %d are allowed", open, connections)
	}
	return err
}
