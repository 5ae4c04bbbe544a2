package faultproxy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestHundredConnectionsGetTheirOwnReplies(t *testing.T) {
	redistest.Long(t)
	const conns, rounds = 100, 50
	p, _, direct, ctx := setup(t)
	via := viaProxy(t, p, func(o *redis.Options) {
		o.PoolSize = conns
		o.PoolTimeout = redistest.Hang
		// In its automatic mode go-redis 9.23 has a data race between the first
		// uses of two redis.Conn, on servers that don't know the command.
		o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	})
	big := strings.Repeat("x", 100_000)
	gate := make(chan struct{})
	errs := make(chan error, conns)
	var wg sync.WaitGroup
	for i := range conns {
		wg.Go(func() {
			conn := via.Conn()
			defer conn.Close()
			errs <- conn.Ping(ctx).Err()
			<-gate // all are connected
			for j := range rounds {
				want := fmt.Sprintf("%d-%d", i, j)
				if j == 0 {
					want += big
				}
				cmds, err := conn.Pipelined(ctx, func(pipe redis.Pipeliner) error {
					pipe.Echo(ctx, want)
					pipe.Incr(ctx, "n")
					pipe.Echo(ctx, want)
					return nil
				})
				if err != nil {
					t.Errorf("connection %d: %v", i, err)
					return
				}
				if cmds[0].(*redis.StringCmd).Val() != want || cmds[2].(*redis.StringCmd).Val() != want {
					t.Errorf("connection %d got another one's reply", i)
				}
			}
		})
	}
	for range conns {
		require.NoError(t, <-errs)
	}
	require.Equal(t, conns, p.Conns())
	close(gate)
	wg.Wait()
	require.Equal(t, fmt.Sprint(conns*rounds), direct.Get(ctx, "n").Val())
}

// Under random faults a client sees errors but never a wrong reply. The counters agree: every command with a reply
// ran, and none ran that wasn't forwarded.
func TestRandomFaultsNeverGiveAWrongReply(t *testing.T) {
	const workers, rounds = 16, 60
	p, _, direct, ctx := setup(t)
	p.SetLatency(0, time.Millisecond)
	let := make(chan struct{})
	work := Cmd("incr")
	faults := map[string]*Fault{}
	for name, do := range map[string]Action{
		"drop reply": DropReply, "drop request": DropRequest, "delay": Delay(5 * time.Millisecond),
		"close after": CloseAfterForward, "close before": CloseBeforeForward, "hold": HoldRequest(let),
	} {
		faults[name] = p.Add(Rule{Match: All(work, Prob(0.02, uint64(len(name)))), Do: do})
	}
	pass := p.Add(Rule{Match: work})

	via := viaProxy(t, p, func(o *redis.Options) { o.PoolSize = workers })
	allHit := func() bool {
		return !slices.ContainsFunc(slices.Collect(maps.Values(faults)), func(f *Fault) bool { return f.Hits() == 0 })
	}
	var sent, answered atomic.Int64
	stop := make(chan struct{})
	var cuts, wg sync.WaitGroup
	cuts.Go(func() { // frees the workers whose connections have gone silent
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for freed := 0; ; {
			select {
			case <-tick.C:
				if silent := faults["drop reply"].Hits() + faults["drop request"].Hits() + faults["hold"].Hits(); silent > freed {
					freed = silent
					p.Cut()
				}
				p.Conns()
			case <-stop:
				return
			}
		}
	})
	for i := range workers {
		wg.Go(func() {
			// A cut may end a round before it meets a fault.
			for j := 0; ctx.Err() == nil && (j < rounds || answered.Load() == 0 || !allHit()); j++ {
				sent.Add(1)
				want := fmt.Sprintf("%d-%d", i, j)
				pipe := via.Pipeline()
				first := pipe.Echo(ctx, want)
				incr := pipe.Incr(ctx, "n")
				last := pipe.Echo(ctx, want)
				if _, err := pipe.Exec(ctx); err != nil {
					continue
				}
				answered.Add(1)
				if first.Val() != want || last.Val() != want || incr.Val() < 1 {
					t.Errorf("wrong reply to %s: %v %v %v", want, first, incr, last)
				}
			}
		})
	}
	wg.Wait()
	close(stop)
	cuts.Wait()
	close(let)
	p.Close()

	n, err := direct.Get(ctx, "n").Int64()
	require.NoError(t, err)
	require.GreaterOrEqual(t, n, answered.Load())
	require.LessOrEqual(t, n, sent.Load()-int64(faults["drop request"].Hits()+faults["close before"].Hits()))
	t.Logf("%d of %d answered, %d carried out, %d untouched", answered.Load(), sent.Load(), n, pass.Hits())
	for name, f := range faults {
		require.NotZero(t, f.Hits(), name)
	}
}

func BenchmarkRoundTrip(b *testing.B) {
	p := New(b, srv.Addr())
	for name, addr := range map[string]string{"direct": srv.Addr(), "proxy": p.Addr()} {
		b.Run(name, func(b *testing.B) {
			rdb := srv.Client(b, func(o *redis.Options) { o.Addr = addr })
			b.ReportAllocs()
			b.SetParallelism(10) // goroutines per CPU
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if err := rdb.Incr(b.Context(), "n").Err(); err != nil {
						b.Error(err)
						return
					}
				}
			})
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commands/s")
		})
	}
}

func BenchmarkPipelined(b *testing.B) {
	p := New(b, srv.Addr())
	const size = 50
	for name, addr := range map[string]string{"direct": srv.Addr(), "proxy": p.Addr()} {
		b.Run(name, func(b *testing.B) {
			rdb := srv.Client(b, func(o *redis.Options) { o.Addr = addr })
			b.SetParallelism(10)
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					_, err := rdb.Pipelined(b.Context(), func(pipe redis.Pipeliner) error {
						for range size {
							pipe.Incr(b.Context(), "n")
						}
						return nil
					})
					if err != nil {
						b.Error(err)
						return
					}
				}
			})
			b.ReportMetric(float64(b.N*size)/b.Elapsed().Seconds(), "commands/s")
		})
	}
}
