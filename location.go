package holdfast

import (
	"context"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/redisurl"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Location says where a client keeps its names. It has no credentials.
type Location struct {
	// Server describes the server for a reader, such as "redis:6379, database 2" or "cluster a:6379, b:6379".
	Server string
	// Prefix is what the client puts before each name; see [WithPrefix].
	Prefix string
	// Mapped reports that a name mapper does more than add a prefix. Prefix is then empty.
	Mapped bool
}

// Location returns the server and the prefix that the client was configured with. It doesn't contact Redis.
func (c *Client) Location() Location {
	l := Location{Server: c.server}
	key, err := c.services.ReportsKey()
	if prefix, ok := strings.CutSuffix(key, inspect.ReportsName); ok && err == nil {
		l.Prefix = prefix
	} else {
		l.Mapped = true
	}
	return l
}

// ReportedPrefixes returns the prefixes under which any clients report slow waits or long holds now, in sorted order.
// Use it when a name is unexpectedly free: its holder may have another prefix. It blocks while it scans all keys.
//
// After an error it also returns what it has found so far. The errors are [ErrUnavailable], [ErrDenied], [ErrClosed],
// and the context's error.
func (c *Client) ReportedPrefixes(ctx context.Context) ([]string, error) {
	return inspect.ReportedPrefixes(ctx, c.services)
}

// serverOfClient returns Location.Server for a go-redis client.
func serverOfClient(rdb redis.UniversalClient) string {
	switch c := script.Unwrap(rdb).(type) {
	case *redis.Client:
		if script.IsFailover(c) { // it doesn't reveal its sentinels
			return describeServer("a master found through Sentinel", nil, c.Options().DB)
		}
		return describeServer("", []string{c.Options().Addr}, c.Options().DB)
	case *redis.ClusterClient:
		return describeServer("cluster", c.Options().Addrs, 0)
	}
	return fmt.Sprintf("the server of a %T", rdb)
}

// serverOfURL returns Location.Server for a URL.
func serverOfURL(u *redisurl.URL) string {
	kind := ""
	switch u.Topology {
	case redisurl.Sentinel:
		kind = "master " + u.Options.MasterName + " of the sentinels"
	case redisurl.Cluster:
		kind = "cluster"
	}
	return describeServer(kind, u.Options.Addrs, u.Options.DB)
}

func describeServer(kind string, addrs []string, db int) string {
	var parts []string
	for _, addr := range addrs {
		if strings.ContainsAny(addr, "@?") { // a custom dialer may take a URL with credentials
			addr = "a custom address"
		}
		parts = append(parts, addr)
	}
	s := strings.TrimSpace(kind + " " + strings.Join(parts, ", "))
	if db != 0 {
		s += fmt.Sprintf(", database %d", db)
	}
	return s
}
