package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// countKeys counts a server's keys, except for the bookkeeping that expires on its own.
func countKeys(b testing.TB, rdb *redis.Client) int {
	b.Helper()
	keys, err := redistest.Keys(context.Background(), rdb, "")
	require.NoError(b, err)
	return len(keys)
}

// clientGoroutines counts the client's goroutines, excluding those of go-redis and the proxy.
func clientGoroutines() (n int) {
	buf := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		if strings.Contains(stack, "holdfast/internal/task.") || strings.Contains(stack, "holdfast/internal/core.") {
			n++
		}
	}
	return n
}

// Bar: 10,000 acquisitions are canceled at random moments on a link with 0 to 3 ms of delay. Every call returns
// within 50 ms of its cancellation, and a second later no key, goroutine or subscription is left.
func BenchmarkCancelled10000(b *testing.B) {
	const calls, goroutines = 10_000, 50
	for b.Loop() {
		srv := redistest.Start(b)
		proxy := faultproxy.New(b, srv.Addr())
		proxy.SetLatency(0, 3*time.Millisecond)
		s := newSide(b, &redis.Options{Addr: proxy.Addr(), PoolSize: 100})
		look := srv.Client(b)
		pair(context.Background(), b, s.Lock("warm-up"))
		before := clientGoroutines()

		var slowest, granted atomic.Int64
		var wg sync.WaitGroup
		for g := range goroutines {
			wg.Go(func() {
				for range calls / goroutines {
					ctx, cancel := context.WithCancel(context.Background())
					var cancelled atomic.Int64
					timer := time.AfterFunc(rand.N(8*time.Millisecond), func() {
						cancelled.Store(time.Now().UnixNano())
						cancel()
					})
					h, err := s.Lock(fmt.Sprint("cancelled-", g%10)).Lock(ctx)
					back := time.Now().UnixNano()
					if at := cancelled.Load(); at > 0 && back > at {
						for late := back - at; late > slowest.Load(); {
							slowest.Store(late)
						}
					}
					switch {
					case err == nil:
						granted.Add(1)
						if err := h.Unlock(context.Background()); err != nil {
							b.Error(err)
						}
					case !errors.Is(err, context.Canceled):
						b.Error(err)
					}
					timer.Stop()
					cancel()
				}
			})
		}
		wg.Wait()
		<-time.After(time.Second) // the bar: what is left one second later
		chans, err := look.PubSubChannels(context.Background(), "*").Result()
		require.NoError(b, err)
		b.ReportMetric(float64(countKeys(b, look)), "keys_left")
		b.ReportMetric(float64(len(chans)), "subscriptions_left")
		b.ReportMetric(float64(max(clientGoroutines()-before, 0)), "goroutines_more")
		b.ReportMetric(float64(slowest.Load())/1e6, "ms_slowest_return")
		b.ReportMetric(float64(granted.Load()), "granted")
	}
	b.ReportMetric(0, "ns/op")
}

