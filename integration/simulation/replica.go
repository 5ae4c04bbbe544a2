package simulation

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
)

const (
	// replicaLag is that of a healthy replica.
	replicaLag = 300 * time.Microsecond
	// replicaTimeout is that of WithReplicas. It suits the shortest lease and command timeout of a plan.
	replicaTimeout = 100 * time.Millisecond
	// briefFault is the longest fault of a replica that may be promoted. Two of them end before a client with the default
	// gives the replica up.
	briefFault = 900 * time.Millisecond
)

// replication is what happens to the replica of a kind, and how the clients wait for it.
type replication uint8

const (
	unreplicated replication = iota
	strict                   // WithReplicas; the replica fails for long, and is promoted
	promoted                 // the default; the replica fails briefly, and is promoted
	degraded                 // the default; the replica fails for long, and is never promoted
)

// replicatedPlan draws a plan whose clients wait for the only replica. A promotion excuses no second holder.
func replicatedPlan(seed uint64, k kind) plan {
	p := planOf(seed, k, []action{lateCommand, lateAnswer, lostCommand, lostAnswer, silence, cutAll, still, flushed})
	r := rand.New(rand.NewPCG(seed, math.MaxUint64)) // a stream that no client or actor uses
	switch k.replication {
	case promoted:
		for range 1 + r.IntN(2) {
			p.addFault(r, pick(r, replicaLags, replicaCutOff, failover, failover), time.Millisecond, briefFault)
		}
	case degraded:
		for range 1 + r.IntN(3) {
			p.addFault(r, pick(r, replicaLags, replicaCutOff), briefFault, 2*p.lease)
		}
	default:
		for range 1 + r.IntN(3) {
			p.addFault(r, pick(r, replicaLags, replicaCutOff, failover, failover), pick(r, time.Millisecond, p.lease/3), 2*p.lease)
		}
	}
	return p
}

var (
	replicaLags = action{what: "the replica lags", do: func(w *world, _ *client, _ []byte, f fault) link.Fate {
		w.replica.SetLag(f.lasts / 2)
		w.later(f.lasts/2, func() { w.replica.SetLag(replicaLag) })
		w.during(f.lasts, history.Event{What: "the replica lags"}, nil)
		return link.Fate{}
	}}

	replicaCutOff = action{what: "the replica is cut off", do: func(w *world, _ *client, _ []byte, f fault) link.Fate {
		w.replica.CutOff()
		w.during(f.lasts, history.Event{What: "the replica is cut off"}, w.replica.Reconnect)
		return link.Fate{}
	}}

	failover = action{what: "the replica is cut off, and then promoted", do: func(w *world, c *client, _ []byte, f fault) link.Fate {
		if w.kind.numbered && !w.replicaHas(w.name(0)) { // setting the number of permits waits for no replica
			c.postpone(f)
			return link.Fate{}
		}
		w.replica.CutOff()
		w.during(f.lasts, history.Event{What: "the replica is cut off, and then promoted"}, w.promote)
		return link.Fate{}
	}}
)

func (w *world) replicaHas(key string) (has bool) {
	w.server.Exclusively(func() { has = w.replica.DB().Exists(key) })
	return has
}

// promote moves all clients to the replica.
func (w *world) promote() {
	for _, c := range w.clients {
		c.link.Cut(false)
	}
	w.replica.Promote()
	w.record.ticketsLost()
	w.server.Run([]string{"SCRIPT", "FLUSH"})
	w.during(w.lease+10*w.pace, history.Event{What: "a lost release may block the name"}, nil)
}
