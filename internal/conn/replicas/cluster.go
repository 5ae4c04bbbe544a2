package replicas

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// Nodes is what a primary has said in CLUSTER NODES.
type Nodes struct {
	// Size is the number of nodes, with replicas.
	Size int
	// ownsSlots is false if the node has been replaced.
	ownsSlots bool
	// pongs has, for each other primary with slots, a time at or after which it last answered.
	pongs []time.Time
	// hasGossip is false if no primary has a ping, a pong or an epoch, as on Dragonfly, whose nodes don't talk to each other. A node of
	// Redis that has just started may have no pongs either, but its primaries have different epochs.
	hasGossip bool
}

// ParseNodes parses a reply to CLUSTER NODES that was asked for at askedAt. serverTime is the node's clock after that reply.
func ParseNodes(reply string, askedAt, serverTime time.Time) (n Nodes) {
	const flagsField, pingField, pongField, epochField, firstSlotField = 2, 4, 5, 6, 8
	for line := range strings.Lines(reply) {
		n.Size++
		fields := strings.Fields(line)
		if len(fields) <= firstSlotField || strings.HasPrefix(fields[firstSlotField], "[") { // it has no slot, and so no vote
			continue
		}
		n.hasGossip = n.hasGossip || !slices.Equal(fields[pingField:epochField+1], []string{"0", "0", "0"})
		switch flags := strings.Split(fields[flagsField], ","); {
		case !slices.Contains(flags, "master"):
		case slices.Contains(flags, "myself"):
			n.ownsSlots = true
		default:
			pong, _ := strconv.ParseInt(fields[pongField], 10, 64) // 0 is long ago
			n.pongs = append(n.pongs, askedAt.Add(time.UnixMilli(pong).Sub(serverTime)))
		}
	}
	return n
}

// Judge returns the verdict of the cluster's primaries, a majority of which must vote for a failover. A primary that answers
// the node also tells it if another node has taken its slots.
func (n Nodes) Judge(since time.Time) Verdict {
	witnesses := 1
	for _, pong := range n.pongs {
		if pong.After(since) {
			witnesses++
		}
	}
	switch {
	case n.Size > 0 && !n.ownsSlots:
		return Replaced
	case n.Size > 0 && !n.hasGossip:
		return Probable
	case n.Size == 0, 2*witnesses <= 1+len(n.pongs):
		return Unconfirmed
	case len(n.pongs) == 0:
		return Probable
	}
	return Confirmed
}
