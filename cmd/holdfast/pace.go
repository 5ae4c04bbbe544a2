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

const (
	// hungAfter is how long a probe waits for a connection, and then for the reply, unless read_timeout is longer.
	hungAfter = 2500 * time.Millisecond
	// sentinelReplies is about how many replies of a sentinel it takes to learn the primary.
	sentinelReplies = 6
	// failoverAddr is the address that go-redis gives a client under Sentinel.
	failoverAddr = "FailoverClient"
)

var setsReadTimeout = regexp.MustCompile(`[?&]read_timeout=[^&]`)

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
	rdb, err := holdfast.Dial(url)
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

// measureAt sends HELLO without credentials. Any reply counts, also NOAUTH.
func (p *probe) measureAt(ctx context.Context, addr string) pace {
	limit := max(p.readTimeout, hungAfter)
	ctx, cancel := context.WithCancel(ctx) // a TLS handshake would outlast a deadline
	defer cancel()
	start, timer := time.Now(), time.AfterFunc(limit, cancel)
	defer timer.Stop()
	if addr == failoverAddr {
		timer.Reset(sentinelReplies * limit)
	}
	conn, err := p.dial(ctx, addr)
	if err != nil {
		return pace{}
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // nothing depends on this connection
	timer.Reset(limit)
	connected := time.Now()
	if _, err := io.WriteString(conn, "*1\r\n$5\r\nHELLO\r\n"); err != nil {
		return pace{}
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return pace{}
	}
	return pace{connect: connected.Sub(start), reply: max(time.Since(connected), 1)}
}
