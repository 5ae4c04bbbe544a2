package primitives

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// The workload of each of the two processes.
const (
	multiNames  = 6 // the last two are read-write locks
	multiCrowd  = 10
	multiRounds = 10
)

// multiMember is one member of a random multi lock.
type multiMember struct {
	rlock.Locker
	reads bool
}

// randomMembers returns locks for some of the names, in random order and possibly repeated.
func randomMembers(c *holdfast.Client, name string) (ms []multiMember) {
	for _, i := range rand.Perm(multiNames)[:1+rand.IntN(multiNames)] {
		n := fmt.Sprint(name, i)
		m := multiMember{Locker: c.Lock(n)}
		switch {
		case i >= multiNames-2 && rand.IntN(2) == 0:
			m = multiMember{c.RWLock(n).Read(), true}
		case i >= multiNames-2:
			m.Locker = c.RWLock(n).Write()
		case rand.IntN(3) == 0:
			m.Locker = opaque{m.Locker}
		}
		ms = append(ms, m)
	}
	if rand.IntN(4) == 0 {
		ms = append(ms, ms[0])
	}
	return ms
}

// oneWriter is the weight of a writer; a reader weighs 1.
const oneWriter = 1000

// inside counts the current holders in Redis by weight, and reports any that conflict.
func inside(ctx context.Context, rdb *redis.Client, ms []multiMember, sign int64) error {
	seen := map[string]bool{}
	counts := map[*redis.IntCmd]multiMember{}
	pipe := rdb.Pipeline()
	for _, m := range ms {
		if seen[m.Name()] {
			continue
		}
		seen[m.Name()] = true
		weight := int64(oneWriter)
		if m.reads {
			weight = 1
		}
		counts[pipe.IncrBy(ctx, "inside:"+m.Name(), sign*weight)] = m
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	for cmd, m := range counts {
		if n := cmd.Val(); sign > 0 && (m.reads && n >= oneWriter || !m.reads && n != oneWriter) {
			return fmt.Errorf("%s: %d inside", m.Name(), n)
		}
	}
	return nil
}

// multiRace has many goroutines acquire random multi locks repeatedly.
func multiRace(rdb *redis.Client, name string) error {
	c, err := holdfast.New(rdb, clienttest.Options()...)
	if err != nil {
		return err
	}
	var g errgroup.Group
	for range multiCrowd {
		g.Go(func() error {
			for range multiRounds {
				ms := randomMembers(c, name)
				var ls []rlock.Locker
				for _, m := range ms {
					ls = append(ls, m.Locker)
				}
				if err := c.MultiLock(ls...).Do(context.Background(), func(ctx context.Context) error {
					return errors.Join(inside(ctx, rdb, ms, 1), inside(ctx, rdb, ms, -1))
				}, holdfast.Wait(redistest.Hang)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return errors.Join(g.Wait(), c.Close())
}

func multiChild(rdb *redis.Client, name string) error {
	fmt.Println("ready")
	err := multiRace(rdb.WithTimeout(redistest.Hang), name)
	if err == nil {
		fmt.Println("done")
	}
	return err
}

// Multi locks over the same names in any order, in two processes, exclude each other without deadlock.
func TestMultiLocksInOppositeOrder(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	other := startChild(t, "multi", redistest.For(t).Addr(), t.Name())
	require.Equal(t, "ready", other.line(t))
	rdb := redistest.For(t).Client(t, func(o *redis.Options) { o.PoolSize, o.ReadTimeout = 2*multiCrowd, redistest.Hang })
	require.NoError(t, multiRace(rdb, t.Name()))
	require.Equal(t, "done", other.line(t))
	for i := range multiNames {
		require.False(t, exists(t, rdb, fmt.Sprint(t.Name(), i)))
	}
}

// Two multi locks over the same two names in opposite order, on two servers, don't deadlock.
func TestMultiLocksInOppositeOrderOnTwoServers(t *testing.T) {
	t.Parallel()
	locks := []rlock.Locker{connect(t).Lock("n"), newClient(t, redistest.Start(t).Client(t)).Lock("n")}
	var wg sync.WaitGroup
	for i := range 4 {
		c := connect(t)
		wg.Go(func() {
			for range 20 {
				a, b := locks[i%2], locks[1-i%2]
				if err := c.MultiLock(a, b).Do(t.Context(), func(ctx context.Context) error { return ctx.Err() }, holdfast.Wait(redistest.Hang)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}
