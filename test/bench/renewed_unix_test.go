//go:build unix

package bench

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Bar: the CPU time per renewal is the same with 1,000 and with 200,000 holds of one client at the default lease,
// and no hold is lost.
func BenchmarkHoldsRenewed(b *testing.B) {
	for _, holds := range []int{1_000, 10_000, 100_000, 200_000} {
		b.Run(fmt.Sprint(holds), func(b *testing.B) {
			for b.Loop() {
				keepHolds(b, holds)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

func keepHolds(b *testing.B, holds int) {
	const rounds, period = 3, 10 * time.Second
	ctx := context.Background()
	srv := redistest.Start(b)
	rdb := srv.Client(b)
	c, err := holdfast.Open(srv.URL())
	require.NoError(b, err)
	used := func() (client, server time.Duration) { // within a period
		client, server = clientTime(b), scriptTime(b, rdb)
		<-time.After(period)
		return clientTime(b) - client, scriptTime(b, rdb) - server
	}
	idle, _ := used()

	hs := make([]*holdfast.Hold, holds)
	var g errgroup.Group
	g.SetLimit(64)
	for i := range hs {
		g.Go(func() (err error) {
			hs[i], err = c.Lock(fmt.Sprint("holds-", i)).Lock(ctx)
			return err
		})
	}
	require.NoError(b, g.Wait())
	liveHeap() // collect the setup's garbage before measuring
	var client, server time.Duration
	for range rounds {
		own, scripts := used()
		client, server = client+own-idle, server+scripts
	}
	lost := 0
	for _, h := range hs {
		if h.Context().Err() != nil {
			lost++
		}
	}
	b.ReportMetric(float64(client.Nanoseconds())/1e3/float64(rounds*holds), "client-µs/renewal")
	b.ReportMetric(float64(server.Nanoseconds())/1e3/float64(rounds*holds), "server-µs/renewal")
	b.ReportMetric(float64(lost), "lost")
	require.NoError(b, rdb.FlushAll(ctx).Err()) // faster than releasing them
	require.NoError(b, c.Close())
}

// clientTime is the processor time that this process has used.
func clientTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// scriptTime is the time that the server has spent in scripts.
func scriptTime(b *testing.B, rdb *redis.Client) time.Duration {
	info, err := rdb.Info(context.Background(), "commandstats").Result()
	require.NoError(b, err)
	_, line, _ := strings.Cut(info, "cmdstat_evalsha:")
	var calls, µs int64
	if line != "" {
		_, err = fmt.Sscanf(line, "calls=%d,usec=%d", &calls, &µs)
		require.NoError(b, err)
	}
	return time.Duration(µs) * time.Microsecond
}
