package redisson_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// allTurns is how often both sides together acquire a name in one contest.
	allTurns = 400
	turnWork = 3 * time.Millisecond
)

// A contested is a primitive that admits one caller at a time. Both functions run work while they have it.
type contested struct {
	java   func(o *redisson.Object, work func()) error
	golang func(ctx context.Context, c *holdfast.Client, name string, work func()) error
}

func javaPair(acquire, release string) func(*redisson.Object, func()) error {
	return func(o *redisson.Object, work func()) error {
		if err := o.Call(acquire).Err(); err != nil {
			return err
		}
		work()
		return o.Call(release).Err()
	}
}

func contestedLock(of func(*holdfast.Client, string) holdfast.Locker) contested {
	return contested{javaPair("lock", "unlock"), func(ctx context.Context, c *holdfast.Client, name string, work func()) error {
		return of(c, name).Do(ctx, func(context.Context) error { work(); return nil })
	}}
}

// contestedKinds has the kinds for which holdfast queues its clients, by Redisson's name. A variant of the Go call follows a plus.
var contestedKinds = map[string]contested{
	"Lock":       contestedLock(func(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) }),
	"FencedLock": contestedLock(func(c *holdfast.Client, n string) holdfast.Locker { return c.FencedLock(n) }),
	"WriteLock":  contestedLock(func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() }),
	"Lock+Lease": {javaPair("lock", "unlock"), func(ctx context.Context, c *holdfast.Client, name string, work func()) error {
		return c.Lock(name).Do(ctx, func(context.Context) error { work(); return nil }, holdfast.Lease(redistest.Never))
	}},
	"Lock+owner": {javaPair("lock", "unlock"), func(ctx context.Context, c *holdfast.Client, name string, work func()) error {
		return c.Lock(name).Do(holdfast.WithOwner(ctx), func(context.Context) error { work(); return nil })
	}},
	"Semaphore": {javaPair("acquire", "release"), func(ctx context.Context, c *holdfast.Client, name string, work func()) error {
		if err := c.Semaphore(name).Acquire(ctx, 1); err != nil {
			return err
		}
		work()
		return c.Semaphore(name).Release(ctx, 1)
	}},
	"PermitExpirableSemaphore": {func(o *redisson.Object, work func()) error {
		acquired := o.Call("acquire")
		if err := acquired.Err(); err != nil {
			return err
		}
		work()
		return o.Call("release", acquired.Answer()).Err()
	}, func(ctx context.Context, c *holdfast.Client, name string, work func()) error {
		p, err := c.ExpirableSemaphore(name).Acquire(ctx)
		if err != nil {
			return err
		}
		work()
		return p.Release(ctx)
	}},
}

// Redisson ignores the queue of clients. Busy clients still don't starve it.
func TestJavaGetsItsTurns(t *testing.T) {
	j := shared(t, newest)
	for kind, k := range contestedKinds {
		t.Run(kind, func(t *testing.T) {
			javaTurns(t, j, kind, k, 3, 4, func(_, java int64) bool { return java >= 20 })
		})
	}
}

// Target: a JVM gets a quarter of an equal share against one busy client, and a tenth against three.
func BenchmarkShareOfJava(b *testing.B) {
	j := shared(b, newest)
	for kind, k := range contestedKinds {
		for rivals, least := range map[int]float64{1: 0.25, 3: 0.1} {
			for _, callers := range []int{1, 4} { // of each client
				b.Run(fmt.Sprintf("%s/%d_clients/%d_callers", kind, rivals, callers), func(b *testing.B) {
					for b.Loop() {
						turns := javaTurns(b, j, kind, k, rivals, callers, func(all, _ int64) bool { return all >= allTurns })
						share := float64(turns*int64(rivals+1)) / allTurns
						b.ReportMetric(share, "java/equal_share")
						require.GreaterOrEqual(b, share, least)
					}
					b.ReportMetric(0, "ns/op")
				})
			}
		}
	}
}

// javaTurns has all callers take turns until enough is true, and returns how many the JVM got.
func javaTurns(t testing.TB, j *redisson.JVM, kind string, k contested, rivals, callers int, enough func(all, java int64) bool) int64 {
	kind, _, _ = strings.Cut(kind, "+")
	first := j.Owner(t, "0").Object(kind, t.Name())
	if strings.HasSuffix(kind, "Semaphore") {
		first.Call("trySetPermits", 1).OK()
	}
	require.NoError(t, k.java(first, func() {})) // its classes are loaded now

	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	var all, java, golang atomic.Int64
	var loops, lastLoop errgroup.Group
	isContested := func() bool { return !enough(all.Load(), java.Load()) }
	loop := func(group *errgroup.Group, goesOn func() bool, side *atomic.Int64, use func(work func()) error) {
		group.Go(func() (err error) {
			for err == nil && goesOn() {
				err = use(func() {
					if isContested() {
						all.Add(1)
						side.Add(1)
						time.Sleep(turnWork) // real time: the work that the lock is for
					}
				})
			}
			return err
		})
	}
	// A Java waiter that isn't asleep yet can miss the message of a write lock, and then sleeps for the Go holder's lease. So one
	// Go caller keeps releasing until all others have returned.
	var isOver atomic.Bool
	for rival := range rivals {
		c, _ := connect(t)
		for caller := range callers {
			use := func(work func()) error { return k.golang(ctx, c, t.Name(), work) }
			if rival+caller == 0 {
				loop(&lastLoop, func() bool { return !isOver.Load() }, &golang, use)
			} else {
				loop(&loops, isContested, &golang, use)
			}
		}
	}
	for i := range callers {
		o := j.Owner(t, fmt.Sprint(i)).Object(kind, t.Name())
		loop(&loops, isContested, &java, func(work func()) error { return k.java(o, work) })
	}
	err := loops.Wait()
	isOver.Store(true)
	require.NoError(t, errors.Join(err, lastLoop.Wait()))
	return java.Load()
}
