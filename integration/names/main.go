// Names uses many names once each, as a service does that has a name for every order or customer. It exits with 0
// only if every key that remains expires, and the heap is back where it was while the clients are still open.
//
//	go run ./names -n 1000000
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// warmUpNames is how many names of each workload open the connections and load the scripts.
const warmUpNames = 500

type config struct {
	names     int // of each workload
	workloads []workload
	settle    time.Duration // how long the heap may take to return
}

func main() {
	cfg := config{workloads: workloads, settle: time.Minute}
	flag.IntVar(&cfg.names, "n", 1_000_000, "names of each primitive")
	flag.Parse()
	if flag.NArg() > 0 || cfg.names < 1 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, cfg, os.Stdout); err != nil {
		fmt.Println("NAMES: FAIL:", err)
		os.Exit(1)
	}
}

// run runs the workloads on a server of its own, and returns what they have left behind.
func run(ctx context.Context, cfg config, out io.Writer) error {
	srv, stop, err := redistest.StartMain()
	if err != nil {
		return err
	}
	defer stop()
	admin := redis.NewClient(srv.Options())
	defer admin.Close()
	var clients [2]*holdfast.Client
	for i := range clients {
		// The warm-up fills one small pool, so that the buffers of later connections don't count as growth. The separate
		// pool for pipelines would add 256 KiB for each connection that a burst opens.
		if clients[i], err = holdfast.Open(srv.URL()+"?pool_size=4&pipeline_pool_size=-1", holdfast.WithTokenTTL(time.Hour)); err != nil {
			return err
		}
		defer clients[i].Close()
	}

	for _, w := range cfg.workloads {
		if err := w.run(ctx, clients, "warm-up", warmUpNames); err != nil {
			return err
		}
	}
	if err := awaitSweep(ctx, admin, out); err != nil {
		return err
	}
	before := liveHeap()
	for _, w := range cfg.workloads {
		start := time.Now()
		if err := w.run(ctx, clients, "customer", cfg.names); err != nil {
			return err
		}
		fmt.Fprintf(out, "%-12s %d names in %v; heap %d KiB\n", w.kind, cfg.names, time.Since(start).Round(time.Millisecond), liveHeap()>>10)
	}
	if err := awaitSweep(ctx, admin, out); err != nil {
		return err
	}
	if err := errors.Join(checkHeap(ctx, before, cfg.settle, out), checkKeys(ctx, admin, out)); err != nil {
		return err
	}
	fmt.Fprintln(out, "NAMES: PASS: every key expires, and the heap is back where it was")
	return nil
}
