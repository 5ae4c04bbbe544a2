package bench

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// heartbeat is the time within which a dead waiter is skipped.
const heartbeat = 15 * time.Second

// Bar: an uncontended fair lock takes 2 commands per lock and unlock.
func BenchmarkFairUncontended(b *testing.B) {
	s := newSide(b, server.Options())
	l := s.FairLock("fair-uncontended")
	ctx := context.Background()
	warm, err := l.Lock(ctx)
	require.NoError(b, err)
	require.NoError(b, warm.Unlock(ctx))
	s.commands.Reset()
	n := 0
	for b.Loop() {
		h, err := l.Lock(ctx)
		require.NoError(b, err)
		require.NoError(b, h.Unlock(ctx))
		n++
	}
	perPair := float64(s.commands.Total()) / float64(n)
	require.Equal(b, 2.0, perPair)
	b.ReportMetric(perPair, "commands/pair")
}

// fairChild is a process with the given number of waiters. Each logs its acquisition in a list and releases the
// lock.
func fairChild(role string) int {
	words := strings.Fields(role) // fair, URL, name, waiters
	n, err := strconv.Atoi(words[3])
	if err != nil {
		fmt.Println(err)
		return 1
	}
	opts, err := redis.ParseURL(words[1])
	if err != nil {
		fmt.Println(err)
		return 1
	}
	c, err := holdfast.Open(words[1])
	if err != nil {
		fmt.Println(err)
		return 1
	}
	log := redis.NewClient(opts)
	ctx := context.Background()
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			h, err := c.FairLock(words[2]).Lock(holdfast.WithOwner(ctx))
			if err == nil {
				err = log.RPush(ctx, words[2]+":log", h.Owner()).Err()
			}
			if err == nil {
				err = h.Unlock(ctx)
			}
			if err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		})
	}
	wg.Wait()
	fmt.Println("served")
	_, _ = io.Copy(io.Discard, os.Stdin) // until the parent has counted
	if c.Close() != nil {
		return 1
	}
	return 0
}

// startFair starts a fairChild.
func startFair(b *testing.B, srv *redistest.Server, name string, waiters int) *exec.Cmd {
	b.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=fair %s %s %d", childRole, srv.URL(), name, waiters))
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		_ = stdin.Close()
		_ = cmd.Process.Kill() // normally it has already exited
		_ = cmd.Wait()
	})
	return cmd
}

// calls returns how many scripts the server has run, and how many commands they called.
func calls(b *testing.B, rdb *redis.Client) (scripts, inside int64) {
	b.Helper()
	info, err := rdb.InfoMap(context.Background(), "commandstats").Result()
	require.NoError(b, err)
	for name, line := range info["Commandstats"] {
		var n int64
		_, err := fmt.Sscanf(line, "calls=%d", &n)
		require.NoError(b, err)
		switch strings.TrimPrefix(name, "cmdstat_") {
		case "evalsha", "eval":
			scripts += n
		case "get", "time", "pttl", "exists", "hexists", "hlen", "hset", "pexpire", "del", "llen", "lindex", "lpop", "rpush", "lrem", "lrange",
			"zcard", "zscore", "zadd", "zrem", "zrank", "zrange", "zrangebyscore", "publish", "set":
			inside += n
		}
	}
	return scripts, inside
}

// owners strips the sequence numbers, because a waiter's holder ID has a different one than its ticket.
func owners(holders []string) (all []string) {
	for _, h := range holders {
		all = append(all, h[:strings.LastIndexByte(h, ':')])
	}
	return all
}

// handOff passes a lock through waiters in 4 processes, and returns the cost per handoff and the total cost per
// waiter.
func handOff(b *testing.B, waiters int) (commands, inAll, inside float64) {
	b.Helper()
	srv := redistest.Start(b)
	look := srv.Client(b)
	ctx := context.Background()
	holder := newSide(b, srv.Options())
	const name = "fair-queue"
	h, err := holder.FairLock(name).Lock(ctx)
	require.NoError(b, err)
	before, _ := calls(b, look)
	for range 4 {
		startFair(b, srv, name, waiters/4)
	}
	var queue []string
	eventually(b, "all wait, and listen", func() bool {
		queue = look.LRange(ctx, "redisson_lock_queue:{"+name+"}", 0, -1).Val()
		chans := look.PubSubChannels(ctx, "*"+name+"*").Val()
		return len(queue) == waiters && len(chans) == 4 // the first waiter of each process subscribes
	})
	scripts, calledInside := calls(b, look)
	require.NoError(b, h.Unlock(ctx))
	log := name + ":log"
	eventually(b, "all served", func() bool { return look.LLen(ctx, log).Val() == int64(waiters) })
	eventually(b, "the last waiter has released it", func() bool { return look.Exists(ctx, name).Val() == 0 })
	after, insideAfter := calls(b, look)
	require.Equal(b, owners(queue), owners(look.LRange(ctx, log, 0, -1).Val()), "not in the order of arrival")
	n := float64(waiters)
	// Exclude the RPUSH of the log and this benchmark's own reads.
	return float64(after-scripts) / n, float64(after-before) / n, float64(insideAfter-calledInside) / n
}

// Bars: 200 waiters in 4 processes acquire strictly in arrival order, with at most 4 commands each. The number of
// commands that the scripts call per handoff doesn't grow with the queue.
func BenchmarkFairQueue(b *testing.B) {
	for b.Loop() {
		_, _, short := handOff(b, 48)
		commands, inAll, long := handOff(b, 200)
		require.LessOrEqual(b, inAll, 4.5, "commands a waiter; half a one for places that were refreshed")
		require.LessOrEqual(b, long, 1.2*short, "calls inside the scripts grow with the queue")
		b.ReportMetric(commands, "commands/handoff")
		b.ReportMetric(inAll, "commands/waiter")
		b.ReportMetric(short, "calls_inside/handoff_48")
		b.ReportMetric(long, "calls_inside/handoff_200")
	}
	b.ReportMetric(0, "ns/op")
}

// Bar: behind 200 waiters of a killed process, the next waiter acquires within one heartbeat of the release.
func BenchmarkFairDead200(b *testing.B) {
	for b.Loop() {
		srv := redistest.Start(b)
		look := srv.Client(b)
		ctx := context.Background()
		s := newSide(b, srv.Options())
		const name, waiters = "fair-dead", 200
		h, err := s.FairLock(name).Lock(ctx)
		require.NoError(b, err)
		child := startFair(b, srv, name, waiters)
		inLine := func(n int64) func() bool {
			return func() bool { return look.LLen(ctx, "redisson_lock_queue:{"+name+"}").Val() == n }
		}
		eventually(b, "they wait", inLine(waiters))
		got := make(chan time.Time, 1)
		go func() {
			h, err := s.FairLock(name).Lock(ctx)
			at := time.Now()
			if err == nil {
				err = h.Unlock(ctx)
			}
			if err != nil {
				b.Error(err)
			}
			got <- at
		}()
		eventually(b, "the living one waits", inLine(waiters+1))
		require.NoError(b, child.Process.Kill())
		released := time.Now()
		require.NoError(b, h.Unlock(ctx))
		took := (<-got).Sub(released)
		require.LessOrEqual(b, took, heartbeat+time.Second)
		require.Zero(b, look.Exists(ctx, "redisson_lock_queue:{"+name+"}", "redisson_lock_timeout:{"+name+"}").Val())
		b.ReportMetric(took.Seconds(), "s_until_next")
	}
	b.ReportMetric(0, "ns/op")
}
