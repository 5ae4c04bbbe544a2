package simulation

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run only this history, again and again until it fails, up to 200 times")
	kindFlag  = flag.String("kind", "", "only histories of this kind: "+strings.Join(kindNames(), ", "))
	firstFlag = flag.Uint64("first", 1, "the first seed")
	forFlag   = flag.Duration("for", 5*time.Second, "how long to run; 0: until interrupted")
	countFlag = flag.Int64("histories", 0, "stop after exactly this many histories; use it with -for 0")
	enough    = flag.Int64("enough", 5, "end after so many histories with violations")
)

// found is a history and its violations.
type found struct {
	plan       plan
	record     *record
	violations []history.Violation
}

// historyTimeout is the real time that a history may take. Most take a few milliseconds.
const historyTimeout = time.Minute

// simulate runs and checks a history. A history that deadlocks on a mutex cannot be stopped, so the process exits.
func simulate(t *testing.T, p plan) (f found) {
	f.plan = p
	stuck := time.AfterFunc(historyTimeout, func() {
		fmt.Printf("seed %d: %s\nVIOLATION: it stands still: no end after %v of real time\n%s\n%s\n", p.seed, p, historyTimeout, stacks(p), howToRepeat(p))
		os.Exit(1)
	})
	defer stuck.Stop()
	pprof.Do(t.Context(), pprof.Labels("history", label(p)), func(context.Context) {
		defer func() {
			if r := recover(); r != nil { // goroutines that are blocked forever
				f.violations = append(f.violations, history.Violation{Kind: "deadlock", Text: fmt.Sprintf("%v\n%s", r, stacks(p))})
			}
		}()
		synctest.Test(t, func(t *testing.T) {
			w, err := newWorld(p)
			if err != nil {
				t.Fatal(err)
			}
			f.record = w.record
			w.run()
			f.violations = w.leases.violations
		})
	})
	f.violations = append(f.violations, history.Check(&f.record.History, history.Options{Beat: heartbeatTimeout}).Violations...)
	return f
}

func label(p plan) string { return fmt.Sprintf("seed %d %s", p.seed, p.kind.name) }

// stacks returns the stacks of the goroutines that a history leaked.
func stacks(p plan) string {
	buf := make([]byte, 1<<20)
	all := strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n")
	return strings.Join(slices.DeleteFunc(all, func(g string) bool {
		return !strings.Contains(g, "synctest bubble") || !strings.Contains(g, label(p))
	}), "\n\n")
}

func howToRepeat(p plan) string {
	return fmt.Sprintf("run it again: make verify PART=histories SEED=%d KIND=%s", p.seed, p.kind.name)
}

func (f found) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %s\n", f.plan.seed, f.plan)
	var at int64
	for _, v := range f.violations {
		fmt.Fprintln(&b, "VIOLATION:", v)
		at = cmp.Or(at, v.At) // of the first
	}
	f.record.writeTrace(&b, at)
	fmt.Fprintln(&b, howToRepeat(f.plan))
	return b.String()
}

// TestHistories runs as many short histories as time allows.
func TestHistories(t *testing.T) {
	if *seedFlag != 0 {
		for range 200 { // the seed doesn't determine the order of simultaneous events
			if f := simulate(t, newPlan(*seedFlag, kindOf(*kindFlag, *seedFlag))); len(f.violations) > 0 {
				t.Fatal(f)
			}
		}
		return
	}
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	defer stop()
	if *forFlag > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, *forFlag)
		defer cancel()
	}
	count := tally{began: time.Now()}
	var started atomic.Int64
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for ctx.Err() == nil && count.bad.Load() < *enough {
				n := started.Add(1)
				if *countFlag > 0 && n > *countFlag {
					return
				}
				count.ran.Add(1)
				seed := *firstFlag + uint64(n) - 1
				if f := simulate(t, newPlan(seed, kindOf(*kindFlag, seed))); len(f.violations) > 0 {
					count.bad.Add(1)
					t.Error(f)
				}
				count.eachMinute()
			}
		})
	}
	all.Wait()
	fmt.Println(&count)
}

// tally is the statistics of many histories.
type tally struct {
	began    time.Time
	ran, bad atomic.Int64
	minutes  atomic.Int64 // minutes for which progress was printed
}

func (c *tally) String() string {
	ran := c.ran.Load()
	return fmt.Sprintf("simulation: %d histories, seeds %d to %d, in %v: %d with violations",
		ran, *firstFlag, *firstFlag+uint64(ran)-1, time.Since(c.began).Round(time.Second), c.bad.Load())
}

func (c *tally) eachMinute() {
	said, now := c.minutes.Load(), int64(time.Since(c.began)/time.Minute)
	if now > said && c.minutes.CompareAndSwap(said, now) {
		fmt.Println(c)
	}
}

// TestFixedHistories runs the first histories of each kind. Unlike TestHistories, it does the same work on every machine.
func TestFixedHistories(t *testing.T) {
	const seeds = 4
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= seeds; seed++ {
				if f := simulate(t, newPlan(seed, k)); len(f.violations) > 0 {
					t.Fatal(f)
				}
			}
		})
	}
}

// Delayed duplicates alone are harmless for every kind.
func TestLateCopies(t *testing.T) {
	for _, k := range slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return k.replication != unreplicated }) {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(20) {
				if f := simulate(t, planOf(seed, k, nil)); len(f.violations) > 0 {
					t.Fatal(f)
				}
			}
		})
	}
}
