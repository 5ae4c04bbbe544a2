package main

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

// alarm lets one goroutine sleep precisely. It is a timerfd, because on Linux Go's timers are up to a millisecond
// late in an idle process.
type alarm struct {
	fd   uintptr
	file *os.File
}

func newAlarm() (*alarm, error) {
	const clockMonotonic = 1
	fd, _, errno := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno != 0 {
		return nil, os.NewSyscallError("timerfd_create", errno)
	}
	return &alarm{fd: fd, file: os.NewFile(fd, "timerfd")}, nil
}

// sleep blocks for d, which must be positive.
func (a *alarm) sleep(d time.Duration) error {
	setting := [2]syscall.Timespec{1: syscall.NsecToTimespec(d.Nanoseconds())} // the interval, and the first expiry
	if _, _, errno := syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, a.fd, 0, uintptr(unsafe.Pointer(&setting)), 0, 0, 0); errno != 0 {
		return os.NewSyscallError("timerfd_settime", errno)
	}
	var expiries [8]byte
	_, err := a.file.Read(expiries[:])
	return err
}

func (a *alarm) Close() error { return a.file.Close() }
