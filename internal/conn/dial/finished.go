package dial

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// leastDialTimeout keeps usual handshakes within their dials, however short the command timeout is. Otherwise a client that
	// makes a call less often than every keepTime might never connect.
	leastDialTimeout = 3 * time.Second
	// keepTime is how long a connection waits for a dial. It exceeds the pauses between a client's handshakes.
	keepTime = 10 * time.Second
	// maxKept is how many connections to one address may wait.
	maxKept = 16
)

// finishedConn is a connection whose handshake has finished after its dial had ended.
type finishedConn struct {
	conn   net.Conn
	expiry *time.Timer // closes conn; whoever stops it owns conn
}

// finishedConns holds such connections to one address, for the next dials.
type finishedConns chan finishedConn

// finishedByAddr has the finishedConns of each address. The zero value is ready for use.
type finishedByAddr struct{ byAddr sync.Map }

func (f *finishedByAddr) to(addr string) finishedConns {
	kept, _ := f.byAddr.LoadOrStore(addr, make(finishedConns, maxKept))
	return kept.(finishedConns)
}

// put keeps conn for the next dial. No goroutine waits with it, because the dialer isn't told when its client is closed.
func (f finishedConns) put(conn net.Conn) {
	kept := finishedConn{conn, time.AfterFunc(keepTime, func() { _ = conn.Close() })} // it was never used
	select {
	case f <- kept:
	default:
		kept.expiry.Reset(0)
	}
}

// take returns a finished connection, or nil if there is none.
func (f finishedConns) take() net.Conn {
	for {
		select {
		case kept := <-f:
			if kept.expiry.Stop() {
				return kept.conn
			}
		default:
			return nil
		}
	}
}

// await runs a handshake, and returns its result or the connection of an earlier handshake, whichever comes first. It doesn't
// just wait for the earlier one, because that may hang on a machine that has gone off. The handshake goes on after the
// deadline of ctx, but not after a cancellation.
func (f finishedConns) await(ctx context.Context, handshake func(context.Context) (net.Conn, error)) (net.Conn, error) {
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
			if err == nil { // an error is dropped, because the dial has returned
				f.put(conn)
			}
		}
	}()
	for {
		select {
		case got := <-own:
			return got.conn, got.err
		case kept := <-f:
			if kept.expiry.Stop() {
				return kept.conn, nil
			}
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				cancel()
			}
			return nil, ctx.Err()
		}
	}
}
