//go:build unix

package dial

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// Before go-redis uses an idle connection, it checks whether the server has closed it, but not with TLS. A release would
// then be written to a dead connection and count as one that may have run, so its retry couldn't tell that the lock was
// lost.
//
// A checkedConn makes that check itself, and then fails the next command before it is written. It doesn't fail the check of
// go-redis, which would replace the connection at once. Those handshakes would bypass the limits of package transport, and
// a fleet would overload Redis with them after a restart.
//
// It also hides its socket. If go-redis saw pending bytes, it would read them as a push notification. That can block on
// a TLS record without data, and its error doesn't say that nothing was sent. The user of a shared client may rely on
// push notifications, so only a client that holdfast has to itself gets such connections.

// checkedConn is a TLS connection that accepts no command once the server has closed it.
type checkedConn struct {
	net.Conn   // not a *tls.Conn, whose NetConn leads to the socket
	socket     syscall.RawConn
	peek       func(fd uintptr) // sets isEmpty; a closure for each check would allocate
	isEmpty    atomic.Bool
	hasReplied atomic.Bool
	isClosed   atomic.Bool   // by the server
	acks       *ackTimer     // nil without the stall timeout
	stall      time.Duration // timeouts.Set.Stall
}

// withIdleCheck returns conn as a checkedConn. plain is the connection below it. With the stall timeout, reads time out
// once a write is overdue and still unacknowledged, until StopAckTimer.
func withIdleCheck(conn *tls.Conn, plain net.Conn, limits timeouts.Set) (net.Conn, error) {
	socket, err := plain.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil, err
	}
	c := &checkedConn{Conn: conn, socket: socket, stall: limits.Stall}
	c.peek = func(fd uintptr) {
		var first [1]byte
		_, _, err := syscall.Recvfrom(int(fd), first[:], syscall.MSG_PEEK)
		c.isEmpty.Store(errors.Is(err, syscall.EAGAIN))
	}
	if limits.Stall > 0 {
		c.acks = &ackTimer{
			timeout:    limits.Overdue,
			hasUnacked: func() bool { return hasUnacked(socket) },
			onDead:     func() { _ = plain.SetReadDeadline(time.Now()) }, // it fails only after Close, which ends a read too
		}
	}
	return c, nil
}

// SetDeadline implements net.Conn. go-redis calls it only to check an idle connection, and so never for a subscription.
//
// Anything to read is then the server's close alert or the end of the stream. Until the first reply it may be a session ticket
// instead. Replacing such a connection would waste a handshake that has ended after its caller left.
func (c *checkedConn) SetDeadline(t time.Time) error {
	if c.hasReplied.Load() && !c.isQuiet() {
		c.isClosed.Store(true)
	}
	return c.Conn.SetDeadline(t)
}

// SetWriteDeadline implements net.Conn. go-redis calls it before it encodes a command. An error of Write would come too late,
// because an encoded command counts as one that may have run.
func (c *checkedConn) SetWriteDeadline(t time.Time) error {
	if c.isClosed.Load() || c.acks.hasExpired() {
		return transport.ErrClosedIdle
	}
	return c.Conn.SetWriteDeadline(t)
}

// isQuiet reports whether the socket is open and has no input. It doesn't block, because no socket of package net does.
func (c *checkedConn) isQuiet() bool { return c.socket.Control(c.peek) == nil && c.isEmpty.Load() }

var errUnacked = &net.OpError{Op: "read", Net: "tcp", Err: os.ErrDeadlineExceeded}

// Read implements net.Conn.
func (c *checkedConn) Read(p []byte) (int, error) {
	if c.acks.hasExpired() { // go-redis may have set another deadline since
		return 0, errUnacked
	}
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.hasReplied.Store(true)
	}
	return n, c.explain(err)
}

// Write implements net.Conn.
func (c *checkedConn) Write(p []byte) (int, error) {
	c.acks.restart()
	n, err := c.Conn.Write(p)
	if !c.hasReplied.Load() && script.IsBrokenConn(err) {
		if alert := c.readAlert(); alert != nil {
			err = fmt.Errorf("%w: %w", err, alert)
		}
	}
	return n, c.explain(err)
}

// readAlert returns the alert with which the server has ended a broken connection, or nil. With TLS 1.3, a server rejects the
// client's certificate after the client's handshake has ended, so the first write can fail before anything has read the
// reason. A read doesn't block on a broken connection.
func (c *checkedConn) readAlert() error {
	_, err := c.Conn.Read(make([]byte, 1))
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return err
	}
	return nil
}

// StopAckTimer implements transport.Socket.
func (c *checkedConn) StopAckTimer() { c.acks.stop() }

// StallTimeout implements transport.Socket.
func (c *checkedConn) StallTimeout() time.Duration {
	if hasUnacked(c.socket) {
		return 0
	}
	return c.stall
}

// Close implements net.Conn. It is no error that the close alert can't be sent to a server that has closed the connection,
// or after keep-alive has failed.
func (c *checkedConn) Close() error {
	c.acks.stop()
	if err := c.Conn.Close(); !script.IsBrokenConn(err) && !script.IsKernelTimeout(err) {
		return err
	}
	return nil
}

// explain marks the error of a connection that the server has closed while it couldn't be checked. The first reply is that of
// HELLO, so no other command has been sent.
func (c *checkedConn) explain(err error) error {
	if !c.hasReplied.Load() && script.IsBrokenConn(err) {
		return fmt.Errorf("%w: %w", transport.ErrClosedByServer, err) // go-redis would strip a single %w
	}
	return err
}
