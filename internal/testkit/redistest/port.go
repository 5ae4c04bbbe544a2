package redistest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// These ports are below the ephemeral ranges, so that no outgoing connection takes the port of a server that is down.
// A cluster node also binds its port + busOffset, which is outside the range.
const (
	busOffset        = 10000
	portMin, portMax = 10240, 10240 + busOffset
)

// reservation keeps a TCP port from the other tests on this machine, whether or not anything listens on it. It is the
// UDP socket with the same number: only one process can bind that, and the system frees it when the process dies.
type reservation struct {
	port   int
	socket net.PacketConn
}

// ReservePort returns a port on 127.0.0.1 where nothing listens. No other test gets it until this one has ended, not
// even in another test binary.
func ReservePort(tb testing.TB) int {
	tb.Helper()
	r, err := reserveAny()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(r.release)
	return r.port
}

func reserveAny() (r reservation, err error) {
	for range 200 {
		if r, err = reserve(portMin + rand.IntN(portMax-portMin)); err == nil {
			return r, nil
		}
	}
	return r, fmt.Errorf("redistest: no free port: %w", err)
}

// reserve fails if port is reserved or in use.
func reserve(port int) (reservation, error) {
	socket, err := net.ListenPacket("udp4", loopback(port))
	if err != nil {
		return reservation{}, err
	}
	if err := errors.Join(tryListen(port), tryListen(port+busOffset)); err != nil {
		return reservation{}, errors.Join(err, socket.Close())
	}
	return reservation{port, socket}, nil
}

func (r reservation) release() { _ = r.socket.Close() } // fails only if it is released already

func tryListen(port int) error {
	l, err := net.Listen("tcp4", loopback(port))
	if err != nil {
		return err
	}
	return l.Close()
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
