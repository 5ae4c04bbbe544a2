package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// handshakeTimeout is much longer than any call waits. After a stall, Redis may have seconds of handshakes in its queue. If
// clients abandoned theirs, it would spend all its time on handshakes that nobody finishes.
const handshakeTimeout = 15 * time.Second

// slowHandshake is what happens to a TLS handshake at the dial timeout.
type slowHandshake uint8

const (
	// endsWithDial abandons it.
	endsWithDial slowHandshake = iota
	// prolongsDial goes on until handshakeTimeout. go-redis keeps the connection for the next command.
	prolongsDial
	// outlastsDial goes on too, but the dial fails, and the next dial gets the connection; see finished.go. The dial timeout is
	// then at least 3 s.
	outlastsDial
)

func slowHandshakeOf(u *URL) slowHandshake {
	// In a small pool, handshakes with a frozen primary would leave no connection for the next primary, or exceed the limit.
	hasSmallPool := u.Options.MaxActiveConns > 0 && u.Options.MaxActiveConns < redis.DefaultPipelinePoolSize
	switch {
	case !u.UseTLS, u.Options.DialTimeout != 0, hasSmallPool:
		return endsWithDial
	case u.Topology == Cluster: // the reload of the slot map would wait for a frozen node, and no command would find the next primary
		return outlastsDial
	}
	return prolongsDial
}

// startTLS runs the handshake on a new connection. It closes that connection if the handshake fails.
func (d *dialer) startTLS(ctx context.Context, plain net.Conn, addr string) (net.Conn, error) {
	handshake := func(ctx context.Context) (net.Conn, error) {
		conn := tls.Client(plain, d.tlsConfig(hostOf(addr)))
		if err := d.scheme.handshake(ctx, conn, addr); err != nil {
			_ = plain.Close() // the handshake error matters more
			return nil, err
		}
		if !d.checksIdle {
			return conn, nil
		}
		return withIdleCheck(conn, plain, d.timeouts)
	}
	switch d.slowHandshake {
	case prolongsDial:
		longer, cancel := handshakeContext(ctx)
		defer cancel()
		return handshake(longer)
	case outlastsDial:
		return d.finished.to(addr).await(ctx, handshake)
	default:
		return handshake(ctx)
	}
}

// handshakeContext returns a context that ends after handshakeTimeout instead of at the deadline of ctx, or if ctx is canceled before its deadline.
func handshakeContext(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithTimeout(context.WithoutCancel(ctx), handshakeTimeout)
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})
	return longer, func() {
		stop()
		cancel()
	}
}
