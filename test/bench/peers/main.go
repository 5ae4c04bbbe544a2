package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	exitIfChild()
	rounds := flag.Int("rounds", 0, "how often each row runs (default on loopback 41 for free names and otherwise 9; for a busy name of -load and for -fleet 3); the rows that begin with names/ run once")
	t := flag.Duration("time", 0, "how long a run lasts (default 150ms for free names and otherwise 800ms; with -load 1.5s for new names and otherwise 1s; with -replay 8s; with -fleet it grows with the clients)")
	underLoad := flag.Bool("load", false, "measure served against offered rate through a delaying link")
	replay := flag.Bool("replay", false, "play one schedule of requests with holdfast and with Redisson")
	fleets := flag.Bool("fleet", false, "measure many clients that wait for one name")
	cost := flag.Bool("cost", false, "count the instructions of Redis and the allocations of the client for a free name")
	run := flag.String("run", "", "a regular expression that selects among WORK/LIBRARY; with -load, among names/SCENARIO/LIBRARY and TITLE/LIBRARY; with -replay, among MIX/PLAYER; with -fleet, among lock/LIBRARY, write, fair, semaphore, limiter and recovery (default: the rows of docs/benchmarks.md)")
	clients := flag.String("clients", "10,100,500", "with -fleet, the numbers of clients; recovery always has 200")
	out := flag.String("out", "", "the folder of benchmarks.md, whose sections it rewrites (default: print the tables)")
	profile := flag.String("profile", "", "a folder for the client's CPU profile of each row on loopback; with -load, of each row that begins with names/")
	flag.Parse()
	switch {
	case flag.NArg() > 0 || *rounds < 0 || *t < 0 || countTrue(*underLoad, *replay, *fleets, *cost) > 1:
		flag.Usage()
		os.Exit(2)
	case *rounds > 0 && (*replay || *cost):
		exit(errors.New("the rows of -replay and -cost run once: omit -rounds, and repeat the command instead"))
	case *profile != "" && (*replay || *fleets || *cost):
		exit(errors.New("-profile applies only on loopback and with -load: omit it"))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	switch {
	case *fleets:
		plan, err := planFleets(cmp.Or(*run, fleetsOnPage), *clients, cmp.Or(*rounds, longRounds), *t)
		if err != nil {
			exit(err)
		}
		exit(compareFleets(ctx, plan, *out))
	case *replay:
		jobs, err := planReplays(cmp.Or(*run, replaysOnPage), *t)
		if err != nil {
			exit(err)
		}
		exit(compareReplays(ctx, jobs, *out))
	case *cost:
		exit(compareCosts(ctx, *run, *out))
	case *underLoad:
		plan, err := planLoad(cmp.Or(*run, loadOnPage), cmp.Or(*rounds, longRounds), *t, *profile)
		if err != nil {
			exit(err)
		}
		exit(plan.compare(ctx, *out))
	default:
		exit(loopbackPlan{run: cmp.Or(*run, loopbackOnPage), turns: turns{*rounds, *t}, profiles: *profile}.compare(ctx, *out))
	}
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
