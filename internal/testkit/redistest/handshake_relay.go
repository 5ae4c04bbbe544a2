package redistest

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// HandshakeRelay is a dialer that holds back the reply to HELLO, after it has left the socket. If go-redis closes the connection
// meanwhile, it still gets that reply, and then returns redis.ErrClosed. A proxy can't cause that, because the read of the closed
// socket would fail instead. The zero value holds nothing back.
type HandshakeRelay struct {
	held, closed atomic.Int32

	mu       sync.Mutex
	addr     string
	released chan struct{}
}

// Hold holds back the handshakes of new connections to addr, each until its client closes it or release is called.
func (r *HandshakeRelay) Hold(addr string) (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	released := make(chan struct{})
	r.addr, r.released = addr, released
	return sync.OnceFunc(func() { close(released) })
}

// Held returns how many handshakes are being held back.
func (r *HandshakeRelay) Held() int { return int(r.held.Load()) }

// Closed returns how many connections were closed while their handshake was held back.
func (r *HandshakeRelay) Closed() int { return int(r.closed.Load()) }

// Dial is a Dialer for go-redis.
func (r *HandshakeRelay) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || addr != r.addr {
		return conn, err
	}
	return &heldConn{Conn: conn, relay: r, released: r.released, closed: make(chan struct{})}, nil
}

type heldConn struct {
	net.Conn
	relay     *HandshakeRelay
	released  <-chan struct{}
	closed    chan struct{}
	closeOnce sync.Once
}

func (c *heldConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if bytes.Contains(p[:n], []byte("\r\nproto\r\n")) {
		c.relay.held.Add(1)
		defer c.relay.held.Add(-1)
		select {
		case <-c.released:
		case <-c.closed:
			c.relay.closed.Add(1)
		}
	}
	return n, err
}

func (c *heldConn) Close() error {
	c.closeOnce.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
