package rlock_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// childEnv turns the test binary into a process with many waiters, instead of running tests. Its value
// is the server's URL and the lock's name.
const childEnv = "HOLDFAST_RLOCK_CHILD"

const (
	crowd     = 200
	childFair = time.Second // the child's WithFairTimeout, and so its heartbeat timeout
)

func init() {
	url, name, ok := strings.Cut(os.Getenv(childEnv), " ")
	if !ok {
		return
	}
	c, err := holdfast.Open(url, holdfast.WithFairTimeout(childFair))
	for range crowd {
		if err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		go func() {
			_, err := c.FairLock(name).Lock(context.Background())
			fmt.Println("not to be served:", err)
		}()
	}
	select {} // until it is killed
}

// startCrowd starts the child process, and blocks until all its waiters are queued.
func startCrowd(t *testing.T, l *fairQueue, url string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+url+" "+l.name)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // the test has already killed it, unless it failed
		_ = cmd.Wait()
	})
	redistest.Eventually(t, func() bool { return len(l.owners()) >= crowd }, "the crowd waits")
	return cmd
}

// A process with 200 waiters is killed. The next waiter acquires the lock within one heartbeat timeout,
// whether or not it was already queued. All dead waiters are removed together.
func TestDeadWaitersAreSkippedTogether(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, queued := range []bool{true, false} {
		t.Run(fmt.Sprint("queued=", queued), func(t *testing.T) {
			l := newFairQueue(t)
			c := connect(t, holdfast.WithFairTimeout(childFair))
			h := held(t, c.FairLock(l.name))
			cmd := startCrowd(t, l, "redis://"+l.rdb.Options().Addr)
			o := order{test: t}
			if queued {
				o.wait("E", c.FairLock(l.name), nil)
				l.await(crowd + 1)
			}
			require.NoError(t, cmd.Process.Kill())
			_ = cmd.Wait() // killed
			start := time.Now()
			require.NoError(t, h.Unlock(t.Context()))
			if !queued {
				o.wait("E", c.FairLock(l.name), nil)
			}
			o.wg.Wait()
			require.Less(t, time.Since(start), 10*childFair, "not a timeout for each of them")
			require.Equal(t, []string{"E"}, o.got)
			require.True(t, l.gone())
		})
	}
}
