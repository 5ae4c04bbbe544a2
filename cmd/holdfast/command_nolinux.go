//go:build unix && !linux

package main

import "syscall"

// dieWithParent does nothing. It is implemented only for Linux.
func dieWithParent(*syscall.SysProcAttr) {}
