package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

// caughtSignals cancel a wait. They can't be forwarded here, but the console also sends them to the command.
var caughtSignals = []os.Signal{os.Interrupt, syscall.SIGTERM}

// canTerminate is false, because there is no signal that asks a process to exit. killVerb is how messages name a kill.
const canTerminate, killVerb = false, "killing"

func attributes(bool) *syscall.SysProcAttr { return nil }

func ownGroup() *syscall.SysProcAttr { return nil }

func ignoreSuspend(bool) (undo func()) { return func() {} }

func ignoreBrokenPipe() (undo func()) { return func() {} }

// guard puts the command into a job object. If that fails, the job is only the command.
func (c *command) guard(warn func(string)) (stopGuard func()) {
	job, err := newJobObject(c.cmd.Process)
	if err != nil {
		if !errors.Is(err, errExited) {
			warn(fmt.Sprintf("only the command itself can be stopped, not the programs that it starts: job object: %v", err))
		}
		return func() {}
	}
	c.job = job
	return func() {
		if err := job.release(); err != nil {
			warn(err.Error())
		}
	}
}

func (c *command) forward(os.Signal) {}

func (c *command) terminate() { c.kill() }

func (c *command) kill() {
	if !c.job.kill() {
		_ = c.cmd.Process.Kill() // fails if it has exited
	}
}

func (c *command) hasMembers() bool { return c.job.isActive() }

func isTerminating(os.Signal) bool { return true }

// isFromTerminal reports whether Ctrl-C has ended the command. It can die before this process gets its own Ctrl-C.
func (c *command) isFromTerminal(os.Signal) bool {
	return windows.NTStatus(c.cmd.ProcessState.ExitCode()) == windows.STATUS_CONTROL_C_EXIT
}

// terminalLoan does nothing, because every process of a console may read from it.
type terminalLoan struct{}

func offerTerminal(int, func(string)) *terminalLoan { return nil }

func (*terminalLoan) withdraw() (interrupted bool) { return false }

func (*terminalLoan) close() {}
