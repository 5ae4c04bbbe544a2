//go:build unix

package bench

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// clientTime is the processor time that this process has used.
func clientTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// cpuOf returns the processor time that this process uses during f.
func cpuOf(b *testing.B, f func()) time.Duration {
	runtime.GC() // so that earlier garbage doesn't count
	before := clientTime(b)
	f()
	return clientTime(b) - before
}

// reportScaling reports the median cost at each size, and the ratio of the last to the first. The sizes alternate.
func reportScaling(b *testing.B, sizes []int, cost func(n int) time.Duration) {
	const rounds = 3
	cost(sizes[0]) // connects and loads the scripts
	for b.Loop() {
		ms := make([][]float64, len(sizes))
		for range rounds {
			for i, n := range sizes {
				ms[i] = append(ms[i], cost(n).Seconds()*1000)
			}
		}
		for i, n := range sizes {
			b.ReportMetric(median(ms[i]), fmt.Sprintf("cpu-ms/%d", n))
		}
		b.ReportMetric(median(ms[len(ms)-1])/median(ms[0]), "largest/smallest")
	}
	b.ReportMetric(0, "ns/op")
}

// readTogether starts n readers, and calls whileStarting. They unlock when all of them hold the lock.
func readTogether(b *testing.B, l holdfast.Locker, n int, whileStarting func(started *atomic.Int64)) {
	var started, inside atomic.Int64
	allInside := make(chan struct{})
	readers, ctx := errgroup.WithContext(b.Context())
	for range n {
		readers.Go(func() error {
			started.Add(1)
			return l.Do(ctx, func(ctx context.Context) error {
				if inside.Add(1) == int64(n) {
					close(allInside)
				}
				select {
				case <-allInside:
					return nil
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			})
		})
	}
	whileStarting(&started)
	require.NoError(b, readers.Wait())
}

// Bar: ten times the readers take at most 15 times the client's CPU, whether they arrive at a free lock or wait for
// a writer of another client.
func BenchmarkScalingReaders(b *testing.B) {
	sizes := []int{2_000, 20_000}
	b.Run("at_once", func(b *testing.B) {
		l := newClient(b, server).RWLock("scaling-readers").Read()
		reportScaling(b, sizes, func(n int) time.Duration {
			return cpuOf(b, func() { readTogether(b, l, n, func(*atomic.Int64) {}) })
		})
	})
	b.Run("after_writer", func(b *testing.B) {
		const name = "scaling-blocked-readers"
		l, writer := newClient(b, server).RWLock(name).Read(), newClient(b, server)
		reportScaling(b, sizes, func(n int) time.Duration {
			h, err := writer.RWLock(name).Write().Lock(b.Context())
			require.NoError(b, err)
			return cpuOf(b, func() {
				readTogether(b, l, n, func(started *atomic.Int64) {
					eventually(b, "the readers wait", func() bool {
						if started.Load() < int64(n) {
							return false
						}
						info, err := writer.Inspect(b.Context(), name)
						require.NoError(b, err)
						return info.Listeners > 0
					})
					require.NoError(b, h.Unlock(b.Context()))
				})
			})
		})
	})
}

// Bar: a multi lock of ten times the members takes at most 15 times the client's CPU.
func BenchmarkScalingMembers(b *testing.B) {
	s := newClient(b, server)
	reportScaling(b, []int{1_000, 10_000}, func(n int) time.Duration {
		members := make([]rlock.Locker, n)
		for i := range members {
			members[i] = s.Lock(fmt.Sprint("scaling-member-", i))
		}
		return cpuOf(b, func() {
			l := s.MultiLock(members...)
			h, err := l.Lock(b.Context())
			require.NoError(b, err)
			pair(h.Context(), b, l) // a re-entry
			require.NoError(b, l.Unlock(h.Context()))
		})
	})
}

// Bar: ten times the depth of re-entry takes at most 15 times the client's CPU.
func BenchmarkScalingDepth(b *testing.B) {
	s := newClient(b, server)
	for _, l := range []holdfast.Locker{s.Lock("plain"), s.RWLock("read").Read()} {
		b.Run(l.Name(), func(b *testing.B) {
			reportScaling(b, []int{1_000, 10_000}, func(n int) time.Duration {
				return cpuOf(b, func() {
					ctx, holds := b.Context(), make([]*holdfast.Hold, n)
					for i := range holds {
						h, err := l.Lock(ctx)
						require.NoError(b, err)
						ctx, holds[i] = h.Context(), h
					}
					for _, h := range slices.Backward(holds) {
						require.NoError(b, h.Unlock(b.Context()))
					}
				})
			})
		})
	}
}

// Bar: the client's CPU for a multi lock of quorums is linear in their number: 16 take about 8 times as much as 2.
func BenchmarkScalingQuorums(b *testing.B) {
	var clients []*holdfast.Client
	for range 3 {
		clients = append(clients, newClient(b, redistest.Start(b)))
	}
	reportScaling(b, []int{2, 4, 16}, func(n int) time.Duration {
		quorums := make([]rlock.Locker, n)
		for i := range quorums {
			name := fmt.Sprint("scaling-quorum-", i)
			quorums[i] = rlock.Quorum(clients[0].Lock(name), clients[1].Lock(name), clients[2].Lock(name))
		}
		multi := clients[0].MultiLock(quorums...)
		const pairs = 10 // one is too short to measure
		return cpuOf(b, func() {
			for range pairs {
				pair(b.Context(), b, multi)
			}
		}) / pairs
	})
}
