package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/examples/internal/stage"
)

// demo stops the service during a charge, as a deploy does, and lets its successor receive the same order.
func demo() {
	slog.SetDefault(slog.New(slog.NewTextHandler(os.Stdout, nil)))
	stage.Main(func(ctx context.Context, s *stage.Stage) error {
		orders, charges := s.Prefix+"orders", s.Prefix+"charges"
		if err := s.DB.RPush(ctx, orders, "42", "42").Err(); err != nil {
			return err
		}
		isCharging := func() (bool, error) { return s.DB.HExists(ctx, charges, "42").Result() }
		if err := runUntil(ctx, s, isCharging); err != nil {
			return err
		}
		isDrained := func() (bool, error) {
			n, err := s.DB.LLen(ctx, orders).Result()
			return n == 0, err
		}
		if err := runUntil(ctx, s, isDrained); err != nil {
			return err
		}
		n, err := s.DB.HGet(ctx, charges, "42").Int()
		if err != nil {
			return err
		}
		if n != 1 {
			return fmt.Errorf("the order was charged %d times", n)
		}
		stage.Say("", "one deploy during a charge, and the order was charged once")
		return nil
	})
}

// runUntil runs the service, and stops it once isDone reports true.
func runUntil(ctx context.Context, s *stage.Stage, isDone func() (bool, error)) error {
	group, ctx := errgroup.WithContext(ctx)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	group.Go(func() error { return run(ctx, "127.0.0.1:0", s.URL, s.Prefix) })
	group.Go(func() error {
		defer stop()
		for {
			if err := stage.Work(ctx, 10*time.Millisecond); err != nil {
				return err
			}
			done, err := isDone()
			if err != nil {
				return err
			}
			if done {
				stage.Say("deploy", "stops the service")
				return nil
			}
		}
	})
	return group.Wait()
}
