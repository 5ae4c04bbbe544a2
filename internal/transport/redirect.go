package transport

import (
	"context"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

// redirection returns the node that a MOVED or ASK error names, and the commands that must precede the redirected
// one. It returns nil for other errors and unknown nodes. go-redis follows redirections itself, except for a batch that
// was sent to a chosen node.
func (t *Transport) redirection(ctx context.Context, err error) (node *redis.Client, first []redis.Cmder) {
	if t.cluster == nil || err == nil {
		return nil, nil
	}
	words := strings.Fields(replyText(err))
	if len(words) != 3 || words[0] != "MOVED" && words[0] != "ASK" {
		return nil, nil
	}
	if words[0] == "ASK" { // the slot is migrating to that node
		first = []redis.Cmder{redis.NewCmd(ctx, "asking")}
	}
	// A reload asks a random node, which may be frozen. So the command waits for one only if its node is new.
	if node = t.connectedNode(words[2]); node == nil {
		return t.loadPrimaries(ctx)[words[2]], first
	}
	if words[0] == "MOVED" {
		t.cluster.ReloadState(ctx) // in the background
	}
	return node, first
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
