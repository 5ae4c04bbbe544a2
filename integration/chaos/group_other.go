//go:build unix && !linux

package main

import "syscall"

// ownGroup shields a process from terminal signals.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
