// Package stage sets up the example programs with a Redis and a unique key prefix.
package stage

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// timeout is the timeout of the examples' commands, so that they also work on a busy machine.
const timeout = 30 * time.Second

// Stage is one run of an example.
type Stage struct {
	// URL is $HOLDFAST_REDIS_URL, or the URL of an in-memory Redis.
	URL string
	// Prefix starts every key of this run. The keys are deleted afterward.
	Prefix string
	// DB stores the data that the locks protect. A real service could use any database.
	DB redis.UniversalClient
}

// Main runs an example. If it fails, Main prints the error and exits with code 1.
func Main(run func(context.Context, *Stage) error) {
	redis.SetLogger(holdfast.RedisLogger(slog.Default())) // otherwise go-redis uses its own logger
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := setUpAndRun(ctx, run)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAILED:", err)
		os.Exit(1)
	}
}

func setUpAndRun(ctx context.Context, run func(context.Context, *Stage) error) (err error) {
	s := &Stage{URL: os.Getenv("HOLDFAST_REDIS_URL"), Prefix: "holdfast-example:" + rand.Text()[:8] + ":"}
	if s.URL == "" {
		server, err := holdfasttest.Start()
		if err != nil {
			return err
		}
		defer server.Close()
		s.URL = server.URL()
	}
	if s.DB, err = holdfast.Dial(s.URL); err != nil {
		return err
	}
	defer s.DB.Close()
	if err := s.DB.Ping(ctx).Err(); err != nil {
		return fmt.Errorf("ping Redis: %w", err)
	}
	defer func() {
		if cerr := s.cleanUp(context.WithoutCancel(ctx)); err == nil {
			err = cerr
		}
	}()
	return run(ctx, s)
}

// Pod returns a client that simulates one process of a service. Clients in the same
// process behave like clients in different processes.
func (s *Stage) Pod(opts ...holdfast.Option) (*holdfast.Client, error) {
	usual := []holdfast.Option{holdfast.WithPrefix(s.Prefix), holdfast.WithCommandTimeout(timeout)}
	return holdfast.Open(s.URL, append(usual, opts...)...)
}

// Pods returns n such clients, and a function that closes them.
func (s *Stage) Pods(n int, opts ...holdfast.Option) (pods []*holdfast.Client, stop func(), err error) {
	stop = func() {
		for _, pod := range pods {
			_ = pod.Close() // the example has finished
		}
	}
	for range n {
		pod, err := s.Pod(opts...)
		if err != nil {
			stop()
			return nil, nil, err
		}
		pods = append(pods, pod)
	}
	return pods, stop, nil
}

// cleanUp removes all keys of this run.
func (s *Stage) cleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	remove := func(ctx context.Context, node redis.Cmdable) error {
		keys := node.Scan(ctx, 0, "*"+s.Prefix+"*", 1000).Iterator()
		for key := range keys.Vals(ctx) {
			if err := s.DB.Del(ctx, key).Err(); err != nil {
				return err
			}
		}
		return keys.Err()
	}
	if cluster, ok := s.DB.(*redis.ClusterClient); ok {
		return cluster.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error { return remove(ctx, node) })
	}
	return remove(ctx, s.DB)
}

// meeting is the state of Overlap.
var meeting struct {
	missing  atomic.Int64
	complete chan struct{}
}

// Overlap makes the next n calls of [Work] wait for each other, so that a likely race happens in every run. Call it
// once, before any of them.
func Overlap(n int) {
	meeting.complete = make(chan struct{})
	meeting.missing.Store(int64(n))
}

// Work simulates work that takes d, and stops when ctx is canceled.
func Work(ctx context.Context, d time.Duration) error {
	if missing := meeting.missing.Add(-1); missing == 0 {
		close(meeting.complete)
	} else if missing > 0 {
		select {
		case <-meeting.complete:
		case <-ctx.Done():
		case <-time.After(timeout): // another call has failed before its work
		}
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Say prints one line of output, labeled with who.
func Say(who, format string, args ...any) {
	fmt.Println(strings.TrimRight(fmt.Sprintf("%-8s %s", who, fmt.Sprintf(format, args...)), " "))
}
