package dial

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// schemeCheck explains a connection that fails because only one side uses TLS. Redis says nothing in either case: a
// plain port waits for the end of what it takes for a command, and a TLS port closes the connection. So the check
// tries the other protocol on a second connection, which carries no credentials and is never used for commands.
// It leaves an address alone once the URL's scheme has worked there.
type schemeCheck struct {
	worked  sync.Map // has the addresses as keys
	plainAt sync.Map // address -> time.Time at which it replied without TLS to a probe that had waited
}

const (
	// probeAfter is how long a handshake may take before the server is probed. The handshake continues meanwhile.
	probeAfter = 500 * time.Millisecond
	// plainMemory is how long after that further probes don't wait, so that the retries of go-redis fail promptly.
	// It is short because a port may accept both protocols, and the handshake may only have been slow.
	plainMemory = time.Second
	// probeTimeout limits a probe for TLS, which has no caller's context.
	probeTimeout = time.Second
)

var errNoFirstReply = errors.New("the server closed the connection before its first reply; it may be at maxclients; " +
	"if it requires TLS, write rediss://; a proxy that closes it at HELLO, such as twemproxy, isn't supported (see docs/setup.md)")

var errMaxClients = errors.New("the server has reached maxclients: raise it, or use smaller connection pools")

// schemeError matches transport.ErrWrongScheme without wrapping it, because go-redis unwraps the error of a first read.
type schemeError string

func (e schemeError) Error() string { return transport.ErrWrongScheme.Error() + ": " + string(e) }

func (schemeError) Is(target error) bool { return target == transport.ErrWrongScheme }

func errNeedsTLS(addr string) error {
	return schemeError(addr + " requires TLS: write rediss://, rediss+sentinel:// or rediss+cluster://")
}

func errHasNoTLS(addr string) error {
	return schemeError(addr + " doesn't use TLS: write redis://, redis+sentinel:// or redis+cluster://, or use the server's TLS port")
}

func (s *schemeCheck) hasWorked(addr string) bool {
	_, ok := s.worked.Load(addr)
	return ok
}

// handshake runs the TLS handshake. It returns transport.ErrWrongScheme if the server replies without TLS.
func (s *schemeCheck) handshake(ctx context.Context, conn *tls.Conn, addr string) error {
	if s.hasWorked(addr) {
		return conn.HandshakeContext(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	isPlain, delay := make(chan bool), s.probeDelay(addr)
	go func() {
		plain := repliesWithoutTLS(ctx, addr, delay)
		if plain {
			cancel()
		}
		isPlain <- plain
	}()
	err := conn.HandshakeContext(ctx)
	cancel()
	switch plain := <-isPlain; {
	case err == nil:
		s.worked.Store(addr, true)
	case plain:
		if delay > 0 {
			s.plainAt.Store(addr, time.Now())
		}
		return errHasNoTLS(addr)
	case isRecordError(err), isClosedByServer(err): // a proxy may reject the handshake before the probe starts
		return fmt.Errorf("%w (the server may be at maxclients; if it doesn't use TLS, write redis://)", err)
	}
	return err
}

func isRecordError(err error) bool {
	_, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok
}

// isClosedByServer reports whether a read or a write has failed because the server closed or reset the connection.
func isClosedByServer(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	isReset := op != nil && (op.Op == "read" || op.Op == "write") && !op.Timeout() && !errors.Is(err, net.ErrClosed)
	return isReset || errors.Is(err, io.EOF)
}

// probeDelay returns how long a handshake with addr may take before the server is probed.
func (s *schemeCheck) probeDelay(addr string) time.Duration {
	if at, ok := s.plainAt.Load(addr); ok && time.Since(at.(time.Time)) < plainMemory {
		return 0
	}
	return probeAfter
}

// repliesWithoutTLS waits for delay, and then reports whether addr replies to a plain PING before ctx ends.
func repliesWithoutTLS(ctx context.Context, addr string, delay time.Duration) bool {
	if !task.Sleep(delay, ctx.Done()) {
		return false
	}
	conn, err := connectPlain(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // nothing depends on this connection
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := io.WriteString(conn, "*1\r\n$4\r\nPING\r\n"); err != nil {
		return false
	}
	// A TLS port may send "-ERR max number of clients reached" in plain text, so other errors prove nothing.
	var reply [5]byte
	_, err = io.ReadFull(conn, reply[:])
	return err == nil && (string(reply[:]) == "+PONG" || string(reply[:3]) == "-NO") // NOAUTH or NOPERM
}

// watchFirstReply returns a plain connection whose first read explains a server that requires TLS.
func (s *schemeCheck) watchFirstReply(conn net.Conn, addr string) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok || s.hasWorked(addr) {
		return conn
	}
	return &unprovenConn{TCPConn: tcp, check: s, addr: addr}
}

// unprovenConn is a plain connection to an address that had never replied when it was dialed. It embeds the
// concrete type because go-redis checks idle connections through SyscallConn.
type unprovenConn struct {
	*net.TCPConn
	check   *schemeCheck
	addr    string
	replied atomic.Bool
}

// Read implements net.Conn. The first reply is that of HELLO, so no other command has been sent if it fails.
func (c *unprovenConn) Read(p []byte) (int, error) {
	const alertRecord = 21 // no Redis reply starts with this byte
	n, err := c.TCPConn.Read(p)
	if c.replied.Load() {
		return n, err
	}
	switch {
	case n > 0 && p[0] == alertRecord:
		return 0, errNeedsTLS(c.addr)
	case bytes.HasPrefix(p[:n], []byte("-ERR max number of clients")):
		// go-redis would take this for a server without HELLO, and report only the broken pipe of its next command.
		return 0, fmt.Errorf("%w (%w)", io.EOF, errMaxClients)
	case n > 0:
		c.replied.Store(true)
		c.check.worked.Store(c.addr, true)
	case !isClosedByServer(err), c.check.hasWorked(c.addr):
	case repliesWithTLS(c.addr):
		return 0, errNeedsTLS(c.addr)
	default:
		return 0, fmt.Errorf("%w (%w)", err, errNoFirstReply) // go-redis would strip the hint from a single %w
	}
	return n, err
}

// repliesWithTLS reports whether addr answers a TLS handshake with a certificate. No certificate is trusted, so the
// handshake ends there.
func repliesWithTLS(addr string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	conn, err := connectPlain(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // nothing depends on this connection
	err = tls.Client(conn, &tls.Config{ServerName: hostOf(addr), RootCAs: x509.NewCertPool()}).HandshakeContext(ctx)
	_, sentCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	return sentCertificate
}
