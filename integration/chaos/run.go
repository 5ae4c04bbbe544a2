package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/internal/register"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/worker"
)

const (
	lease    = 2 * time.Second // of what clients hold
	poll     = time.Second     // of waiting clients
	noFaults = "none"

	// beat is how long a killed waiter of a fair lock blocks the others. It is longer than a client's pause and
	// shorter than a call may hang.
	beat = 6 * time.Second

	prefix     = "chaos:"        // of all names
	generation = 5 * time.Second // how long a set of names is used

	// settles is how long calls in flight may take after the clients were asked to stop, with no fault active.
	settles = 15 * time.Second

	// rests is how long the clients then have to check for leaks and close.
	rests = 2*lease + 10*time.Second
)

// run does one run, from starting the servers to the verdict. It returns an error if there is no verdict, because it
// was interrupted or a prerequisite is missing.
func run(ctx context.Context, cfg config, out io.Writer) (v verdict, err error) {
	dir, err := folder(cfg.out)
	if err != nil {
		return v, err
	}
	defer func() {
		if err != nil || len(v.violations) > 0 || cfg.keep {
			fmt.Fprintln(out, "what was recorded is in", dir)
			return
		}
		err = os.RemoveAll(dir)
	}()

	events := plan(chosen(cfg), cfg.seed, cfg.duration)
	if err := writeSchedule(dir, cfg, events, out); err != nil {
		return v, err
	}
	r := &runner{config: cfg, dir: dir, out: out, schedule: events}
	defer func() { err = errors.Join(err, r.close()) }()
	if err := r.start(ctx); err != nil {
		return v, err
	}
	if err := r.work(ctx); err != nil {
		r.world.mu.Lock()
		defer r.world.mu.Unlock()
		for _, x := range r.world.wrong {
			err = errors.Join(err, errors.New(x))
		}
		return v, err
	}
	return r.judge(ctx)
}

// chosen returns the kinds of faults for a run.
func chosen(cfg config) []kind {
	all := kindsFor(cfg.kind)
	if cfg.only == nil {
		return all
	}
	return slices.DeleteFunc(all, func(k kind) bool { return !slices.Contains(cfg.only, k.name) })
}

func folder(out string) (string, error) {
	if out == "" {
		return os.MkdirTemp("", "holdfast-chaos-")
	}
	out, err := filepath.Abs(out)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return "", err
	}
	if old, err := os.ReadDir(out); err != nil || len(old) > 0 {
		return "", errors.Join(err, fmt.Errorf("-out %s: the folder isn't empty", out))
	}
	return out, nil
}

func writeSchedule(dir string, cfg config, events []event, out io.Writer) error {
	var text strings.Builder
	fmt.Fprintf(&text, "# topology %s, seed %d, duration %v: begin, length, kind, choice\n", cfg.kind, cfg.seed, cfg.duration)
	for _, e := range events {
		fmt.Fprintln(&text, e)
	}
	if cfg.verbose {
		fmt.Fprint(out, text.String())
	}
	return os.WriteFile(filepath.Join(dir, "schedule.txt"), []byte(text.String()), 0o644)
}

// runner is the state of a run.
type runner struct {
	config
	dir      string
	out      io.Writer
	mu       sync.Mutex // of out
	schedule []event

	top       *topology.Topology
	proxies   *topology.Proxies
	guarded   *register.Register // the resource that fenced locks guard; no fault affects it
	fleet     *fleet
	unwatch   func() // stops the stall detection
	world     *world
	unplanned []history.Event
	calm      int64 // history.Now when the last fault ended
	violation []string
}

// logf prints progress if -v is set.
func (r *runner) logf(format string, args ...any) {
	if !r.verbose {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, format+"\n", args...)
}

