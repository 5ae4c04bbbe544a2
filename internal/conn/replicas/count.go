package replicas

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/info"
)

// A Count is what INFO replication has said.
type Count struct {
	// AskedAt and RepliedAt enclose the moment that it describes.
	AskedAt, RepliedAt time.Time
	// IsPrimary is false if the server is a replica.
	IsPrimary bool
	// IsActiveReplica means that it is a replica that accepts writes, as KeyDB offers.
	IsActiveReplica bool
	// History is the server's replication ID. A failover and a restart change it.
	History string
	// FormerHistory is the replication ID that it continues, as a promoted replica does. It is empty if there is none.
	FormerHistory string
	// Online is the replicas that have finished their first synchronization, in the order of their addresses.
	Online []Replica
	// Listed is how many replicas are connected, in any state.
	Listed int
	// Stateless is how many replicas are listed without a state, as by Kvrocks. The rule doesn't wait for them.
	Stateless int
}

// A Replica is one line of INFO replication.
type Replica struct {
	Addr string
	// Lag is the time since the replica's last acknowledgment, in whole seconds. An idle replica sends one per second.
	Lag time.Duration
	// Offset is how far it has acknowledged.
	Offset int64
}

const (
	// usualLag is the largest Lag of a replica that works.
	usualLag = time.Second
	// hungLag is the least Lag that counts as a shortfall.
	hungLag = 4 * time.Second
	// lagError is how much later than its Lag suggests a replica may have become silent.
	lagError = 2 * time.Second
)

// ParseCount parses a reply to INFO replication. It returns false if that says nothing about replicas.
func ParseCount(reply string) (c Count, ok bool) {
	fields := info.Parse(reply)
	c.IsPrimary, c.IsActiveReplica = fields["role"] == "master", fields["role"] == "active-replica"
	c.History, c.FormerHistory = fields["master_replid"], fields["master_replid2"]
	if strings.Trim(c.FormerHistory, "0") == "" {
		c.FormerHistory = ""
	}
	listed, ok := fields["connected_slaves"]
	c.Listed, _ = strconv.Atoi(listed) // 0 at worst makes a new client wait
	for name, value := range fields {
		if strings.HasPrefix(name, "slave") && strings.HasPrefix(value, "ip=") {
			c.addReplica(value)
		}
	}
	slices.SortFunc(c.Online, func(a, b Replica) int { return strings.Compare(a.Addr, b.Addr) })
	return c, ok
}

func (c *Count) addReplica(line string) {
	fields := make(map[string]string)
	for field := range strings.SplitSeq(line, ",") {
		name, value, _ := strings.Cut(field, "=")
		fields[name] = value
	}
	switch fields["state"] {
	case "":
		c.Stateless++
	case "online":
		lag, _ := strconv.ParseUint(fields["lag"], 10, 31)      // a replica without a lag is waited for
		offset, _ := strconv.ParseInt(fields["offset"], 10, 64) // it only names a replica in messages
		c.Online = append(c.Online, Replica{Addr: net.JoinHostPort(fields["ip"], fields["port"]), Lag: time.Duration(lag) * time.Second, Offset: offset})
	}
}

// within returns how many online replicas have at most the given lag.
func (c *Count) within(lag time.Duration) (n int) {
	for _, r := range c.Online {
		if r.Lag <= lag {
			n++
		}
	}
	return n
}

// Split returns the addresses of the n online replicas that have acknowledged most, and those of the others.
func (c *Count) Split(n int) (ahead, behind []string) {
	byOffset := func(a, b Replica) int { return cmp.Compare(b.Offset, a.Offset) }
	for i, r := range slices.SortedStableFunc(slices.Values(c.Online), byOffset) {
		if i < n {
			ahead = append(ahead, r.Addr)
		} else {
			behind = append(behind, r.Addr)
		}
	}
	return ahead, behind
}

// hungSince returns a time at which all replicas that hang were already silent, or false if none hangs.
func (c *Count) hungSince() (since time.Time, ok bool) {
	for _, r := range c.Online {
		if at := c.RepliedAt.Add(lagError - r.Lag); r.Lag >= hungLag && (!ok || at.After(since)) {
			since, ok = at, true
		}
	}
	return since, ok
}

// roster identifies the primary and its online replicas.
func (c *Count) roster() string {
	var text strings.Builder
	text.WriteString(c.History)
	for _, r := range c.Online {
		text.WriteString(" " + r.Addr)
	}
	return text.String()
}
