package dial

import (
	"syscall"
	"unsafe"
)

// seesAcks reports whether the kernel tells if a socket has unacknowledged data. A sandbox such as gVisor doesn't. Without a
// socket to ask about, it returns false too, which only shortens a timeout.
func seesAcks() bool {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer func() { _ = syscall.Close(fd) }() // it was never connected
	_, ok := unackedBytes(uintptr(fd))
	return ok
}

// hasUnacked reports whether the peer has yet to acknowledge data of a socket. It returns false if the socket is closed.
func hasUnacked(socket syscall.RawConn) bool {
	var bytes int32
	err := socket.Control(func(fd uintptr) { bytes, _ = unackedBytes(fd) }) // the kernel has answered seesAcks
	return err == nil && bytes > 0
}

func unackedBytes(fd uintptr) (bytes int32, ok bool) {
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&bytes)))
	return bytes, errno == 0
}
