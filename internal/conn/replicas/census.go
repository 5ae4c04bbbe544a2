package replicas

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Census compares a new client's count with the live replicas of a sentinel or the slot map, before the first grant. A primary that
// has been replaced or cut off no longer lists its replicas, so the client would otherwise wait for none.
type Census struct{ rule *Rule }

// End records how many replicas are live, or 0 if that is refused. Those that the primary doesn't list in any state are a
// shortfall. It returns the inquiry that the caller must then run, or nil.
func (census *Census) End(now time.Time, live int) *Inquiry {
	r := census.rule
	r.mu.Lock()
	defer r.unlock()
	c := &r.count
	if missing := live - c.Listed; r.awaitsCensus && missing > 0 && c.IsPrimary && r.state != Off {
		r.need = max(r.need, len(c.Online)+missing)
		r.onShortfallLocked(shortfall{acks: c.within(hungLag - 1), began: c.AskedAt, ended: c.RepliedAt})
	}
	r.awaitsCensus = false
	return r.startInquiryLocked(now)
}

// recentlyHeard is for how long a sentinel without a majority vouches for a replica that it can't reach. Sentinels remember old
// pods forever, so counting all would stop every new client.
const recentlyHeard = time.Minute

// pingInterval is the longest time between two pings of a sentinel to one instance: a second, and up to two ticks of its timer.
const pingInterval = 1200 * time.Millisecond

// LiveReplicas returns that number from the replies to SENTINEL REPLICAS and SENTINEL SENTINELS. The flag "disconnected" says
// nothing, because a sentinel reconnects to every server in a failover.
//
// A sentinel can know one replica under two addresses, such as a host name and an IP address, so each run ID counts once. A replica
// whose run ID the sentinel hasn't learned yet always counts.
func LiveReplicas(replicas, peers []map[string]string) (live int) {
	isDown := func(fields map[string]string) bool {
		return slices.Contains(strings.Split(fields["flags"], ","), "s_down")
	}
	others := slices.DeleteFunc(slices.Clone(peers), func(peer map[string]string) bool { return peer["port"] == "0" }) // see ParseView
	// A sentinel that is cut off finds its peers down up to a ping later than a replica. So only a peer that has outlasted the replica counts.
	hasMajority := func(replicaAgo int64) bool {
		reached := 0
		for _, peer := range others {
			ago, _ := strconv.ParseInt(peer["last-ok-ping-reply"], 10, 64) // without the field, the flag decides
			if !isDown(peer) && ago+pingInterval.Milliseconds() < replicaAgo {
				reached++
			}
		}
		return 2*(1+reached) > 1+len(others)
	}
	counted := make(map[string]bool)
	for _, replica := range replicas {
		ago, err := strconv.ParseInt(replica["last-ok-ping-reply"], 10, 64)
		isVouchedFor := err == nil && ago < recentlyHeard.Milliseconds() && !hasMajority(ago)
		isLive := !isDown(replica) || isVouchedFor
		if runID := replica["runid"]; isLive && !counted[runID] {
			counted[runID] = runID != ""
			live++
		}
	}
	return live
}
