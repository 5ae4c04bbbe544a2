package dial

import (
	"syscall"
	"unsafe"
)

const seesAcks = true

// hasUnacked reports whether the peer has yet to acknowledge data of a socket. It returns false if the socket is closed, or
// if a sandbox refuses the query. The read timeout then ends a dead connection.
func hasUnacked(socket syscall.RawConn) bool {
	var bytes int32
	var errno syscall.Errno
	err := socket.Control(func(fd uintptr) {
		_, _, errno = syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&bytes)))
	})
	return err == nil && errno == 0 && bytes > 0
}
