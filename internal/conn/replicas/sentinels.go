package replicas

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A View is what one sentinel has said.
type View struct {
	AskedAt time.Time
	// Primary is the reply to SENTINEL MASTER, and Epoch is its config-epoch. Each failover raises that.
	Primary Instance
	Epoch   int64
	// Replicas is how many replicas it knows of, whether or not they work.
	Replicas int
	// Peers is the reply to SENTINEL SENTINELS.
	Peers []Instance
}

// An Instance is a primary or a sentinel, as a sentinel sees it.
type Instance struct {
	Addr string
	// RunID identifies its process. It is empty for seconds after a failover.
	RunID string
	// HeardAt is a time at or after which it last answered a ping. It is zero while a ping awaits its answer, because a
	// sentinel reports its own start, or a failover, as the last answer of an instance that has never answered.
	HeardAt       time.Time
	IsDown        bool
	IsFailingOver bool
}

// ParseView parses the replies of a sentinel that was asked at the given time.
func ParseView(askedAt time.Time, primary map[string]string, peers []map[string]string) View {
	v := View{AskedAt: askedAt, Primary: parseInstance(askedAt, primary)}
	v.Epoch, _ = strconv.ParseInt(primary["config-epoch"], 10, 64) // 0 without the field, as before any failover
	v.Replicas, _ = strconv.Atoi(primary["num-slaves"])            // likewise
	for _, peer := range peers {
		if peer["port"] != "0" { // another sentinel has taken its address
			v.Peers = append(v.Peers, parseInstance(askedAt, peer))
		}
	}
	return v
}

func parseInstance(askedAt time.Time, fields map[string]string) Instance {
	flags := strings.Split(fields["flags"], ",")
	i := Instance{
		Addr:          net.JoinHostPort(fields["ip"], fields["port"]),
		RunID:         fields["runid"],
		IsDown:        slices.Contains(flags, "s_down"),
		IsFailingOver: slices.Contains(flags, "failover_in_progress"),
	}
	if ago, err := strconv.ParseInt(fields["last-ok-ping-reply"], 10, 64); err == nil && fields["last-ping-sent"] == "0" {
		i.HeardAt = askedAt.Add(-time.Duration(ago+1) * time.Millisecond) // it is rounded down
	}
	return i
}

// Views has the latest view of each sentinel that answers, by the address at which it was asked.
type Views map[string]View

// Respell gives addr to the primary of each view that names the same process by another address, such as its host name.
func (views Views) Respell(addr string) {
	runIDs := make(map[string]bool)
	for _, v := range views {
		if v.Primary.Addr == addr && v.Primary.RunID != "" {
			runIDs[v.Primary.RunID] = true
		}
	}
	for at, v := range views {
		if runIDs[v.Primary.RunID] {
			v.Primary.Addr = addr
			views[at] = v
		}
	}
}

// MuteStrangers empties the views of sentinels that belong to another deployment, which can reuse both the address of a former
// peer and the master's name. They then neither veto nor count as witnesses. A sentinel that names another primary than addr
// is a stranger, unless its address is configured, or it lists a sentinel that names addr.
func (views Views) MuteStrangers(addr string, configured []string) {
	own := make(map[string]bool)
	for at, v := range views {
		if v.Primary.Addr == addr {
			own[at] = true
		}
	}
	for at, v := range views {
		listsOwn := slices.ContainsFunc(v.Peers, func(peer Instance) bool { return own[peer.Addr] })
		if len(own) > 0 && !own[at] && !listsOwn && !slices.Contains(configured, at) {
			views[at] = View{AskedAt: v.AskedAt, Epoch: -1}
		}
	}
}

// Judge returns the verdict of the sentinels on the primary at addr.
//
// One sentinel speaks for all: it has heard from the primary, and so have enough of its peers that the rest are too few to
// elect a leader. Its own list of peers counts, because a URL may name only some. A peer that the client can't ask counts if the
// sentinel has heard from it, since it is then on the primary's side of any partition.
func (views Views) Judge(addr string, since time.Time) Verdict {
	ownEpoch, otherEpoch := int64(-1), int64(-1)
	for _, v := range views {
		switch isOwn := v.Primary.Addr == addr; {
		case isOwn && v.Primary.IsFailingOver:
			return Replaced
		case isOwn:
			ownEpoch = max(ownEpoch, v.Epoch)
		case !v.Primary.IsFailingOver: // the leader names the old primary until it has reconfigured all replicas
			otherEpoch = max(otherEpoch, v.Epoch)
		}
	}
	if otherEpoch >= 0 && otherEpoch >= ownEpoch {
		return Replaced
	}
	verdict := Unconfirmed
	for _, v := range views {
		if v.hasHeard(addr, since) {
			verdict = max(verdict, views.judgeBy(v, addr, since))
		}
	}
	return verdict
}

func (v *View) hasHeard(addr string, since time.Time) bool {
	return v.Primary.Addr == addr && v.Primary.HeardAt.After(since)
}

// judgeBy returns the verdict for which speaker speaks. Only the leader knows of a manual failover at first, so the verdict is
// Confirmed only if every peer that is up has answered.
func (views Views) judgeBy(speaker View, addr string, since time.Time) Verdict {
	witnesses, verdict := 1, Confirmed
	for _, peer := range speaker.Peers {
		own, hasAnswered := views[peer.Addr]
		if own.hasHeard(addr, since) || !hasAnswered && peer.HeardAt.After(since) {
			witnesses++
		}
		if !own.AskedAt.After(since) && !peer.IsDown {
			verdict = Probable
		}
	}
	if 2*witnesses < 1+len(speaker.Peers) {
		return Unconfirmed
	}
	return verdict
}
