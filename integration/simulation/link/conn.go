package link

import (
	"bytes"
	"io"
	"net"
	"syscall"
	"time"
)

// conn is a connection as its client has it.
type conn struct {
	link *Link
	up   stream // to the server
	down stream // to the client
}

func (c *conn) Read(p []byte) (int, error) { return c.down.read(p) }

func (c *conn) Write(p []byte) (int, error) {
	if err := c.down.broken(); err != nil {
		return 0, err
	}
	data := bytes.Clone(p) // go-redis uses p again
	fate := c.link.sent(data)
	if fate.Cut == Before {
		c.cut(false)
		return len(p), nil // the kernel took it
	}
	c.up.send(packet{data: data, fate: fate}, fate.Late)
	return len(p), nil
}

// Close ends the connection for its client. What was written still arrives.
func (c *conn) Close() error {
	c.down.fail(net.ErrClosed)
	c.up.send(packet{end: io.EOF}, 0)
	return nil
}

// CloseWrite tells the server that nothing more is sent. Its replies still arrive.
func (c *conn) CloseWrite() error {
	c.up.send(packet{end: io.EOF}, 0)
	return nil
}

// cut ends the connection on both sides. What is on its way to the server arrives or
// not, also if the client has closed the connection before.
func (c *conn) cut(arrives bool) {
	if !arrives {
		c.up.drop()
	}
	c.up.send(packet{end: io.EOF}, 0)
	c.down.fail(syscall.ECONNRESET)
}

func (c *conn) LocalAddr() net.Addr                { return addr("client") }
func (c *conn) RemoteAddr() net.Addr               { return addr("server") }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.down.until(t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return nil } // a Write takes no time
func (c *conn) SetDeadline(t time.Time) error      { return c.down.until(t) }

// serverEnd is the same connection as its server has it.
type serverEnd conn

func (s *serverEnd) Read(p []byte) (int, error) { return s.up.read(p) }

// Buffered returns how many bytes Read would return without blocking.
func (s *serverEnd) Buffered() int {
	s.up.mu.Lock()
	defer s.up.mu.Unlock()
	return len(s.up.inbox)
}

func (s *serverEnd) Write(p []byte) (int, error) {
	s.down.send(packet{data: bytes.Clone(p)}, s.link.AnswersLate)
	return len(p), nil
}

func (s *serverEnd) Close() error {
	s.up.fail(net.ErrClosed)
	s.down.send(packet{end: io.EOF}, 0)
	return nil
}

func (s *serverEnd) LocalAddr() net.Addr                { return addr("server") }
func (s *serverEnd) RemoteAddr() net.Addr               { return addr("client") }
func (s *serverEnd) SetReadDeadline(t time.Time) error  { return s.up.until(t) }
func (s *serverEnd) SetWriteDeadline(t time.Time) error { return nil }
func (s *serverEnd) SetDeadline(t time.Time) error      { return s.up.until(t) }

type addr string

func (a addr) Network() string { return "simulated" }
func (a addr) String() string  { return string(a) }
