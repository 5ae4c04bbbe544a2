package primitives

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Some faults need separate processes: one that is stopped, or many that start at once. The test binary runs itself
// as such a process, which plays its role instead of running tests.
const childEnv = "HOLDFAST_TEST_CHILD" // role, server, name

func init() {
	words := strings.SplitN(os.Getenv(childEnv), " ", 3)
	if len(words) < 3 {
		return
	}
	role := map[string]func(rdb *redis.Client, name string) error{
		"holder": holderChild,
		"crowd":  crowdChild,
		"multi":  multiChild,
	}[words[0]]
	rdb := redis.NewClient(&redis.Options{Addr: words[1]})
	if err := role(rdb, words[2]); err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// child is a process that plays a role.
type child struct{ *redistest.Self }

func startChild(t *testing.T, role, addr, name string) *child {
	t.Helper()
	return &child{redistest.StartSelf(t, childEnv+"="+role+" "+addr+" "+name)}
}

// line returns the next line of the process's output.
func (c *child) line(t *testing.T) string {
	t.Helper()
	require.True(t, c.Lines.Scan(), "the process exited: %v", c.Lines.Err())
	return c.Lines.Text()
}

// holderChild holds a lock until its context ends, and prints when it last saw the context live, whether the cause is
// a loss, and whether its unlock is refused. Its lease is meant to expire, and may do so at any time. It spins on a
// single thread, so that no timer fires between a stop and the next check.
func holderChild(rdb *redis.Client, name string) error {
	runtime.GOMAXPROCS(1)
	c, err := holdfast.New(rdb, clienttest.Options(holdfast.WithLease(600*time.Millisecond))...)
	if err != nil {
		return err
	}
	h, err := c.Lock(name).Lock(context.Background())
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // returns when the parent exits
		os.Exit(1)
	}()
	live := time.Now()
	fmt.Println("held")
	for now := live; h.Context().Err() == nil; now = time.Now() {
		live = now
	}
	lost := errors.Is(context.Cause(h.Context()), holdfast.ErrLost)
	err = h.Unlock(context.Background())
	fmt.Println(live.UnixNano(), lost, errors.Is(err, holdfast.ErrNotHeld) && errors.Is(err, holdfast.ErrLost))
	return c.Close()
}

// crowd is the number of owners in each process of a crowd.
const crowd = 2000

// crowdChild tries one lock with many owners at once, keeps the holds that it gets, and prints their number.
func crowdChild(rdb *redis.Client, name string) error {
	c, err := holdfast.New(rdb, clienttest.Options()...)
	if err != nil {
		return err
	}
	l := c.Lock(name)
	fmt.Println("ready")
	stdin := bufio.NewScanner(os.Stdin)
	if !stdin.Scan() {
		return stdin.Err()
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	owners := map[string]bool{}
	won := 0
	var failed error
	for range 20 {
		wg.Go(func() {
			for range crowd / 20 {
				ctx := holdfast.WithOwner(context.Background())
				id, _ := holdfast.OwnerID(ctx)
				_, err := l.TryLock(ctx)
				mu.Lock()
				owners[id] = true
				switch {
				case err == nil:
					won++
				case !errors.Is(err, holdfast.ErrNotAcquired):
					failed = err
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if failed != nil {
		return failed
	}
	sample := ""
	for id := range owners {
		sample = id
		break
	}
	fmt.Println(won, len(owners), c.ID(), sample)
	stdin.Scan() // hold on until the parent has read all results
	return nil
}
