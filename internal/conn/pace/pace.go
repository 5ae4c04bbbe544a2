// Package pace tells a slow server from one that hangs. go-redis needs several replies for a new connection, and a timeout
// doesn't show how many it got. The command holdfast imports this package too.
package pace

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// hungAfter is how long Measure waits for a connection, and then for the reply, unless the read timeout is longer.
	hungAfter = 2500 * time.Millisecond
	// sentinelReplies is about how many replies a failover client needs to learn the primary from a sentinel that is new to it.
	sentinelReplies = 6
	// FailoverAddr is the address that go-redis gives a client under Sentinel.
	FailoverAddr = "FailoverClient"
)

// Pace is how long a server takes for a new connection, and for one reply on it. It is zero if the server doesn't reply.
type Pace struct{ Connect, Reply time.Duration }

// Probe measures the pace of a client's servers. Its connections are new, and carry no credentials.
type Probe struct {
	Addrs       []string
	ReadTimeout time.Duration

	dial func(ctx context.Context, addr string) (net.Conn, error)
}

// NewProbe returns a probe of the addresses of rdb. It has none unless rdb is a *redis.Client or a *redis.ClusterClient.
func NewProbe(rdb redis.UniversalClient) Probe {
	var o redis.Options
	var addrs []string
	switch c := rdb.(type) {
	case *redis.Client:
		o, addrs = *c.Options(), []string{c.Options().Addr}
	case *redis.ClusterClient:
		cluster := c.Options()
		o, addrs = redis.Options{Network: "tcp", Dialer: cluster.Dialer, TLSConfig: cluster.TLSConfig, ReadTimeout: cluster.ReadTimeout}, cluster.Addrs
		if o.Dialer == nil {
			o.Dialer = redis.NewDialer(&o)
		}
	}
	return Probe{addrs, o.ReadTimeout, func(ctx context.Context, addr string) (net.Conn, error) { return o.Dialer(ctx, o.Network, addr) }}
}

// Measure returns the pace of the first server that replies.
func (p Probe) Measure(ctx context.Context) (first Pace) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	paces := make(chan Pace)
	for _, addr := range p.Addrs {
		go func() { paces <- p.measureAt(ctx, addr) }()
	}
	for range p.Addrs {
		if got := <-paces; first.Reply == 0 && got.Reply > 0 {
			first = got
			cancel()
		}
	}
	return first
}

// measureAt returns the pace of one address. If a sentinel is much slower than its primary, the reply time is a lower bound of
// the sentinel's.
func (p Probe) measureAt(ctx context.Context, addr string) Pace {
	limit, start := max(p.ReadTimeout, hungAfter), time.Now()
	dialLimit := limit
	if addr == FailoverAddr { // the first dial chooses a sentinel, and connects to it
		dialLimit = sentinelReplies * limit
	}
	conn, err := p.dialWithin(ctx, addr, dialLimit)
	if err != nil {
		return Pace{}
	}
	connect, reply := time.Since(start), timeHello(ctx, limit, conn)
	if reply == 0 {
		return Pace{}
	}
	if addr == FailoverAddr { // a later dial takes one reply of the sentinel
		start = time.Now()
		if conn, err = p.dialWithin(ctx, addr, limit+2*reply); err != nil {
			return Pace{}
		}
		reply = max(reply, time.Since(start)-2*reply) // TCP and TLS take up to two round trips to the primary
		_ = conn.Close()                              // it has sent nothing
	}
	return Pace{Connect: connect, Reply: reply}
}

// dialWithin dials with a limit, which a TLS handshake would outlast if it were a deadline.
func (p Probe) dialWithin(ctx context.Context, addr string, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(limit, cancel).Stop()
	return p.dial(ctx, addr)
}

// timeHello sends HELLO without credentials, and closes conn. It returns how long the reply took, or 0 if there is none. Any
// reply counts, also NOAUTH.
func timeHello(ctx context.Context, limit time.Duration, conn net.Conn) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // nothing depends on this connection
	start := time.Now()
	if _, err := io.WriteString(conn, "*1\r\n$5\r\nHELLO\r\n"); err != nil {
		return 0
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return 0
	}
	return max(time.Since(start), 1)
}
