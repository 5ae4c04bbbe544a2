package transport

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// leastReplyTime is the least time that TimeReply waits for a connection, and then for the reply.
const leastReplyTime = 2500 * time.Millisecond

// TimeReply returns how long a server of rdb takes for one reply, or 0 if none comes within the read timeout or leastReplyTime.
// It tells a slow server from one that hangs: go-redis needs several replies for a new connection, and a timeout doesn't show
// how many it got. node is the address of a cluster's node. If it is empty, the client's own addresses are asked.
//
// The connection is a new one, and carries no credentials. Any reply counts, also NOAUTH.
func TimeReply(ctx context.Context, rdb redis.UniversalClient, node string) time.Duration {
	var o redis.Options
	addrs := []string{node}
	switch c := Unwrap(rdb).(type) {
	case *redis.Client:
		o, addrs = *c.Options(), []string{c.Options().Addr}
	case *redis.ClusterClient:
		cluster := c.Options()
		o = redis.Options{Network: "tcp", Dialer: cluster.Dialer, TLSConfig: cluster.TLSConfig, ReadTimeout: cluster.ReadTimeout}
		if o.Dialer == nil {
			o.Dialer = redis.NewDialer(&o)
		}
		if node == "" {
			addrs = cluster.Addrs
		}
	default:
		return 0
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	times := make(chan time.Duration, len(addrs))
	for _, addr := range addrs {
		go func() {
			times <- timeHello(ctx, max(o.ReadTimeout, leastReplyTime), func(ctx context.Context) (net.Conn, error) { return o.Dialer(ctx, o.Network, addr) })
		}()
	}
	var first time.Duration
	for range addrs {
		if took := <-times; took > 0 && first == 0 {
			first = took
			cancel()
		}
	}
	return first
}

// timeHello returns how long the reply to HELLO takes on a new connection, or 0 if there is none.
func timeHello(ctx context.Context, limit time.Duration, dial func(context.Context) (net.Conn, error)) time.Duration {
	ctx, cancel := context.WithCancel(ctx) // a TLS handshake would outlast a deadline
	defer cancel()
	timer := time.AfterFunc(limit, cancel)
	defer timer.Stop()
	conn, err := dial(ctx)
	if err != nil {
		return 0
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // nothing depends on this connection
	timer.Reset(limit)
	start := time.Now()
	if _, err := io.WriteString(conn, "*1\r\n$5\r\nHELLO\r\n"); err != nil {
		return 0
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return 0
	}
	return max(time.Since(start), 1)
}
