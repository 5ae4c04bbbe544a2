package worker

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// ClientName is the name of the connections of one process, as CLIENT LIST shows
// it.
func ClientName(process int) string { return fmt.Sprintf("holdfast-chaos-%d", process) }

// dial creates the go-redis client of a process. Servers and sentinels report their real addresses, which the dialer
// translates to those of the proxies.
func dial(c Config) (redis.UniversalClient, error) {
	var d net.Dialer
	dialer := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if proxy, ok := c.Proxies[addr]; ok {
			addr = proxy
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return d.DialContext(ctx, network, addr)
	}
	pool := 4 * c.Goroutines // each may also have a canceled call in flight
	switch c.Topology {
	case Single:
		return redis.NewClient(&redis.Options{
			Addr: c.Addrs[0], Dialer: dialer, ClientName: ClientName(c.Process), Username: c.Username, Password: c.Password,
			ReadTimeout: c.ReadTimeout, WriteTimeout: c.ReadTimeout, PoolSize: pool, ContextTimeoutEnabled: true,
		}), nil
	case Sentinel:
		return redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: c.MasterName, SentinelAddrs: c.Addrs, Dialer: dialer, ClientName: ClientName(c.Process),
			Username: c.Username, Password: c.Password,
			ReadTimeout: c.ReadTimeout, WriteTimeout: c.ReadTimeout, PoolSize: pool, ContextTimeoutEnabled: true,
		}), nil
	case Cluster:
		return redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: c.Addrs, Dialer: dialer, ClientName: ClientName(c.Process), Username: c.Username, Password: c.Password,
			ReadTimeout: c.ReadTimeout, WriteTimeout: c.ReadTimeout, PoolSize: pool, ContextTimeoutEnabled: true,
		}), nil
	}
	return nil, fmt.Errorf("worker: topology %q is not known", c.Topology)
}
