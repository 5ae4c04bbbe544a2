package main

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

// command is a running child process. Its job is the command and those of its descendants that
// stay in the process group in which it started, or on Windows in its job object.
type command struct {
	cmd    *exec.Cmd
	group  bool // the process leads its own process group
	exited chan struct{}

	// These identify the job in a process group that it shares with us.
	owner   string       // the holder ID, which is in the job's environment
	members map[int]bool // the process IDs that the last search found

	job      jobObject     //nolint:unused // on Windows
	terminal *terminalLoan // nil if there is no terminal to lend
	undo     []func()
}

// start starts cmd in its own process group, so that signals also reach its descendants.
// A command whose stdin is a terminal stays in our group, where it shares the terminal with
// the rest of a pipeline and gets Ctrl-C and Ctrl-Z. The caller must call close.
func start(cmd *exec.Cmd, owner string, warn func(string)) (*command, error) {
	c := &command{cmd: cmd, group: !isTerminal(cmd.Stdin), owner: owner, exited: make(chan struct{})}
	cmd.SysProcAttr = attributes(c.group)
	c.undo = append(c.undo, ignoreSuspend(c.group))
	started := make(chan error)
	go func() {
		// With Pdeathsig, the kernel kills the child when the thread that started it exits.
		// Keep this thread alive for as long as the child runs.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if err != nil {
			started <- err
			return
		}
		c.undo = append(c.undo, c.guard(warn))
		if c.group {
			c.terminal = offerTerminal(cmd.Process.Pid, warn)
		}
		started <- nil
		_ = cmd.Wait() // the result is in ProcessState
		close(c.exited)
	}()
	if err := <-started; err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// close takes back the terminal and stops guarding the job. Processes that remain are left alone.
func (c *command) close() {
	c.terminal.close()
	for _, undo := range c.undo {
		undo()
	}
}

// killedBy returns the signal that killed the process, or nil. The process must have exited.
func (c *command) killedBy() os.Signal {
	if s, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return s.Signal()
	}
	return nil
}

// exitCode returns the exit code as a shell would report it. The process must have exited.
func (c *command) exitCode() int {
	if s, ok := c.killedBy().(syscall.Signal); ok {
		return exitSignal + int(s)
	}
	return c.cmd.ProcessState.ExitCode()
}
