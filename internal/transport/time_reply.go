package transport

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// LeastReplyTime is the least time that TimeReply waits for a connection, and then for the reply.
const LeastReplyTime = 2500 * time.Millisecond

// sentinelReplies is about how many replies a failover client needs to learn the primary from a sentinel that is new to it.
const sentinelReplies = 6

// TimeReply returns how long a server of rdb takes for one reply, or 0 if none comes within the read timeout or LeastReplyTime.
// It tells a slow server from one that hangs: go-redis needs several replies for a new connection, and a timeout doesn't show
// how many it got. node is the address of a cluster's node. If it is empty, the client's own addresses are asked.
//
// The connection is a new one, and carries no credentials. Any reply counts, also NOAUTH.
func TimeReply(ctx context.Context, rdb redis.UniversalClient, node string) time.Duration {
	var o redis.Options
	addrs, dialReplies := []string{node}, 1
	if IsFailover(rdb) {
		dialReplies = sentinelReplies
	}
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
			times <- timeHello(ctx, max(o.ReadTimeout, LeastReplyTime), dialReplies, func(ctx context.Context) (net.Conn, error) { return o.Dialer(ctx, o.Network, addr) })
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

// timeHello returns how long the reply to HELLO takes on a new connection, or 0 if there is none. If dialing takes
// several replies of a sentinel, and those are slower, it returns their time.
func timeHello(ctx context.Context, limit time.Duration, dialReplies int, dial func(context.Context) (net.Conn, error)) time.Duration {
	ctx, cancel := context.WithCancel(ctx) // a TLS handshake would outlast a deadline
	defer cancel()
	began, timer := time.Now(), time.AfterFunc(limit*time.Duration(dialReplies), cancel)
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
	if dialReplies > 1 {
		return max(time.Since(start), start.Sub(began)/time.Duration(dialReplies))
	}
	return max(time.Since(start), 1)
}
