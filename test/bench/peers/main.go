// Peers benchmarks holdfast against other Redis lock libraries. It starts its own server.
//
//	go run ./test/bench/peers -out docs               writes benchmarks.md and benchmarks.svg
//	go run ./test/bench/peers -rounds 1 -time 200ms   prints the page, for a quick check
//	go run ./test/bench/peers -run 'Allow|free locks/rueidis'   prints those figures, with their CPU time
//	go run ./test/bench/peers -load -out docs         writes the page's sections on new names and on load, and benchmarks-load.svg
//	go run ./test/bench/peers -load -run names/2ms -profile prof   prints those rows, and writes their CPU profiles
//	go run ./test/bench/peers -replay -out docs       writes the page's section on Redisson; needs a JDK and Maven
//	go run ./test/bench/peers -fleet -out docs        writes the page's section on fleets, and benchmarks-fleet.svg
//	go run ./test/bench/peers -fleet -run lock/ -clients 100 -time 1s   prints a part of that section
//	go run ./test/bench/peers -cost -out docs         writes the page's section on what a free name costs; needs valgrind
//
// The libraries alternate, so that other load on the machine slows all of them alike. Each run is a separate
// process on a flushed server; see job.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// roundTime is short, because the speed of a machine drifts: many short rounds compare better than a few long rounds.
const roundTime = 800 * time.Millisecond

func main() {
	exitIfChild()
	rounds := flag.Int("rounds", 9, "how often each library does each workload; the page shows medians and spreads")
	t := flag.Duration("time", 0, "how long it works each time (default 800ms; with -load 1.5s for new names and otherwise 1s; with -replay 8s; with -fleet it grows with the clients)")
	underLoad := flag.Bool("load", false, "measure served against offered rate through a delaying link, in one round")
	replay := flag.Bool("replay", false, "play one schedule of requests with holdfast and with Redisson, in one round")
	fleets := flag.Bool("fleet", false, "measure many clients that wait for one name, in one round")
	cost := flag.Bool("cost", false, "count the instructions of Redis and the allocations of the client for a free name")
	run := flag.String("run", "", "a regular expression that selects among WORK/LIBRARY; with -load, among names/SCENARIO/LIBRARY and TITLE/LIBRARY; with -replay, among MIX/holdfast, MIX/Redisson and MIX/plain lock; with -fleet, among lock/LIBRARY, write, fair, semaphore, limiter and recovery")
	clients := flag.String("clients", "10,100,500", "with -fleet, the numbers of clients; recovery always has 200")
	out := flag.String("out", "", "folder to write into (default: print the page)")
	profile := flag.String("profile", "", "a folder for the client's CPU profile of each row that -run selects; with -load, of each row that begins with names/")
	flag.Parse()
	modes := countTrue(*underLoad, *replay, *fleets, *cost)
	cannotWrite := *out != "" && *run != "" && !*fleets && !*underLoad
	cannotProfile := *profile != "" && !*underLoad && (*run == "" || modes > 0)
	if flag.NArg() > 0 || *rounds < 1 || *t < 0 || modes > 1 || cannotWrite || cannotProfile {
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
	if *replay {
		jobs, err := planReplays(*run, *t)
		if err != nil {
			exit(err)
		}
		exit(compareReplays(ctx, jobs, *out))
	}
	if *cost {
		exit(compareCosts(ctx, *run, *out))
	}
	if *underLoad {
		plan, err := planLoad(*run, *t, *profile)
		if err != nil {
			exit(err)
		}
		exit(plan.compare(ctx, *out))
	}
	if *run != "" {
		exit(compareSelected(ctx, os.Stdout, *run, *profile, *rounds, cmp.Or(*t, roundTime)))
	}
	exit(compare(ctx, *rounds, cmp.Or(*t, roundTime), *out))
}

func countTrue(flags ...bool) (n int) {
	for _, isSet := range flags {
		if isSet {
			n++
		}
	}
	return n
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
	all, err := measure(ctx, srv.Addr(), regexp.MustCompile(""), "", rounds, t)
	if err != nil {
		return err
	}
	server, err := serverVersion(ctx, srv.Addr())
	if err != nil {
		return err
	}
	rows, duels := all.rows()
	text, err := page{
		Rows: rows, Contestants: contestants, Duels: duels, QuotaContestants: quotaContestants,
		Server: server, Rounds: rounds, Time: t,
	}.markdown()
	if err != nil {
		return err
	}
	if out == "" {
		_, err = os.Stdout.Write(text)
		return err
	}
	return writePage(out, text, picture(rows))
}

// compareSelected measures the pairs of workload and contestant that match pattern, and prints their figures.
func compareSelected(ctx context.Context, out io.Writer, pattern, profiles string, rounds int, t time.Duration) error {
	selects, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	srv, stop, err := redistest.StartMain()
	if err != nil {
		return err
	}
	defer stop()
	all, err := measure(ctx, srv.Addr(), selects, profiles, rounds, t)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return fmt.Errorf("%q selects nothing; match a workload and a library, as in %q", pattern, "free locks/holdfast")
	}
	var text []byte
	for w, load := range workloads {
		for c, contestant := range load.contestants() {
			if len(all[pair{w, c}]) == 0 {
				continue
			}
			text = fmt.Appendf(text, "%s/%s\n", load.title, contestant.Name)
			for _, what := range append(slices.DeleteFunc(slices.Clone(load.shows), isCPU), clientCPU, redisCPU) {
				text = fmt.Appendf(text, "%26s  %s\n", all.series(pair{w, c}, what), what)
			}
		}
	}
	_, err = out.Write(text)
	return err
}

func isCPU(what string) bool { return what == clientCPU || what == redisCPU }

// pair is the indexes of a workload and of one of its contestants.
type pair struct{ workload, contestant int }

// measurements are the figures of each round.
type measurements map[pair][]figures

// measure runs the pairs whose WORK/LIBRARY matches selects. profiles is the folder for CPU profiles, or empty.
func measure(ctx context.Context, addr string, selects *regexp.Regexp, profiles string, rounds int, t time.Duration) (measurements, error) {
	all := make(measurements)
	for n := range rounds {
		for w, load := range workloads {
			rivals := load.contestants()
			for i := range rivals {
				c := (i + n) % len(rivals) // rotate the first contestant of each round
				id := load.title + "/" + rivals[c].Name
				if !selects.MatchString(id) {
					continue
				}
				f, err := job{Workload: w, Contestant: c, Addr: addr, Time: t, Profile: profilePath(profiles, id)}.run(ctx)
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", rivals[c].Name, load.title, err)
				}
				fmt.Fprintf(os.Stderr, "%d/%d %s, %s: %.4g %s\n", n+1, rounds, load.title, rivals[c].Name, f[load.shows[0]], load.shows[0])
				all[pair{w, c}] = append(all[pair{w, c}], f)
			}
		}
	}
	return all, nil
}

func (all measurements) series(p pair, what string) (values series) {
	for _, f := range all[p] {
		values = append(values, f[what])
	}
	return values
}

// rows returns the rows of the page's first table, and its other tables.
func (all measurements) rows() (locks []row, duels []duelTable) {
	for w, load := range workloads {
		var rows []row
		for _, what := range load.shows {
			r := row{Work: load.title, Figure: what}
			for c := range load.contestants() {
				r.Cells = append(r.Cells, all.series(pair{w, c}, what))
			}
			rows = append(rows, r)
		}
		if load.duel != nil {
			duels = append(duels, duelTable{*load.duel, rows})
		} else {
			locks = append(locks, rows...)
		}
	}
	return locks, duels
}
