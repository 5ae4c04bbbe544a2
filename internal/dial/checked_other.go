//go:build !unix

package dial

import (
	"crypto/tls"
	"net"
	"time"
)

// withIdleCheck returns conn, because go-redis checks no idle connection on this system.
func withIdleCheck(conn *tls.Conn, _ net.Conn, _, _ time.Duration) (net.Conn, error) {
	return conn, nil
}
