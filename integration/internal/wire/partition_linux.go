package wire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Side is one side of a Partition. Its servers listen on 127.0.0.1. Its servers and clients must open their connections
// from IP. Connections from any other address always work, so observers can reach both sides.
type Side struct {
	IP    string
	Ports []int // on which its servers listen
}

// Dialer returns a function that opens connections from this side.
func (s *Side) Dialer(timeout time.Duration) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: net.ParseIP(s.IP)}}).DialContext
}

// Partition separates two groups of servers and clients that run in the tests' namespace. Between Split and Heal,
// routing rules drop the packets between them. No connection is closed or refused.
type Partition struct{ Minority, Majority Side }

// lastPartition is the ID of the latest Partition.
var lastPartition atomic.Int64

// dropTable is a routing table whose only route leads to a link on which nobody receives.
const dropTable = "100"

// prepareRouting creates dropTable, and moves the rule for local addresses behind those that Split adds.
var prepareRouting = sync.OnceValue(func() error {
	return run("",
		"link add name drop0 arp off up type veth peer name drop1",
		"link set drop1 up",
		"route add default dev drop0 table "+dropTable,
		"rule add pref 100 lookup local",
		"rule del pref 0",
	)
})

// NewPartition allocates an address for each side. The caller fills in the ports before Split.
func NewPartition() (*Partition, error) {
	id := lastPartition.Add(1)
	if id > 0xff {
		return nil, errors.New("wire: no addresses are left")
	}
	if err := prepareRouting(); err != nil {
		return nil, err
	}
	p := &Partition{Side{IP: fmt.Sprintf("10.99.%d.1", id)}, Side{IP: fmt.Sprintf("10.99.%d.2", id)}}
	return p, run("", "addr add "+p.Minority.IP+"/32 dev lo", "addr add "+p.Majority.IP+"/32 dev lo")
}

// Split drops all packets between the sides.
func (p *Partition) Split() error { return run("", p.rules("add")...) }

// Heal undoes Split. The kernel decides when to retransmit what was lost.
func (p *Partition) Heal() error { return run("", p.rules("del")...) }

// rules returns the commands that add or delete the routing rules. Requests are routed to dropTable, because a
// blackhole would make connect fail at once. Replies come from 127.0.0.1, which can't be routed to a link.
func (p *Partition) rules(verb string) (lines []string) {
	for from, to := range map[*Side]*Side{&p.Minority: &p.Majority, &p.Majority: &p.Minority} {
		for _, port := range to.Ports {
			lines = append(lines,
				fmt.Sprintf("rule %s pref 10 from %s ipproto tcp dport %d lookup %s", verb, from.IP, port, dropTable),
				fmt.Sprintf("rule %s pref 10 to %s ipproto tcp sport %d blackhole", verb, from.IP, port),
			)
		}
	}
	return lines
}

// LoseReplies drops all packets from the server on a port of 127.0.0.1, until mend is called.
func LoseReplies(port int) (mend func() error, err error) {
	return addRules([]string{fmt.Sprintf("pref 10 from 127.0.0.1 ipproto tcp sport %d blackhole", port)})
}

// LoseRepliesTo is LoseReplies for the clients at one address, and for several ports.
func LoseRepliesTo(ip string, ports ...int) (mend func() error, err error) {
	var rules []string
	for _, port := range ports {
		rules = append(rules, fmt.Sprintf("pref 10 to %s ipproto tcp sport %d blackhole", ip, port))
	}
	return addRules(rules)
}
