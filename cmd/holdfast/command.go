package main

import (
	"os/exec"
	"runtime"
	"syscall"
)

// command is a running child process.
type command struct {
	cmd    *exec.Cmd
	group  bool // the process leads its own process group
	exited chan struct{}
}

// start starts cmd in its own process group, so that signals also reach its descendants.
// A command that reads from a terminal stays in our group. In its own it would be stopped
// at its first read, and would miss Ctrl-C and Ctrl-Z.
func start(cmd *exec.Cmd) (*command, error) {
	c := &command{cmd: cmd, group: !isTerminal(cmd.Stdin), exited: make(chan struct{})}
	cmd.SysProcAttr = attributes(c.group)
	undo := ignoreSuspend(c.group)
	started := make(chan error)
	go func() {
		// With Pdeathsig, the kernel kills the child when the thread that started it exits.
		// Keep this thread alive for as long as the child runs.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer undo()
		err := cmd.Start()
		if err != nil {
			started <- err
			return
		}
		stopGuard := c.guard()
		started <- nil
		_ = cmd.Wait() // the result is in ProcessState
		stopGuard()
		close(c.exited)
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return c, nil
}

// exitCode returns the exit code as a shell would report it. The process must have exited.
func (c *command) exitCode() int {
	if s, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return exitSignal + int(s.Signal())
	}
	return c.cmd.ProcessState.ExitCode()
}
