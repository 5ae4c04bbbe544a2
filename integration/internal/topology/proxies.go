package topology

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// Proxies is a set of fault proxies, one in front of every server and sentinel of a topology.
type Proxies struct {
	endpoint Endpoint
	byAddr   map[string]*faultproxy.Proxy
	close    func()
}

// Proxies starts a fault proxy in front of each server. Several sets may exist, such as one per client. The caller
// must close them after the clients.
func (t *Topology) Proxies() (*Proxies, error) {
	return NewProxies(t.Endpoint(), t.Addrs())
}

// Addrs are the addresses of all servers, the sentinels included.
func (t *Topology) Addrs() (addrs []string) {
	for _, n := range slices.Concat(t.nodes, t.sentinels) {
		addrs = append(addrs, n.Addr())
	}
	return addrs
}

// NewProxies is like Topology.Proxies for the servers at addrs, which were started elsewhere.
func NewProxies(e Endpoint, addrs []string) (*Proxies, error) {
	p := &Proxies{endpoint: e, byAddr: make(map[string]*faultproxy.Proxy)}
	p.endpoint.Via = make(map[string]string)
	p.close = sync.OnceFunc(func() {
		for _, x := range p.byAddr {
			x.Close()
		}
	})
	for _, addr := range addrs {
		x, err := faultproxy.NewFor(addr)
		if err != nil {
			p.close()
			return nil, fmt.Errorf("topology: proxy for %s: %w", addr, err)
		}
		p.byAddr[addr] = x
		p.endpoint.Via[addr] = x.Addr()
	}
	return p, nil
}

// Endpoint returns the topology's endpoint with every server behind its proxy.
func (p *Proxies) Endpoint() Endpoint {
	e := p.endpoint
	e.Addrs = slices.Clone(e.Addrs)
	e.Via = maps.Clone(e.Via)
	return e
}

// Of returns the proxy of a node.
func (p *Proxies) Of(n *Node) *faultproxy.Proxy { return p.byAddr[n.Addr()] }

// All returns all proxies.
func (p *Proxies) All() []*faultproxy.Proxy { return slices.Collect(maps.Values(p.byAddr)) }

// Add adds a rule to every proxy. Each proxy counts the rule's Times separately.
func (p *Proxies) Add(r faultproxy.Rule) []*faultproxy.Fault {
	var faults []*faultproxy.Fault
	for _, x := range p.byAddr {
		faults = append(faults, x.Add(r))
	}
	return faults
}

// Cut closes all connections through them.
func (p *Proxies) Cut() {
	for _, x := range p.byAddr {
		x.Cut()
	}
}

// Close stops the proxies and closes their connections.
func (p *Proxies) Close() { p.close() }
