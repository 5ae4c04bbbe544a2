package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy forwards connections to one server. Its methods are safe for concurrent use. A change affects only later
// traffic.
type Proxy struct {
	dial     func(context.Context) (net.Conn, error) // connects to the server
	listener net.Listener                            // nil for a proxy of InMemory
	report   func(format string, args ...any)

	rules   ruleSet
	hole    hole
	refuse  atomic.Bool
	latency atomic.Pointer[[2]time.Duration] // low, high; nil: none
	open    atomic.Int64

	wg sync.WaitGroup

	mu     sync.Mutex
	closed bool
	links  map[*link]bool
}

// New starts a proxy on 127.0.0.1 for the server at backend (host:port). It is closed when the test ends. Invalid RESP
// fails the test, and so does an unused rule; see Rule.Optional.
func New(tb testing.TB, backend string) *Proxy {
	tb.Helper()
	p := InMemory(tb, dialTCP(backend))
	if err := p.listen(); err != nil {
		tb.Fatal(err)
	}
	return p
}

// InMemory is like New for a testing/synctest bubble. The proxy has no address: it gets its connections through Serve,
// and connects to the server with dial.
func InMemory(tb testing.TB, dial func(context.Context) (net.Conn, error)) *Proxy {
	p := newProxy(dial, func(format string, args ...any) { tb.Errorf("faultproxy: "+format, args...) })
	tb.Cleanup(func() {
		p.Close()
		if unused := p.rules.unused(); len(unused) > 0 && !tb.Failed() {
			tb.Errorf("faultproxy: no request matched the rules at %v", unused)
		}
	})
	return p
}

// NewFor is like New for a proxy that several tests share. The caller must close it. Invalid RESP is reported on
// standard error.
func NewFor(backend string) (*Proxy, error) {
	p := newProxy(dialTCP(backend), func(format string, args ...any) {
		fmt.Fprintf(os.Stderr, "faultproxy: "+format+"\n", args...)
	})
	if err := p.listen(); err != nil {
		return nil, err
	}
	return p, nil
}

func newProxy(dial func(context.Context) (net.Conn, error), report func(string, ...any)) *Proxy {
	return &Proxy{dial: dial, report: report, links: make(map[*link]bool)}
}

func dialTCP(addr string) func(context.Context) (net.Conn, error) {
	d := net.Dialer{Timeout: dialTimeout}
	return func(ctx context.Context) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
}

func (p *Proxy) listen() (err error) {
	if p.listener, err = net.Listen("tcp4", "127.0.0.1:0"); err != nil {
		return fmt.Errorf("faultproxy: %w", err)
	}
	p.wg.Go(p.accept)
	return nil
}

// Addr is the host:port for clients to connect to.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Close closes the listener and all connections, discards held requests and replies, and waits for all goroutines
// to exit. A second call does nothing.
func (p *Proxy) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock() // from here on no link is added
	if p.listener != nil {
		p.listener.Close()
	}
	for _, l := range p.current() {
		l.kill()
	}
	p.wg.Wait()
}

// accept accepts connections until Close.
func (p *Proxy) accept() {
	for {
		conn, err := p.listener.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				p.report("accept: %v", err)
			}
			return
		}
		p.Serve(conn)
	}
}

// Serve takes the proxy's end of a client's connection. It doesn't block.
func (p *Proxy) Serve(conn net.Conn) {
	if p.refuse.Load() || !p.adopt(conn) {
		conn.Close()
	}
}

// adopt starts the link of a new connection, unless the proxy is closed.
func (p *Proxy) adopt(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	l := newLink(p, conn)
	p.links[l] = true
	p.open.Add(1)
	p.wg.Go(func() {
		l.run()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.links, l)
	})
	return true
}

func (p *Proxy) current() []*link {
	p.mu.Lock()
	defer p.mu.Unlock()
	links := make([]*link, 0, len(p.links))
	for l := range p.links {
		links = append(links, l)
	}
	return links
}

// Conns returns the number of open client connections.
func (p *Proxy) Conns() int { return int(p.open.Load()) }

// Add appends a rule. When the proxy reads a request, it applies the first rule that matches.
func (p *Proxy) Add(r Rule) *Fault { return p.rules.add(r) }

// Blackhole suspends or resumes forwarding in both directions, without closing connections. Data that arrives in
// the meantime is forwarded afterwards, even if its client has disconnected. A new connection is accepted but gets
// no reply; if its client disconnects before forwarding resumes, the server never sees it.
func (p *Proxy) Blackhole(on bool) { p.hole.set(on) }

// Refuse sets whether new connections are closed immediately. Existing connections are not affected.
func (p *Proxy) Refuse(on bool) { p.refuse.Store(on) }

// Cut closes all current connections; new ones are still accepted. Requests held by HoldRequest are kept, and reach
// the server when they are released.
func (p *Proxy) Cut() {
	for _, l := range p.current() {
		l.cut()
	}
}

// Reset is like Cut, but resets each TCP connection, as a load balancer does with idle ones.
func (p *Proxy) Reset() {
	for _, l := range p.current() {
		if conn, ok := l.client.(*net.TCPConn); ok {
			_ = conn.SetLinger(0) // fails only if it is closed already
		}
		l.cut()
	}
}

// SetLatency delays each reply and message by a random duration between low and high. The delays of pipelined
// replies overlap rather than add up, and order is preserved. Zero values turn it off.
func (p *Proxy) SetLatency(low, high time.Duration) {
	if low <= 0 && high <= 0 {
		p.latency.Store(nil)
		return
	}
	p.latency.Store(&[2]time.Duration{low, high})
}

// arrival returns when a reply received now is due at the client. Zero means immediately.
func (p *Proxy) arrival() time.Time {
	lat := p.latency.Load()
	if lat == nil {
		return time.Time{}
	}
	d := lat[0]
	if spread := lat[1] - lat[0]; spread > 0 {
		d += rand.N(spread + 1)
	}
	return time.Now().Add(d)
}

// hole is the state of Blackhole.
type hole struct {
	lifted atomic.Pointer[chan struct{}] // nil: off
	mu     sync.Mutex                    // one set at a time
}

func (h *hole) set(on bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch lifted := h.lifted.Load(); {
	case on && lifted == nil:
		ch := make(chan struct{})
		h.lifted.Store(&ch)
	case !on && lifted != nil:
		h.lifted.Store(nil)
		close(*lifted)
	}
}

// pass blocks while the black hole is on, and reports whether it had to wait. ok is false if stop is closed first.
func (h *hole) pass(stop <-chan struct{}) (waited, ok bool) {
	for lifted := h.lifted.Load(); lifted != nil; lifted = h.lifted.Load() {
		waited = true
		if !wait(*lifted, stop) {
			return waited, false
		}
	}
	return waited, true
}
