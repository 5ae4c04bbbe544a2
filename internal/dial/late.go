package dial

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// After a stall, Redis may have seconds of TLS handshakes in its queue. If clients abandoned theirs, it would spend all its
// time on handshakes that nobody finishes. But a dial must end soon: while it lasts, it takes up a place in the pool, and a
// cluster client doesn't ask the next node for the slot map. So a handshake outlasts its dial, and the next dial gets its
// connection.

const (
	// handshakeTimeout is much longer than any call waits.
	handshakeTimeout = 15 * time.Second
	// lateConnTime is how long a connection waits for a dial. It exceeds the pauses between a client's handshakes.
	lateConnTime = 10 * time.Second
	// maxLateConns is how many connections to one address may wait.
	maxLateConns = 16
)

// lateConn is a connection whose dial has ended without it.
type lateConn struct {
	conn   net.Conn
	expiry *time.Timer // closes conn; whoever stops it owns conn
}

// lateConns holds the late connections to one address.
type lateConns chan lateConn

// lateConnsByAddr has the lateConns of each address. The zero value is ready for use.
type lateConnsByAddr struct{ byAddr sync.Map }

func (l *lateConnsByAddr) to(addr string) lateConns {
	late, _ := l.byAddr.LoadOrStore(addr, make(lateConns, maxLateConns))
	return late.(lateConns)
}

// put keeps conn for the next dial. No goroutine waits with it, because the dialer isn't told when its client is closed.
func (l lateConns) put(conn net.Conn) {
	late := lateConn{conn, time.AfterFunc(lateConnTime, func() { _ = conn.Close() })} // it was never used
	select {
	case l <- late:
	default:
		late.expiry.Reset(0)
	}
}

// take returns a late connection, or nil if there is none.
func (l lateConns) take() net.Conn {
	for {
		select {
		case late := <-l:
			if late.expiry.Stop() {
				return late.conn
			}
		default:
			return nil
		}
	}
}

// await runs a handshake, and returns its result or the connection of an earlier handshake, whichever comes first. It doesn't
// just wait for the earlier one, because the address may have moved to another server since. The handshake goes on after the
// deadline of ctx, but not after a cancellation.
func (l lateConns) await(ctx context.Context, handshake func(context.Context) (net.Conn, error)) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	own, hasReturned := make(chan result), make(chan struct{})
	defer close(hasReturned)
	longer, cancel := context.WithTimeout(context.WithoutCancel(ctx), handshakeTimeout)
	go func() {
		defer cancel()
		conn, err := handshake(longer)
		select {
		case own <- result{conn, err}:
		case <-hasReturned:
			if err == nil { // a lasting error is reported by the next dial
				l.put(conn)
			}
		}
	}()
	for {
		select {
		case got := <-own:
			return got.conn, got.err
		case late := <-l:
			if late.expiry.Stop() {
				return late.conn, nil
			}
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				cancel()
			}
			return nil, ctx.Err()
		}
	}
}
