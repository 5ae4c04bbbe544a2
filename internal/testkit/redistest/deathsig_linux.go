package redistest

import "syscall"

// dieWithParent makes the kernel kill the server if the test binary dies without running its cleanups, as after a
// timeout, a panic or SIGKILL.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
