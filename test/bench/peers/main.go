// Peers benchmarks holdfast against other Redis lock libraries. It starts its own server.
//
//	go run ./test/bench/peers -out docs               writes benchmarks.md and benchmarks.svg
//	go run ./test/bench/peers -rounds 1 -time 200ms   prints the page, for a quick check
//	go run ./test/bench/peers -load -out docs         writes the page's section on load, and benchmarks-load.svg
//	go run ./test/bench/peers -fleet -out docs        writes the page's section on fleets, and benchmarks-fleet.svg
//	go run ./test/bench/peers -fleet -run lock/ -clients 100 -time 1s   prints a part of that section
//
// The libraries alternate, so that other load on the machine slows all of them alike. Each run is a separate
// process on a flushed server; see job.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func main() {
	exitIfChild()
	rounds := flag.Int("rounds", 3, "how often each library does each workload; the page shows medians")
	t := flag.Duration("time", 0, "how long it works each time (default 2s; 1s with -load; with -fleet it grows with the clients)")
	underLoad := flag.Bool("load", false, "measure served against offered rate through a delaying link, in one round")
	fleets := flag.Bool("fleet", false, "measure many clients that wait for one name, in one round")
	run := flag.String("run", "", "with -fleet, a regular expression that selects among lock/LIBRARY, write, fair, semaphore, limiter and recovery")
	clients := flag.String("clients", "10,100,500", "with -fleet, the numbers of clients; recovery always has 200")
	out := flag.String("out", "", "folder to write into (default: print the page)")
	flag.Parse()
	if flag.NArg() > 0 || *rounds < 1 || *t < 0 || *underLoad && *fleets {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *fleets {
		plan, err := planFleets(*run, *clients, *t)
		if err != nil {
			exit(err)
		}
		exit(compareFleets(ctx, plan, *out))
	}
	if *underLoad {
		exit(compareUnderLoad(ctx, experiments, cmp.Or(*t, time.Second), *out))
	}
	exit(compare(ctx, *rounds, cmp.Or(*t, 2*time.Second), *out))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// compare measures everything and writes the page.
func compare(ctx context.Context, rounds int, t time.Duration, out string) error {
	srv, stop, err := redistest.StartMain()
	if err != nil {
		return err
	}
	defer stop()
	rows, err := measure(ctx, srv.Addr(), rounds, t)
	if err != nil {
		return err
	}
	server, err := serverVersion(ctx, srv.Addr())
	if err != nil {
		return err
	}
	text, err := page{Rows: rows, Contestants: contestants, Server: server, Rounds: rounds, Time: t}.markdown()
	if err != nil {
		return err
	}
	if out == "" {
		_, err = os.Stdout.Write(text)
		return err
	}
	return writePage(out, text, picture(rows))
}

// measure returns the rows of the page: medians of all rounds.
func measure(ctx context.Context, addr string, rounds int, t time.Duration) (rows []row, err error) {
	all := make(map[[2]int][]figures) // by workload and contestant
	for n := range rounds {
		for w, load := range workloads {
			for i := range contestants {
				c := (i + n) % len(contestants) // rotate the first contestant of each round
				f, err := job{Workload: w, Contestant: c, Addr: addr, Time: t}.run(ctx)
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", contestants[c].Name, load.title, err)
				}
				fmt.Fprintf(os.Stderr, "%d/%d %s, %s: %.4g %s\n", n+1, rounds, load.title, contestants[c].Name, f[load.shows[0]], load.shows[0])
				all[[2]int{w, c}] = append(all[[2]int{w, c}], f)
			}
		}
	}
	for w, load := range workloads {
		for _, what := range load.shows {
			r := row{Work: load.title, Figure: what}
			for c := range contestants {
				var values []float64
				for _, f := range all[[2]int{w, c}] {
					values = append(values, f[what])
				}
				r.Values = append(r.Values, median(values))
			}
			rows = append(rows, r)
		}
	}
	return rows, nil
}
