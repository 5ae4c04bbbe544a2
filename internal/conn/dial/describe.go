package dial

import (
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// DescribeClient describes the server of a go-redis client, without credentials.
func DescribeClient(rdb redis.UniversalClient) string {
	switch c := transport.Unwrap(rdb).(type) {
	case *redis.Client:
		if transport.IsFailover(c) { // it doesn't reveal its sentinels
			return describeServer("a master found through Sentinel", nil, c.Options().DB)
		}
		return describeServer("", []string{c.Options().Addr}, c.Options().DB)
	case *redis.ClusterClient:
		return describeServer("cluster", c.Options().Addrs, 0)
	}
	return fmt.Sprintf("the server of a %T", rdb)
}

// DescribeURL describes the server of a URL, without credentials.
func DescribeURL(u *URL) string {
	kind := ""
	switch u.Topology {
	case Sentinel:
		kind = "master " + u.Options.MasterName + " of the sentinels"
	case Cluster:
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
