package suites

import (
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/scenario"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/rlock"
)

// quiet is a time to be taken for dead that is long enough for a busy machine, in
// tests where nothing dies.
const quiet = 5 * time.Second

func start(t *testing.T, kind topology.Kind) (*topology.Topology, scenario.Place) {
	t.Helper()
	top := topology.Run(t, kind, topology.Options{DownAfter: quiet})
	return top, scenario.On(top)
}

// everywhere plays the tests of every kind of lock on every topology: make topologies.
// The scripts are the same on all of them. What differs is how a key finds its server,
// and that differs between kinds on a cluster alone: so elsewhere the plain lock stands
// for all, and the kinds are tested on a single server by their packages and test/faults.
var everywhere = os.Getenv("HOLDFAST_EVERYWHERE") == "1"

func locksOn(kind topology.Kind) []scenario.Lock {
	if kind == topology.Cluster || everywhere {
		return scenario.Locks()
	}
	return scenario.Locks()[:1]
}

func TestTopologies(t *testing.T) {
	for _, kind := range topology.Kinds() {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			top, p := start(t, kind)
			t.Run("side by side", func(t *testing.T) {
				for _, l := range locksOn(kind) {
					t.Run("Contract"+l.Name, func(t *testing.T) { t.Parallel(); p.Contract(t, l) })
				}
				for _, l := range locksOn(kind) {
					switch l.Name {
					case "Lock", "FairLock", "FencedLock", "ReadLock", "WriteLock":
						t.Run("Faults"+l.Name, func(t *testing.T) { t.Parallel(); p.Faults(t, l) })
					}
				}
				t.Run("Smoke", func(t *testing.T) { t.Parallel(); p.Smoke(t) })
				t.Run("ProcessStopped", func(t *testing.T) { t.Parallel(); p.Stopped(t) })
				t.Run("PermitsCountOnce", func(t *testing.T) { t.Parallel(); p.PermitsCountOnce(t) })
				t.Run("CancelledAcquiresEatNoPermit", func(t *testing.T) { t.Parallel(); p.CancelledAcquiresEatNoPermit(t) })
				if kind == topology.Cluster {
					t.Run("SlotMovesPlain", func(t *testing.T) { t.Parallel(); scenario.SlotMovesWhileSomeoneWaits(t, top, holdfast.Off) })
					t.Run("SlotMovesSharded", func(t *testing.T) { t.Parallel(); scenario.SlotMovesWhileSomeoneWaits(t, top, holdfast.On) })
				}
			})
			// These are alone with the servers.
			if kind == topology.Cluster {
				t.Run("ThousandsOfHolds", func(t *testing.T) { p.ThousandsOfHolds(t, 2000) })
				t.Run("ScriptsAreFlushed", func(t *testing.T) { scenario.ScriptsAreFlushed(t, top) })
				t.Run("NamesOfAllKinds", func(t *testing.T) { p.NamesOfAllKinds(t) })
			}
			t.Run("Evicted", func(t *testing.T) { p.Evicted(t) })
		})
	}
}

// This scenario gives each answer 300 ms. Beside the contracts, which keep the processors busy, one can
// take longer than that.
func TestMultiInterruptedHalfWay(t *testing.T) {
	for _, kind := range topology.Kinds() {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			_, p := start(t, kind)
			p.MultiInterruptedHalfWay(t)
		})
	}
}

// A quorum of servers that are run in different ways. It gives each a part of the
// lease to answer, so nothing runs beside it.
func TestContractQuorum(t *testing.T) {
	var ps []scenario.Place
	var rdbs []redis.UniversalClient
	for _, kind := range []topology.Kind{topology.Single, topology.Sentinel, topology.Cluster} {
		_, p := start(t, kind)
		ps = append(ps, p)
		rdbs = append(rdbs, p.Redis(t))
	}
	locktest.Run(t, locktest.Kind{
		Redis: rdbs[0], More: rdbs[1:],
		Splits: true, NoHandOver: true,
		New: func(t *testing.T, lease time.Duration) func(string) rlock.Locker {
			var cs []*holdfast.Client
			for _, p := range ps {
				cs = append(cs, p.With(t, locktest.Link{Lease: lease}))
			}
			return func(name string) rlock.Locker {
				return rlock.Quorum(cs[0].Lock(name), cs[1].Lock(name), cs[2].Lock(name))
			}
		},
	})
}
