package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// loopbackOnPage selects the rows of docs/benchmarks.md. It omits the contestants that differ only in how their waiters poll.
const loopbackOnPage = `(free \w+|Allow)/[^,]*$`

// turns is how often and how long each contestant runs a workload.
type turns struct {
	rounds int
	length time.Duration
}

var (
	// shortTurns are over before the machine's speed has drifted, so the turns of one round are comparable.
	shortTurns = turns{41, 150 * time.Millisecond}
	// longTurns span several retries of a waiter that polls.
	longTurns = turns{9, 800 * time.Millisecond}
)

// loopbackPlan is what a comparison on loopback measures.
type loopbackPlan struct {
	run      string // selects among WORK/LIBRARY
	turns    turns  // a zero field means that each workload chooses
	profiles string // the folder for CPU profiles, or empty
}

// compare measures the plan and writes the page's section. If out is empty, it prints the table instead.
func (p loopbackPlan) compare(ctx context.Context, out string) error {
	selects, err := regexp.Compile(p.run)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	srv, stop, err := redistest.StartMain()
	if err != nil {
		return err
	}
	defer stop()
	table := loopbackPage{HasMedians: out == ""}
	if table.Server, err = serverVersion(ctx, srv.Addr()); err != nil {
		return err
	}
	for w, load := range workloads {
		var chosen []int
		for c, contestant := range load.contestants {
			if selects.MatchString(load.title + "/" + contestant.Name) {
				chosen = append(chosen, c)
			}
		}
		if len(chosen) == 0 {
			continue
		}
		measured, err := p.measure(ctx, job{Workload: w, Addr: srv.Addr()}, chosen)
		if err != nil {
			return err
		}
		table.add(load, measured)
	}
	if len(table.Rows) == 0 {
		return fmt.Errorf("%q selects nothing; match a workload and a library, as in %q", p.run, "free locks/(holdfast|redislock)$")
	}
	return peersSection.publish(out, loopbackText, table)
}

// measure has the chosen contestants take turns at the workload of j. It returns the figures of each round by contestant's name.
func (p loopbackPlan) measure(ctx context.Context, j job, chosen []int) (map[string][]figures, error) {
	load, measured := workloads[j.Workload], make(map[string][]figures)
	rounds := cmp.Or(p.turns.rounds, load.turns.rounds)
	j.Time = cmp.Or(p.turns.length, load.turns.length)
	for round := range rounds {
		for i := range chosen {
			j.Contestant = chosen[(i+round)%len(chosen)] // rotate the first contestant of each round
			name := load.contestants[j.Contestant].Name
			j.Profile = profilePath(p.profiles, load.title+"/"+name)
			f, err := j.run(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", name, load.title, err)
			}
			fmt.Fprintf(os.Stderr, "%d/%d %s, %s: %.4g %s\n", round+1, rounds, load.title, name, f[load.shows[0]], load.shows[0])
			measured[name] = append(measured[name], f)
		}
	}
	return measured, nil
}