// Bar: 20,000 pairs with 5 % of the replies dropped, ReadTimeout 100 ms: no wrong
// count, no false 'not held', no double hold. ErrUncertain is counted apart.
func BenchmarkDroppedReplies20000(b *testing.B) {
	const pairs, goroutines = 20_000, 100
	for b.Loop() {
		srv := redistest.Start(b)
		proxy := faultproxy.New(b, srv.Addr())
		s := newSide(b, &redis.Options{Addr: proxy.Addr(), ReadTimeout: 100 * time.Millisecond, PoolSize: 200})
		look := srv.Client(b)
		pair(context.Background(), b, s.Lock("warm-up"))
		proxy.Add(faultproxy.Rule{Match: faultproxy.Prob(0.05, 1), Do: faultproxy.DropReply})

		var wrongCount, notHeld, double, uncertain atomic.Int64
		inside := make([]atomic.Int64, goroutines/2)
		var wg sync.WaitGroup
		for g := range goroutines {
			wg.Go(func() {
				n := g % len(inside) // two goroutines a name
				l := s.Lock(fmt.Sprint("dropped-", n))
				for range pairs / goroutines {
					h, err := l.Lock(context.Background())
					if err != nil {
						b.Error(err)
						return
					}
					if inside[n].Add(1) != 1 {
						double.Add(1)
					}
					if c, err := look.HGet(context.Background(), l.Name(), h.Owner()).Int(); err != nil || c != 1 {
						wrongCount.Add(1)
					}
					inside[n].Add(-1)
					switch err := h.Unlock(context.Background()); {
					case errors.Is(err, holdfast.ErrUncertain):
						uncertain.Add(1)
					case errors.Is(err, holdfast.ErrNotHeld):
						notHeld.Add(1)
					case err != nil:
						b.Error(err)
					}
				}
			})
		}
		wg.Wait()
		b.ReportMetric(float64(wrongCount.Load()), "wrong_counts")
		b.ReportMetric(float64(notHeld.Load()), "false_not_held")
		b.ReportMetric(float64(double.Load()), "double_holds")
		b.ReportMetric(float64(uncertain.Load()), "uncertain")
		b.ReportMetric(float64(countKeys(b, look)), "keys_left")
	}
	b.ReportMetric(0, "ns/op")
}

// Bar: in 200 trials with a cut link, half of them with both cores busy, the holder's context is always canceled
// before the key expires by the server's clock.
func BenchmarkCutLink200(b *testing.B) {
	const trials, atOnce, lease = 200, 20, 900 * time.Millisecond
	for b.Loop() {
		for _, busy := range []bool{false, true} {
			smallest, tooLate := time.Hour, 0
			var load []*exec.Cmd
			if busy {
				for range runtime.NumCPU() {
					cmd := exec.Command(os.Args[0])
					cmd.Env = append(os.Environ(), childRole+"=load")
					require.NoError(b, cmd.Start())
					b.Cleanup(func() { _ = cmd.Process.Kill() }) // in case of an early return
					load = append(load, cmd)
				}
			}
			for range trials / 2 / atOnce {
				margins := cutLink(b, atOnce, lease)
				for _, m := range margins {
					smallest = min(smallest, m)
					if m <= 0 {
						tooLate++
					}
				}
			}
			for _, cmd := range load {
				require.NoError(b, cmd.Process.Kill())
				_ = cmd.Wait() // killed
			}
			when := map[bool]string{false: "_idle", true: "_busy"}[busy]
			b.ReportMetric(float64(tooLate), "too_late"+when)
			b.ReportMetric(float64(smallest.Microseconds())/1e3, "ms_smallest_margin"+when)
		}
	}
	b.ReportMetric(0, "ns/op")
}

// cutLink holds n locks and cuts the link at a random moment. It returns how long before each key's expiry its
// holder's context was canceled.
func cutLink(b testing.TB, n int, lease time.Duration) []time.Duration {
	srv := server
	proxy, err := faultproxy.NewFor(srv.Addr())
	require.NoError(b, err)
	defer proxy.Close()
	rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: 200 * time.Millisecond, PoolSize: 50})
	defer func() { require.NoError(b, rdb.Close()) }()
	c, err := holdfast.New(rdb, holdfast.WithLease(lease))
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	look := srv.Client(b)
	ctx := context.Background()

	holds := make([]*holdfast.Hold, n)
	for i := range holds {
		h, err := c.Lock(fmt.Sprint("cut-", rand.Int())).Lock(ctx)
		require.NoError(b, err)
		holds[i] = h
	}
	<-time.After(rand.N(lease)) // somewhere between two renewals
	proxy.Blackhole(true)
	ended := make([]time.Time, n)
	var wg sync.WaitGroup
	for i, h := range holds {
		wg.Go(func() {
			<-h.Context().Done()
			ended[i] = time.Now()
		})
	}
	// No more renewals arrive, so PEXPIRETIME is final. The server uses the same clock as this process.
	margins := make([]time.Duration, n)
	pipe := look.Pipeline()
	goes := make([]*redis.DurationCmd, n)
	for i, h := range holds {
		goes[i] = pipe.PExpireTime(ctx, h.Name())
	}
	_, err = pipe.Exec(ctx)
	require.NoError(b, err)
	wg.Wait()
	for i, at := range goes {
		require.Positive(b, at.Val(), "the key went before it could be looked at")
		margins[i] = time.UnixMilli(at.Val().Milliseconds()).Sub(ended[i])
	}
	proxy.Blackhole(false)
	return margins
}

