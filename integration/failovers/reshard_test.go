package failovers

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/scenario"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// reshardLease is short, so that several renewals fall into the move.
const reshardLease = 3 * time.Second

// namesIn returns a number of names for each of the first slots.
func namesIn(slots, each int) (names []string) {
	found := make([]int, slots)
	for i := 0; len(names) < slots*each; i++ {
		name := fmt.Sprint("moved-", i)
		if s := keys.Slot(name); s < slots && found[s] < each {
			found[s]++
			names = append(names, name)
		}
	}
	return names
}

// resharded is the result of a migration.
type resharded struct {
	moving  time.Duration
	renewed int    // holds that were renewed after the move
	lost    int    // holds
	took    spread // from each unlock to the waiter's grant
}

// reshard migrates slots whose names one client holds and another waits for, and calls whileMigrating in the middle
// of each slot's migration. It then releases all names and waits for the waiters.
func reshard(tb testing.TB, slots, each int, whileMigrating func(*party, []string), lease time.Duration, opts ...holdfast.Option) (r resharded) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*redistest.Hang)
	defer cancel()
	top := topology.Run(tb, topology.Cluster, quiet)
	holder := newParty(tb, connect(top), append(opts, holdfast.WithLease(lease))...)
	waiter := newParty(tb, connect(top), opts...)
	defer closeAll(holder, waiter)
	masters, err := top.Masters(ctx)
	require.NoError(tb, err)
	from, err := top.OwnerOf(ctx, 0)
	require.NoError(tb, err)
	to := masters[0]
	if to == from {
		to = masters[1]
	}

	names := namesIn(slots, each)
	holds := make([]*holdfast.Hold, len(names))
	given := make([]time.Time, len(names))
	took := make(spread, len(names))
	var waiters sync.WaitGroup
	for i, name := range names {
		holds[i], err = holder.Lock(name).Lock(ctx)
		require.NoError(tb, err)
		waiters.Go(func() {
			h, err := waiter.Lock(name).Lock(ctx)
			if err != nil {
				tb.Errorf("a waiter failed: %v", err)
				return
			}
			took[i] = time.Since(given[i]) // real time: for the benchmark
			if err := h.Unlock(ctx); err != nil {
				tb.Errorf("a new hold was lost: %v", err)
			}
		})
	}
	redistest.Eventually(tb, func() bool {
		shards, err := from.Admin().PubSubShardChannels(ctx, "*moved-*").Result()
		return err == nil && len(shards) == len(names)
	}, "all wait")
	begin := time.Now()
	require.NoError(tb, top.MoveSlots(ctx, 0, slots-1, to, func() { whileMigrating(waiter, names) }))
	r.moving = time.Since(begin) // real time: for the benchmark

	// Renewals from now on go to the new node.
	awaitRenewals(tb, holds, time.Now().Add(lease))
	for _, h := range holds {
		if h.Context().Err() == nil {
			r.renewed++
		}
	}
	for i, h := range holds {
		given[i] = time.Now()
		if err := h.Unlock(ctx); err != nil {
			r.lost++
			tb.Errorf("an unlock after the move: %v", err)
		}
	}
	waiters.Wait()
	r.took = took
	return r
}

// Locks, waiters and renewals follow a migrating slot.
func TestReshardWhileWaiting(t *testing.T) {
	t.Parallel()
	r := reshard(t, 10, 5, func(other *party, names []string) {
		for _, name := range names {
			isLocked, err := other.Lock(name).IsLocked(t.Context())
			require.NoError(t, err)
			require.True(t, isLocked, name)
		}
	}, scenario.RenewedLease, noTimeout)
	t.Logf("moved in %v; hand-offs: median %v, longest %v", r.moving, r.took.median(), r.took.max())
	require.Equal(t, 50, r.renewed)
}

// Target: 100 slots migrate with 500 holds and 500 waiters. No call hangs or fails, and all holds are renewed. A
// waiter whose subscription was being moved may wait for the fallback poll, but no longer.
func BenchmarkReshard100(b *testing.B) {
	const slots, each = 100, 5
	for b.Loop() {
		r := reshard(b, slots, each, func(*party, []string) {
			time.Sleep(100 * time.Millisecond) // real time: renewals fall into the migration
		}, reshardLease)
		b.ReportMetric(ms(r.moving), "ms_moving")
		b.ReportMetric(float64(r.renewed), "holds_renewed")
		b.ReportMetric(float64(r.lost), "lost")
		r.took.report(b, "hand-off")
		if r.renewed != slots*each || r.took.max() > fallback {
			b.Errorf("%d holds of %d were renewed; the longest hand-off took %v", r.renewed, slots*each, r.took.max())
		}
	}
	b.ReportMetric(0, "ns/op")
}

// awaitRenewals waits until each hold is lost or lasts beyond end.
func awaitRenewals(tb testing.TB, holds []*holdfast.Hold, end time.Time) {
	for _, h := range holds {
		redistest.Eventually(tb, func() bool { return h.Context().Err() != nil || h.ExpiresAt().After(end) }, "the hold is renewed or lost")
	}
}
