package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/windows"
)

// jobObject has the command and its descendants. Windows kills them if this process dies. The zero value has no process.
type jobObject struct{ handle windows.Handle }

// errExited means that a process has exited before it could join a job object.
var errExited = errors.New("the process has exited")

// newJobObject returns a job object with the given process. A child that it has already started escapes.
func newJobObject(process *os.Process) (jobObject, error) {
	handle, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return jobObject{}, err
	}
	j := jobObject{handle}
	if err = j.setLimits(windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE); err == nil {
		err = j.assign(process)
	}
	if err != nil {
		return jobObject{}, errors.Join(err, windows.CloseHandle(handle))
	}
	return j, nil
}

func (j jobObject) assign(process *os.Process) (err error) {
	handleErr := process.WithHandle(func(h uintptr) {
		if err = windows.AssignProcessToJobObject(j.handle, windows.Handle(h)); err == nil {
			return
		}
		if event, waitErr := windows.WaitForSingleObject(windows.Handle(h), 0); waitErr == nil && event == windows.WAIT_OBJECT_0 {
			err = errExited
		}
	})
	return errors.Join(handleErr, err)
}

// setLimits replaces the limits. A process may always leave the job object on request, as setsid allows on Unix.
func (j jobObject) setLimits(flags uint32) error {
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = flags | windows.JOB_OBJECT_LIMIT_BREAKAWAY_OK
	defer pin(&limits)()
	_, err := windows.SetInformationJobObject(j.handle, windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	return err
}

// kill begins to end all processes, and reports whether it has.
func (j jobObject) kill() bool {
	return j.handle != 0 && windows.TerminateJobObject(j.handle, 1) == nil
}

// isActive reports whether a process is left.
func (j jobObject) isActive() bool {
	var accounting struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		_               [4]int64
		_, _            uint32
		activeProcesses uint32
		_               uint32
	}
	defer pin(&accounting)()
	return j.handle != 0 && windows.QueryInformationJobObject(j.handle, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&accounting)), uint32(unsafe.Sizeof(accounting)), nil) == nil && accounting.activeProcesses > 0
}

// release closes the job object, and leaves its processes running.
func (j jobObject) release() error {
	if err := errors.Join(j.setLimits(0), windows.CloseHandle(j.handle)); err != nil {
		return fmt.Errorf("the command's background processes may have been killed: %w", err)
	}
	return nil
}

// pin keeps a value in place while package windows has its address as a number.
func pin[T any](value *T) (unpin func()) {
	var pinner runtime.Pinner
	pinner.Pin(value)
	return pinner.Unpin
}
