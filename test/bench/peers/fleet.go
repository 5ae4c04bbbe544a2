package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// fleetWarmup is not a whole number of seconds, so that the window starts between two bursts of the limiter.
	fleetWarmup = 1500 * time.Millisecond
	// A window is at least minWindow long, and allows turnsPerWindow grants for each client.
	minWindow      = 2 * time.Second
	turnsPerWindow = 3
	recoveryWindow = time.Second
	// fleetsOnPage selects the rows of docs/benchmarks.md.
	fleetsOnPage = "^lock/"
)

// fleetWorkload is one primitive of one library, which all clients of a fleet acquire in a loop.
type fleetWorkload struct {
	id      string // what the flag -run matches
	Name    string // in its table
	subject subject
	work    time.Duration
	holders int     // that may work at once; zero means any number
	allowed float64 // the grants per second that the work or the limiter allows
}

// fleetGroup is the workloads of one table.
type fleetGroup struct {
	title     string
	workloads []fleetWorkload
}

var fleetGroups = []fleetGroup{
	{title: "Lock, 10 ms of work", workloads: lockWorkloads("holdfast", "redsync", "redislock", "rueidislock")},
	{title: "holdfast's other primitives", workloads: []fleetWorkload{
		lockWorkload("write", "write lock", writeSubject),
		lockWorkload("fair", "fair lock", fairSubject),
		{id: "semaphore", Name: "semaphore", subject: semaphoreSubjects(10)[1], work: 50 * time.Millisecond, holders: 10, allowed: 200},
		{id: "limiter", Name: "limiter", subject: limiterSubjects(200, time.Second)[0], allowed: 200},
	}},
}

// fleetRecovery shows whether a fleet serves its requests again after a blip. The flag -run matches it as "recovery".
var fleetRecovery = experiment{
	Title:    "Recovery of 200 clients",
	subjects: append(semaphoreSubjects(5), limitSubject(5)),
	rates:    []float64{300}, clients: 200, work: 5 * time.Millisecond, holders: 5,
	blip: blip{start: time.Second, length: time.Second}, // every client has connected by then
}

func lockWorkload(id, name string, s subject) fleetWorkload {
	return fleetWorkload{id: id, Name: name, subject: s, work: 10 * time.Millisecond, holders: 1, allowed: 100}
}

// lockWorkloads returns a workload for the lock of each contestant with one of these names.
func lockWorkloads(names ...string) (all []fleetWorkload) {
	for _, s := range lockSubjects(names...) {
		all = append(all, lockWorkload("lock/"+s.name, s.name, s))
	}
	return all
}

func fleetWorkloadCalled(id string) (fleetWorkload, error) {
	for _, g := range fleetGroups {
		for _, w := range g.workloads {
			if w.id == id {
				return w, nil
			}
		}
	}
	return fleetWorkload{}, fmt.Errorf("no workload is called %q", id)
}

// window returns how long to measure. It is a whole number of seconds, which is the limiter's interval.
func (w fleetWorkload) window(clients int) time.Duration {
	turns := time.Duration(float64(turnsPerWindow*clients) / w.allowed * float64(time.Second))
	return max(minWindow, (turns + time.Second - 1).Truncate(time.Second))
}

// fleetPlan is what a run measures.
type fleetPlan struct {
	groups   []fleetGroup
	recovery bool
	clients  []int
	rounds   int
	window   time.Duration // zero means that each workload chooses
}

// planFleets returns the plan for the flags -run, -clients, -rounds and -time.
func planFleets(run, clients string, rounds int, window time.Duration) (fleetPlan, error) {
	chosen, err := regexp.Compile(run)
	if err != nil {
		return fleetPlan{}, fmt.Errorf("-run: %w", err)
	}
	p := fleetPlan{recovery: chosen.MatchString("recovery"), rounds: rounds, window: window}
	var ids []string
	for _, g := range fleetGroups {
		var kept []fleetWorkload
		for _, w := range g.workloads {
			ids = append(ids, w.id)
			if chosen.MatchString(w.id) {
				kept = append(kept, w)
			}
		}
		if len(kept) > 0 {
			p.groups = append(p.groups, fleetGroup{title: g.title, workloads: kept})
		}
	}
	if len(p.groups) == 0 && !p.recovery {
		return fleetPlan{}, fmt.Errorf("-run %q matches none of %s, recovery", run, strings.Join(ids, ", "))
	}
	for text := range strings.SplitSeq(clients, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || n < 1 {
			return fleetPlan{}, fmt.Errorf("-clients %q: use positive numbers with commas between them, such as 10,100", clients)
		}
		p.clients = append(p.clients, n)
	}
	slices.Sort(p.clients)
	return p, nil
}

// compareFleets measures what the plan selects and writes the page's section on fleets.
func compareFleets(ctx context.Context, plan fleetPlan, out string) error {
	srv, stop, err := redistest.StartMain()
	if err != nil {
		return err
	}
	defer stop()
	p := fleetPage{Rounds: plan.rounds}
	if p.Server, err = serverVersion(ctx, srv.Addr()); err != nil {
		return err
	}
	for _, g := range plan.groups {
		table, err := measureFleets(ctx, &p.Control, srv.Addr(), g, plan)
		if err != nil {
			return err
		}
		p.Tables = append(p.Tables, table)
	}
	if plan.recovery {
		recovery, err := measurePanel(ctx, &p.Control, fleetRecovery, plan.rounds, loadJob{Server: srv.Addr(), Link: srv.Addr(), Window: recoveryWindow})
		if err != nil {
			return err
		}
		p.Recovery = recovery.Curves
	}
	return fleetSection.publish(out, fleetText, p)
}

// measureFleets runs a job for each number of clients, round and workload of a group. The workloads alternate.
func measureFleets(ctx context.Context, c *control, addr string, g fleetGroup, plan fleetPlan) (fleetTable, error) {
	results := make([][][]figures, len(plan.clients))
	for i, clients := range plan.clients {
		results[i] = make([][]figures, len(g.workloads))
		for range plan.rounds {
			for k, w := range g.workloads {
				j := fleetJob{Workload: w.id, Clients: clients, Addr: addr, Window: cmp.Or(plan.window, w.window(clients))}
				id := fmt.Sprintf("%s, %d clients", w.id, clients)
				f, err := c.undisturbed(id, func() (figures, error) { return inChild[figures](ctx, fleetJobEnv, j) })
				if err != nil {
					return fleetTable{}, err
				}
				fmt.Fprintf(os.Stderr, "%s: share %.2f, %.1f commands per grant, largest share %.1f, Redis CPU %.0f %%\n",
					id, f[workShare], f[grantCommands], f[largestShare], f[serverCPU])
				results[i][k] = append(results[i][k], f)
			}
		}
	}
	return newFleetTable(g, plan.clients, results), nil
}
