package main

import (
	"context"
	"io"
	"net"
	"regexp"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// This file repeats internal/transport/time_reply.go, with which Diagnose times a slow server, because a nested module may
// not import it. Keep the two in step.

const (
	// hungAfter is how long a probe waits for a connection, and then for the reply, unless read_timeout is longer.
	hungAfter = 2500 * time.Millisecond
	// sentinelReplies is about how many replies of a sentinel it takes to learn the primary.
	sentinelReplies = 6
	// failoverAddr is the address that go-redis gives a client under Sentinel.
	failoverAddr = "FailoverClient"
)

var (
	setsReadTimeout = regexp.MustCompile(`[?&]read_timeout=[^&]`)
	minIdleConns    = regexp.MustCompile(`([?&](?:pipeline_)?min_idle_conns=)\d+`)
)

// pace is how long a server takes for a new connection, and for one reply on it. It is zero if the server doesn't reply.
type pace struct{ connect, reply time.Duration }

// probe measures the pace of the servers in a URL.
type probe struct {
	rdb         redis.UniversalClient
	dial        func(ctx context.Context, addr string) (net.Conn, error)
	addrs       []string
	isCluster   bool
	readTimeout time.Duration // 0 unless the URL sets it
}

// newProbe returns a probe, which the caller must close. It doesn't contact Redis.
func newProbe(url string) (*probe, error) {
	rdb, err := holdfast.Dial(minIdleConns.ReplaceAllString(url, "${1}0")) // go-redis would open those at once
	if err != nil {
		return nil, err
	}
	p := &probe{rdb: rdb}
	switch c := rdb.(type) {
	case *redis.Client:
		o := c.Options()
		p.addrs, p.readTimeout = []string{o.Addr}, o.ReadTimeout
		p.dial = func(ctx context.Context, addr string) (net.Conn, error) { return o.Dialer(ctx, o.Network, addr) }
	case *redis.ClusterClient:
		o := c.Options()
		p.addrs, p.readTimeout, p.isCluster = o.Addrs, o.ReadTimeout, true
		p.dial = func(ctx context.Context, addr string) (net.Conn, error) { return o.Dialer(ctx, "tcp", addr) }
	}
	if !setsReadTimeout.MatchString(url) {
		p.readTimeout = 0
	}
	return p, nil
}

func (p *probe) close() { _ = p.rdb.Close() } // it has sent no command

// measure returns the pace of the first server that replies.
func (p *probe) measure(ctx context.Context) (first pace) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	paces := make(chan pace)
	for _, addr := range p.addrs {
		go func() { paces <- p.measureAt(ctx, addr) }()
	}
	for range p.addrs {
		if got := <-paces; first.reply == 0 && got.reply > 0 {
			first = got
			cancel()
		}
	}
	return first
}

// measureAt returns the pace of one address. If a sentinel is much slower than its primary, the reply time is a lower bound of
// the sentinel's.
func (p *probe) measureAt(ctx context.Context, addr string) pace {
	limit, start := max(p.readTimeout, hungAfter), time.Now()
	dialLimit := limit
	if addr == failoverAddr { // the first dial chooses a sentinel, and connects to it
		dialLimit = sentinelReplies * limit
	}
	conn, err := p.dialWithin(ctx, addr, dialLimit)
	if err != nil {
		return pace{}
	}
	connect, reply := time.Since(start), timeHello(ctx, limit, conn)
	if reply == 0 {
		return pace{}
	}
	if addr == failoverAddr { // a later dial takes one reply of the sentinel
		start = time.Now()
		if conn, err = p.dialWithin(ctx, addr, limit+2*reply); err != nil {
			return pace{}
		}
		reply = max(reply, time.Since(start)-2*reply) // TCP and TLS take up to two round trips to the primary
		_ = conn.Close()                              // it has sent nothing
	}
	return pace{connect: connect, reply: reply}
}

// dialWithin dials with a limit, which a TLS handshake would outlast if it were a deadline.
func (p *probe) dialWithin(ctx context.Context, addr string, limit time.Duration) (net.Conn, error) {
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
