package scenario

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// logBuffer collects a client's log.
type logBuffer struct{ redistest.Diary }

func (d *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(d, nil)) }

// ThousandsOfHolds renews n holds in batches per node, over a link with 5 ms of delay. A hold that cannot be renewed
// does not affect the others.
func (p Place) ThousandsOfHolds(t *testing.T, n int) {
	rdb := p.Redis(t)
	c := p.Via(t, locktest.Link{Lease: RenewedLease})
	name := t.Name() + "-"
	hs := make([]*holdfast.Hold, n)
	var g errgroup.Group
	g.SetLimit(30)
	for i := range hs {
		g.Go(func() (err error) {
			hs[i], err = c.Lock(name + strconv.Itoa(i)).Lock(t.Context())
			return err
		})
	}
	require.NoError(t, g.Wait())
	for _, x := range c.All() {
		x.SetLatency(5*time.Millisecond, 5*time.Millisecond)
	}
	odd := hs[7]
	require.NoError(t, rdb.Del(t.Context(), odd.Name()).Err())
	require.NoError(t, rdb.LPush(t.Context(), odd.Name(), "somebody's list").Err())
	hs = slices.Delete(hs, 7, 8)
	AwaitRenewal(t, hs...)
	redistest.Receive(t, odd.Context().Done(), "the hold that can't be renewed ends")
	require.ErrorIs(t, context.Cause(odd.Context()), holdfast.ErrLost)
	left, err := redistest.Keys(t.Context(), rdb, name)
	require.NoError(t, err)
	require.Len(t, left, n)
	for _, h := range hs {
		g.Go(func() error { return h.Unlock(t.Context()) })
	}
	require.NoError(t, g.Wait())
	require.NoError(t, rdb.Del(t.Context(), odd.Name()).Err())
}

