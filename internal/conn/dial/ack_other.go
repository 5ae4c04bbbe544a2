//go:build !linux

package dial

import "syscall"

// seesAcks reports whether the kernel tells if a socket has unacknowledged data. Only Linux is asked.
func seesAcks() bool { return false }

func hasUnacked(syscall.RawConn) bool { return false }