// childRole is the environment variable that makes this binary a child process. "load" keeps a core busy, and a URL
// selects stopChild.
const childRole = "HOLDFAST_BENCH_CHILD"

func child(role string) int {
	if role == "load" {
		for n := 0; ; n++ {
			if n == -1 {
				return 0
			}
		}
	}
	if strings.HasPrefix(role, "fair ") {
		return fairChild(role)
	}
	if url, ok := strings.CutPrefix(role, "limiter "); ok {
		return limiterChild(url)
	}
	if url, ok := strings.CutPrefix(role, turnsRole); ok {
		return turnsChild(url)
	}
	if addr, ok := strings.CutPrefix(role, handOverRole); ok {
		return handOverChild(addr)
	}
	if strings.HasPrefix(role, semaphoreRole) {
		return semaphoreChild(role)
	}
	return stopChild(role)
}

// stopChild holds a lock, and reports the state of its context at the first check after it was stopped.
func stopChild(url string) int {
	c, err := holdfast.Open(url, holdfast.WithLease(300*time.Millisecond))
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer func() { _ = c.Close() }() // the process ends anyway
	h, err := c.Lock(os.Args[len(os.Args)-1]).Lock(context.Background())
	if err != nil {
		fmt.Println(err)
		return 1
	}
	ctx := h.Context()
	// Spin, so that the stop can hit anywhere. The first check after it is the one that sees the clock jump.
	last := time.Now() // before printing, because the stop may follow immediately
	fmt.Println("held")
	for {
		now := time.Now()
		err := ctx.Err() // after reading the clock, so that a stop in between can't make it stale
		if now.Sub(last) > 500*time.Millisecond {
			fmt.Println("first look:", err != nil)
			return 0
		}
		last = now
	}
}

// Bar: a process is stopped for longer than its lease, 30 times. Each time, the first call of Err after it
// continues is not nil.
func BenchmarkStopped30(b *testing.B) {
	const trials = 30
	for b.Loop() {
		blind := 0
		for i := range trials {
			cmd := exec.Command(os.Args[0], fmt.Sprint("stopped-", i))
			cmd.Env = append(os.Environ(), childRole+"="+server.URL())
			out, err := cmd.StdoutPipe()
			require.NoError(b, err)
			require.NoError(b, cmd.Start())
			in := bufio.NewReader(out)
			line, err := in.ReadString('\n')
			require.NoError(b, err)
			require.Equal(b, "held\n", line)
			require.NoError(b, cmd.Process.Signal(syscall.SIGSTOP))
			look := server.Client(b)
			eventually(b, "the lease ran out", func() bool {
				n, err := look.Exists(context.Background(), fmt.Sprint("stopped-", i)).Result()
				return err == nil && n == 0
			})
			<-time.After(600 * time.Millisecond) // longer than the jump that the child treats as a stop
			require.NoError(b, cmd.Process.Signal(syscall.SIGCONT))
			rest, err := io.ReadAll(in)
			require.NoError(b, err)
			require.NoError(b, cmd.Wait())
			if string(rest) != "first look: true\n" {
				blind++
			}
		}
		b.ReportMetric(float64(blind), "blind_first_looks")
		b.ReportMetric(trials, "trials")
	}
	b.ReportMetric(0, "ns/op")
}
