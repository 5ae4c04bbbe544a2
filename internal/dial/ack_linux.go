package dial

import (
	"net"
	"syscall"
	"time"
)

const hasAckTimeout = true

// tcpUserTimeout is TCP_USER_TIMEOUT, which package syscall lacks on some architectures.
const tcpUserTimeout = 0x12

// setAckTimeout makes reads and writes fail with ETIMEDOUT once sent data has gone unacknowledged for timeout.
func setAckTimeout(conn net.Conn, timeout time.Duration) error {
	socket, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	return socket.Control(func(fd uintptr) {
		// A sandbox may refuse the option. The connection works all the same, and the read timeout ends it if it dies.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(timeout.Milliseconds()))
	})
}
