package topologies

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/scenario"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// movedSlots is how many of the first master's slots migrate at once. It keeps some, and so stays a master.
	movedSlots = 2000
	// migrations is how often they migrate: there and back.
	migrations = 2
)

// valkey9 returns a server that has CLUSTER MIGRATESLOTS.
func valkey9(t *testing.T) string {
	t.Helper()
	for _, binary := range servers(t) {
		out, err := exec.Command(binary, "--version").Output()
		require.NoError(t, err)
		var major int
		if _, err := fmt.Sscanf(string(out), "Valkey server v=%d", &major); err == nil && major >= 9 {
			return binary
		}
	}
	t.Fatal("atomic slot migration needs Valkey 9: run scripts/programs.sh servers, or set " + serversEnv)
	return ""
}

// In an atomic migration the old node serves a slot until the new one has caught up, pauses writes, and then redirects
// all commands at once. There is no ASK and no TRYAGAIN.
func TestAtomicSlotMigration(t *testing.T) {
	t.Parallel()
	binary := valkey9(t)
	for name, test := range map[string]func(*testing.T, *topology.Topology){
		"WaiterFollows": func(t *testing.T, top *topology.Topology) {
			t.Run("plain", func(t *testing.T) { scenario.SlotMovesWhileSomeoneWaits(t, top, holdfast.Off) })
			t.Run("sharded", func(t *testing.T) { scenario.SlotMovesWhileSomeoneWaits(t, top, holdfast.On) })
			t.Run("crowd", func(t *testing.T) { scenario.SlotMovesUnderACrowd(t, top) })
		},
		"HoldsAreRenewed": holdsAreRenewed,
		"NoCallFails": func(t *testing.T, top *topology.Topology) {
			t.Run("default", func(t *testing.T) { noCallFails(t, top) })
			t.Run("WithReplicas", func(t *testing.T) { noCallFails(t, top, holdfast.WithReplicas(1, redistest.Hang/3)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, topology.Run(t, topology.Cluster, topology.Options{Binary: binary, DownAfter: quiet, AtomicMigration: true}))
		})
	}
}

// movedName returns a name that starts with prefix and lies in the slots that migrate.
func movedName(prefix string) string {
	for i := 0; ; i++ {
		if name := prefix + strconv.Itoa(i); keys.Slot(name) < movedSlots {
			return name
		}
	}
}

// migrate moves the slots from one of the first two masters to the other.
func migrate(ctx context.Context, top *topology.Topology) error {
	from, err := top.OwnerOf(ctx, 0)
	if err != nil {
		return err
	}
	to := top.Nodes()[0]
	if to == from {
		to = top.Nodes()[1]
	}
	return top.MoveSlots(ctx, 0, movedSlots-1, to, nil)
}

// holdsAreRenewed checks that holds of every kind are renewed after a migration, and still exclude others.
func holdsAreRenewed(t *testing.T, top *topology.Topology) {
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	p := scenario.On(top)
	holder := p.With(t, locktest.Link{Lease: scenario.RenewedLease})
	other := p.Connect(t)
	holds := map[*holdfast.Hold]holdfast.Locker{} // and the lock that each blocks
	for _, l := range scenario.Locks() {
		name := "{" + movedName(l.Name) + "}"
		h, err := l.Make(holder, name).Lock(ctx)
		require.NoError(t, err)
		holds[h] = l.Make(other, name)
		if l.Shared {
			holds[h] = other.RWLock(name).Write()
		}
	}
	require.NoError(t, migrate(ctx, top))
	scenario.AwaitRenewal(t, slices.Collect(maps.Keys(holds))...)
	for h, rival := range holds {
		_, err := rival.TryLock(ctx)
		require.ErrorIs(t, err, holdfast.ErrNotAcquired, h.Name())
		require.NoError(t, h.Unlock(ctx), h.Name())
	}
}

// noCallFails migrates the slots repeatedly while two clients use every primitive in them. A fenced lock must have one
// holder at a time and growing tokens, and each release of a permit must count once.
func noCallFails(t *testing.T, top *topology.Topology, opts ...holdfast.Option) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*redistest.Hang)
	defer cancel()
	p := scenario.On(top)
	a, b := p.Connect(t, opts...), p.Connect(t, opts...)

	var steps []func() error
	for kind, try := range scenario.Trials() {
		name := movedName(t.Name() + kind)
		steps = append(steps, func() error { return try(ctx, a, b, name) })
	}
	fenced, counted := movedName(t.Name()+"tokens"), movedName(t.Name()+"permits")
	var inside, token, released atomic.Int64
	for _, c := range []*holdfast.Client{a, b} {
		steps = append(steps, func() error {
			h, err := c.FencedLock(fenced).Lock(ctx)
			if err != nil {
				return err
			}
			if holders, last := inside.Add(1), token.Swap(h.Token()); holders != 1 || last >= h.Token() {
				return fmt.Errorf("%d holders; token %d after %d", holders, h.Token(), last)
			}
			err = c.Semaphore(counted).Release(ctx, 1)
			released.Add(1)
			inside.Add(-1)
			return errors.Join(err, h.Unlock(ctx))
		})
	}

	var done atomic.Bool
	defer done.Store(true)
	rounds := make([]atomic.Int64, len(steps))
	workers, working := errgroup.WithContext(ctx)
	for i, step := range steps {
		workers.Go(func() error {
			for tick := time.Tick(50 * time.Millisecond); !done.Load(); <-tick {
				if err := step(); err != nil {
					return err
				}
				rounds[i].Add(1)
			}
			return nil
		})
	}
	var err error
	for n := 0; n < migrations && err == nil; n++ {
		err = migrate(working, top)
		for i := range rounds { // every worker completes a round on the new node
			target := rounds[i].Load() + 2
			redistest.Eventually(t, func() bool { return rounds[i].Load() >= target || working.Err() != nil }, "worker %d hangs", i)
		}
	}
	done.Store(true)
	require.NoError(t, errors.Join(workers.Wait(), err))
	permits, err := a.Semaphore(counted).Available(ctx)
	require.NoError(t, err)
	require.Equal(t, released.Load(), permits)
}
