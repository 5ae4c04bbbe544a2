package transport

import (
	"cmp"
	"context"
	"net"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// redirection returns the node that a MOVED or ASK error names, and the commands that must precede the redirected
// one. It returns nil for other errors. go-redis follows redirections itself, except for a batch that was sent to a chosen
// node. from is the server that the command was for.
func (t *Transport) redirection(ctx context.Context, from *server, err error) (node *redis.Client, first []redis.Cmder) {
	source, isNode := from.node.(*redis.Client)
	if t.cluster == nil || err == nil || !isNode {
		return nil, nil
	}
	words := strings.Fields(replyText(err))
	if len(words) != 3 || words[0] != "MOVED" && words[0] != "ASK" {
		return nil, nil
	}
	if words[0] == "ASK" { // the slot is migrating to that node
		first = []redis.Cmder{newPlainCommand(ctx, "asking")}
	}
	addr := dialAddr(words[2], source.Options().Addr)
	// A reload asks a random node, which may be frozen. So the command waits for one only if its node is new.
	if node = t.connectedNode(addr); node == nil {
		if node = t.loadPrimaries(ctx)[addr]; node == nil {
			node = t.unlistedNode(source, addr)
		}
		return node, first
	}
	if words[0] == "MOVED" {
		t.cluster.ReloadState(ctx) // in the background
	}
	return node, first
}

// dialAddr returns go-redis's form of the address in a redirection. Redis writes no brackets around an IPv6 address, and with
// cluster-preferred-endpoint-type unknown-endpoint it omits the host, which is then that of source.
func dialAddr(named, source string) string {
	i := strings.LastIndexByte(named, ':')
	host, port := strings.Trim(named[:max(i, 0)], "[]"), named[i+1:]
	if host == "" {
		host, _, _ = net.SplitHostPort(source) // it was dialed
	}
	return net.JoinHostPort(host, port)
}

// unlistedNode returns a client for a primary that isn't in the slot map, because it is importing its first slot, or the
// map is outdated. It has the settings of source, but no hooks of OnNewNode. go-redis offers no way to get its own client for it.
func (t *Transport) unlistedNode(source *redis.Client, addr string) *redis.Client {
	t.nodesMu.Lock()
	defer t.nodesMu.Unlock()
	if node := t.unlisted[addr]; node != nil {
		return node
	}
	o, cluster := *source.Options(), t.cluster.Options()
	o.Addr, o.NodeAddress, o.MinIdleConns, o.MaxRetries = addr, addr, 0, -1
	// go-redis has rewritten these for source, and can't take its own results as input.
	o.ReadTimeout, o.WriteTimeout, o.PushNotificationProcessor = cmp.Or(o.ReadTimeout, -1), cmp.Or(o.WriteTimeout, -1), nil
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	node := cluster.NewClient(&o)
	closeNode := func() {
		<-t.cfg.Tasks.Done()
		_ = node.Close() // the client is closed, so no caller could be told
	}
	if !t.cfg.Tasks.Go(closeNode) {
		closeNode()
		return nil
	}
	t.unlisted[addr] = node
	return node
}

// connectedNode returns the client of the node at addr, or nil if it has no connection. go-redis closes the client of a
// node that has left the cluster.
func (t *Transport) connectedNode(addr string) *redis.Client {
	t.nodesMu.Lock()
	s := t.nodes[addr]
	t.nodesMu.Unlock()
	if s == nil {
		return nil
	}
	if stats := s.node.PoolStats(); stats.TotalConns == 0 && (stats.PipelineStats == nil || stats.PipelineStats.TotalConns == 0) {
		return nil
	}
	return s.node.(*redis.Client)
}

// loadPrimaries reloads the topology, and returns the primaries by address. The commands of a batch share one reload.
func (t *Transport) loadPrimaries(ctx context.Context) map[string]*redis.Client {
	// An error means that the topology is unknown, and then there are no nodes.
	loaded, _, _ := t.loadingSlots.Do("primaries", func() (any, error) { return t.reloadPrimaries(ctx) })
	return loaded.(map[string]*redis.Client)
}

// reloadPrimaries waits for a reload of the slot map, and returns the primaries by address.
func (t *Transport) reloadPrimaries(ctx context.Context) (map[string]*redis.Client, error) {
	var mu sync.Mutex
	nodes := make(map[string]*redis.Client)
	return nodes, t.cluster.ForEachMaster(ctx, func(_ context.Context, node *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		nodes[node.Options().Addr] = node
		return nil
	})
}