// start starts everything except the faults.
func (r *runner) start(ctx context.Context) (err error) {
	began := time.Now()
	acl := filepath.Join(r.dir, "users.acl")
	if err := os.WriteFile(acl, []byte(users), 0o600); err != nil {
		return err
	}
	r.top, err = topology.Start(ctx, r.kind, topology.Options{
		Binary:    r.server,
		Dir:       filepath.Join(r.dir, "servers"),
		Durable:   r.kind == topology.Single, // elsewhere a replica takes over
		DownAfter: downAfter,
		Args:      []string{"--aclfile", acl},
	})
	if err != nil {
		return err
	}
	if r.proxies, err = r.top.Proxies(); err != nil {
		return err
	}
	if r.guarded, err = register.Listen(); err != nil {
		return err
	}
	events, err := history.Create(filepath.Join(r.dir, "nemesis.jsonl"), 0)
	if err != nil {
		return err
	}
	r.unwatch = watchStalls(r.top.Nodes(), events)
	r.fleet = &fleet{dir: r.dir, tell: r.logf, task: r.task()}
	r.world = &world{top: r.top, proxies: r.proxies, fleet: r.fleet, events: events, tell: r.logf, done: make(map[string]int)}
	r.logf("servers are up, after %v", time.Since(began).Round(time.Millisecond))
	return r.fleet.start(r.clients, r.control)
}

// task returns the configuration of each process.
func (r *runner) task() func(process, place int, history string) worker.Config {
	e := r.proxies.Endpoint()
	epoch := history.Now()
	return func(process, _ int, file string) worker.Config {
		return worker.Config{
			Process:    process,
			Seed:       r.seed,
			Goroutines: r.goroutines,
			Group:      true,
			History:    file,
			Topology:   worker.Topology(e.Kind),
			Addrs:      e.Addrs,
			MasterName: e.MasterName,
			Proxies:    e.Via,
			Username:   appUser,
			Password:   appPassword,
			Prefix:     prefix,
			Epoch:      epoch,
			Generation: generation,
			Lease:      lease,
			Poll:       poll,

			FairTimeout: beat,
			Settle:      settles,
			Register:    r.guarded.Addr(),
		}
	}
}

// work runs the clients and the nemesis, and waits for both to finish.
func (r *runner) work(ctx context.Context) error {
	began := time.Now()
	end := began.Add(r.duration)
	watch := watchMasters(ctx, r.world)
	defer watch.close()
	runSchedule(ctx, r.world, r.schedule, began, r.duration-min(quiet, r.duration/3))
	if err := ctx.Err(); err != nil {
		return errors.New("interrupted")
	}
	bounded, cancel := context.WithTimeout(ctx, faultTimeout)
	defer cancel()
	if err := r.top.Await(bounded); err != nil {
		return fmt.Errorf("the servers did not recover: %w", err)
	}
	// A paused server may have revoked a permission later than planned.
	if err := (&denial{give: []string{"&*", "+@all"}}).End(bounded, r.world); err != nil {
		return err
	}
	r.calm = history.Now()
	r.logf("%8.3fs all faults are over", time.Since(began).Seconds())
	// Always include some work without faults.
	if least := time.Now().Add(min(quiet, r.duration/3)); end.Before(least) {
		end = least
	}
	if !sleepUntil(ctx, end) {
		return errors.New("interrupted")
	}
	r.violation = append(r.violation, r.fleet.early()...)
	r.logf("%8.3fs stopping the clients", time.Since(began).Seconds())
	r.violation = append(r.violation, r.fleet.finish(ctx, settles+rests)...)
	r.logf("%8.3fs the clients have ended", time.Since(began).Seconds())
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	r.unplanned = watch.close()
	if err := r.conserve(ctx); err != nil {
		return err
	}
	h, err := r.recorded()
	if err != nil {
		return err
	}
	left, err := leftovers(ctx, r.top, excuse{killed: r.fleet.killedProcesses(), lost: h.LostOf})
	r.violation = append(r.violation, left...)
	return err
}

// close stops everything that is still running.
func (r *runner) close() (err error) {
	if r.unwatch != nil {
		r.unwatch()
	}
	if r.fleet != nil {
		r.fleet.close()
	}
	if r.guarded != nil {
		err = r.guarded.Close()
	}
	if r.proxies != nil {
		r.proxies.Close()
	}
	if r.top != nil {
		err = errors.Join(err, r.top.Close())
	}
	return err
}
