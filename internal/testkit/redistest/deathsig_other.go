//go:build !linux

package redistest

import "syscall"

// dieWithParent returns nil, because only Linux has a parent-death signal. On other systems, killing a test binary
// leaves its servers running.
func dieWithParent() *syscall.SysProcAttr { return nil }
