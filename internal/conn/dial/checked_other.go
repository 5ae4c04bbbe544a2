//go:build !unix

package dial

import (
	"crypto/tls"
	"net"

	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// withIdleCheck returns conn, because go-redis checks no idle connection on this system.
func withIdleCheck(conn *tls.Conn, _ net.Conn, _ timeouts.Set) (net.Conn, error) {
	return conn, nil
}
