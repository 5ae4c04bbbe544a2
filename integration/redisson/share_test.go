package redisson_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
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

// contestedKinds has the kinds for which holdfast queues its clients, by Redisson's name.
var contestedKinds = map[string]contested{
	"Lock":       contestedLock(func(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) }),
	"FencedLock": contestedLock(func(c *holdfast.Client, n string) holdfast.Locker { return c.FencedLock(n) }),
	"WriteLock":  contestedLock(func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() }),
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

// Redisson ignores the queue of clients. It still gets a quarter of an equal share against one busy client, and isn't
// starved by three.
func TestJavaGetsItsTurns(t *testing.T) {
	j := shared(t, newest)
	for kind, k := range contestedKinds {
		for rivals, least := range map[int]float64{1: 0.25, 3: 0.1} {
			for _, callers := range []int{1, 4} { // of each client
				t.Run(fmt.Sprintf("%s/%d_clients/%d_callers", kind, rivals, callers), func(t *testing.T) {
					share := float64(javaTurns(t, j, kind, k, rivals, callers)*int64(rivals+1)) / allTurns
					t.Logf("%.2f of an equal share", share)
					require.GreaterOrEqual(t, share, least)
				})
			}
		}
	}
}

// javaTurns returns how many of the turns the JVM gets.
func javaTurns(t *testing.T, j *redisson.JVM, kind string, k contested, rivals, callers int) int64 {
	first := j.Owner(t, "0").Object(kind, t.Name())
	if strings.HasSuffix(kind, "Semaphore") {
		first.Call("trySetPermits", 1).OK()
	}
	require.NoError(t, k.java(first, func() {})) // its classes are loaded now

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all, java, golang atomic.Int64
	var loops errgroup.Group
	loop := func(side *atomic.Int64, use func(work func()) error) {
		loops.Go(func() (err error) {
			for err == nil && all.Load() < allTurns {
				err = use(func() {
					if all.Add(1) <= allTurns {
						side.Add(1)
						time.Sleep(turnWork) // the work that the lock is for
					}
				})
			}
			return err
		})
	}
	for range rivals {
		c, _ := connect(t)
		for range callers {
			loop(&golang, func(work func()) error { return k.golang(ctx, c, t.Name(), work) })
		}
	}
	for i := range callers {
		o := j.Owner(t, fmt.Sprint(i)).Object(kind, t.Name())
		loop(&java, func(work func()) error { return k.java(o, work) })
	}
	require.NoError(t, loops.Wait())
	return java.Load()
}
