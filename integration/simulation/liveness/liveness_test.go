package liveness

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run only this workload, and print its calls")
	traceFlag = flag.Bool("trace", false, "print every command; use it with -v, -seed and -shrinks 0")
	kindFlag  = flag.String("kind", "", "only workloads of this kind")
	firstFlag = flag.Uint64("first", 1, "the first seed")
	countFlag = flag.Uint64("workloads", 300, "how many seeds to run; 0: until interrupted")
	enough    = flag.Int64("enough", 5, "end after so many workloads with violations")
	shrinks   = flag.Int("shrinks", 60, "how many smaller variants of a failing workload to try")
)

//go:noinline
func TestMain(m *testing.M) {
	bubble.SilenceLogs()
	m.Run()
}

// violation is the first check that a history fails.
type violation struct {
	check string
	err   error
}

func check(h *history) *violation {
	if c := h.unexpected(); c != nil {
		return &violation{"errors", fmt.Errorf("%w: %v", cmp.Or(c.err, c.releaseErr), c)}
	}
	for _, v := range []violation{{"idle", checkIdle(h)}, {"rate", checkRate(h)}, {"share", checkShare(h)}} {
		if v.err != nil {
			return &v
		}
	}
	return nil
}

// kindOf returns the kind of the flag, or else the one that the seed selects.
func kindOf(t *testing.T, seed uint64) kind {
	if *kindFlag == "" {
		return kinds[seed%uint64(len(kinds))]
	}
	return kindNamed(t, *kindFlag)
}

func kindNamed(t *testing.T, name string) kind {
	i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
	if i < 0 {
		t.Fatalf("no kind is called %q; see kinds_test.go", name)
	}
	return kinds[i]
}

// holds runs the workload of a seed, and reports whether it passes all checks.
func holds(t *testing.T, seed uint64) bool {
	h := run(t, draw(seed, kindOf(t, seed)))
	v := check(h)
	if v != nil {
		h, v = shrink(t, h, v)
		t.Errorf("seed %d: VIOLATION: %s: %v\n%vrun it again: make verify PART=liveness SEED=%d KIND=%s", seed, v.check, v.err, h, seed, h.kind.name)
	}
	if *seedFlag != 0 {
		for _, c := range h.calls {
			t.Log(c)
		}
	}
	return v == nil
}

func TestWorkloads(t *testing.T) {
	kindOf(t, 0)
	if *seedFlag != 0 {
		holds(t, *seedFlag)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var started atomic.Uint64
	var ran, failed atomic.Int64
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for ctx.Err() == nil && failed.Load() < *enough {
				n := started.Add(1)
				if *countFlag > 0 && n > *countFlag {
					return
				}
				if ran.Add(1); !holds(t, *firstFlag+n-1) {
					failed.Add(1)
				}
			}
		})
	}
	all.Wait()
	fmt.Printf("liveness: %d workloads from seed %d: %d with violations\n", ran.Load(), *firstFlag, failed.Load())
}