// ScriptsAreFlushed checks that no call fails while servers keep flushing their scripts and slots migrate.
func ScriptsAreFlushed(t *testing.T, top *topology.Topology) {
	const lease = RenewedLease
	p := On(top)
	rdb := p.Redis(t)
	log := &logBuffer{}
	a, b := p.With(t, locktest.Link{Lease: lease}, holdfast.WithLogger(log.logger())), p.With(t, locktest.Link{Lease: lease})
	flushing, stop := context.WithCancel(t.Context())
	var faults, wg sync.WaitGroup
	defer faults.Wait()
	defer wg.Wait()
	defer stop()
	faults.Go(func() {
		for tick := time.NewTicker(50 * time.Millisecond); flushing.Err() == nil; <-tick.C {
			err := redistest.EachMaster(t.Context(), rdb, func(ctx context.Context, m redis.UniversalClient) error { return m.ScriptFlush(ctx).Err() })
			if err != nil {
				t.Error(err)
			}
		}
	})
	const prefix = "flushed"
	var kept []*holdfast.Hold // renewed in pipelines meanwhile
	for i := range 30 {
		h, err := a.Lock(prefix + strconv.Itoa(i)).Lock(t.Context())
		require.NoError(t, err)
		kept = append(kept, h)
	}
	parked := make(chan error, 1)
	go func() {
		h, err := b.Lock(prefix + "0").Lock(t.Context())
		if err == nil {
			err = h.Unlock(t.Context())
		}
		parked <- err
	}()
	if top.Kind() == topology.Cluster {
		faults.Go(func() {
			for i := range 5 { // the slots of five of them keep migrating
				slot := keys.Slot(prefix + strconv.Itoa(i))
				for _, to := range top.Nodes()[:2] {
					if err := top.MoveSlots(t.Context(), slot, slot, to, nil); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	var pairs atomic.Int32
	for i := range 50 {
		c := a
		if i%2 == 1 {
			c = b
		}
		l := c.Lock("busy" + strconv.Itoa(i%20))
		wg.Go(func() {
			for flushing.Err() == nil {
				h, err := l.Lock(t.Context())
				if err == nil {
					_, err = l.HoldCount(h.Context())
				}
				if err == nil {
					err = errors.Join(h.Extend(t.Context(), 2*lease), h.Unlock(t.Context()))
				}
				if err != nil {
					t.Error(err)
					return
				}
				pairs.Add(1)
			}
		})
	}
	AwaitRenewal(t, kept...)
	redistest.Eventually(t, func() bool { return pairs.Load() >= 50 }, "the workers make progress")
	stop()
	wg.Wait()
	faults.Wait()
	for _, h := range kept {
		require.NoError(t, h.Context().Err())
		require.NoError(t, h.Unlock(t.Context()))
	}
	require.NoError(t, redistest.Receive(t, parked, "the parked waiter acquires"))
	require.NoError(t, a.Close()) // flushes the queued log records
	require.NotContains(t, log.String(), "NOSCRIPT", "a renewal logged it")
}

// NamesOfAllKinds checks that unusable names are rejected and all others work, on servers where a cross-slot script
// fails.
func (p Place) NamesOfAllKinds(t *testing.T) {
	a, b, rdb := p.Connect(t), p.Connect(t), p.Redis(t)
	before, err := redistest.Keys(t.Context(), rdb, "")
	require.NoError(t, err)
	for name, possible := range map[string]bool{
		"a": true, "{a}": true, "x{a}y": true, "{a}{b}": true, "a b\r\n": true, "\x00\xff": true, "ключ": true, strings.Repeat("x", 10<<10): true,
		"}{": false, "{}": false, "a{": false, "a}": false, "": false,
	} {
		for kind, try := range Trials() {
			err := try(t.Context(), a, b, name)
			if !possible || kind == "latch" && strings.Contains(name, "{") {
				require.ErrorIs(t, err, holdfast.ErrInvalid, "%s %.20q", kind, name)
			} else {
				require.NoError(t, err, "%s %.20q", kind, name)
			}
		}
	}
	left, err := redistest.Keys(t.Context(), rdb, "")
	require.NoError(t, err)
	for _, key := range left {
		outlives := strings.HasPrefix(key, "redisson_lock_token:") || strings.HasSuffix(key, ":opened")
		require.True(t, outlives || slices.Contains(before, key), "%.80q is left", key)
	}
}

// SlotMovesUnderACrowd checks that every waiting client is served after its slot has moved away, and after it has moved back.
func SlotMovesUnderACrowd(t *testing.T, top *topology.Topology) {
	slot := keys.Slot(t.Name())
	from, err := top.OwnerOf(t.Context(), slot)
	require.NoError(t, err)
	masters, err := top.Masters(t.Context())
	require.NoError(t, err)
	other := masters[(slices.Index(masters, from)+1)%len(masters)]
	crowd := On(top).Crowd(t, t.Name())
	for _, to := range []*topology.Node{other, from} {
		require.NoError(t, top.MoveSlots(t.Context(), slot, slot, to, nil))
		crowd.RequireServed(t)
	}
}

// SlotMovesWhileSomeoneWaits checks that a waiter follows a migrating slot and is woken by a release on the new node.
func SlotMovesWhileSomeoneWaits(t *testing.T, top *topology.Topology, mode holdfast.ShardedPubSub) {
	p := On(top)
	rdb := p.Redis(t)
	p1 := p.Connect(t, holdfast.WithShardedPubSub(mode))
	p2 := p.Via(t, locktest.Link{}, holdfast.WithShardedPubSub(mode))
	name := t.Name()
	slot := keys.Slot(name)
	for i := range 3 {
		a, err := p1.Lock(name).Lock(t.Context())
		require.NoError(t, err)
		p2.Sent.Reset()
		got := make(chan error, 1)
		go func() {
			h, err := p2.Lock(name).Lock(t.Context())
			if err == nil {
				err = h.Unlock(t.Context())
			}
			got <- err
		}()
		redistest.Eventually(t, func() bool {
			channels, err := redistest.Channels(t.Context(), rdb, name)
			return err == nil && len(channels) > 0 && p2.Sent.Count("evalsha", "eval") > 0
		}, "the waiter has tried and listens")
		from, err := top.OwnerOf(t.Context(), slot)
		require.NoError(t, err)
		masters, err := top.Masters(t.Context())
		require.NoError(t, err)
		to := masters[i%len(masters)]
		if to == from {
			to = masters[(i+1)%len(masters)]
		}
		require.NoError(t, top.MoveSlots(t.Context(), slot, slot, to, nil))
		select {
		case err := <-got:
			t.Fatal("it waits no longer: ", err)
		default:
		}
		if mode == holdfast.On { // the waiter follows the slot
			redistest.Eventually(t, func() bool {
				channels, err := to.Admin().PubSubShardChannels(t.Context(), "*").Result()
				return err == nil && strings.Contains(strings.Join(channels, " "), name)
			}, "the waiter doesn't listen at the new owner")
		}
		require.NoError(t, a.Context().Err(), "the hold was lost in the move")
		require.NoError(t, a.Unlock(t.Context()))
		require.NoError(t, redistest.Receive(t, got, "the release wakes the waiter"))
	}
	redistest.Eventually(t, func() bool {
		left, err := redistest.Channels(t.Context(), rdb, name)
		return err == nil && len(left) == 0
	}, "subscriptions are left")
}
