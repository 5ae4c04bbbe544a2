//go:build !linux

package dial

import "syscall"

const seesAcks = false

func hasUnacked(syscall.RawConn) bool { return false }
