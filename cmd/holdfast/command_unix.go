//go:build unix

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
)

// caughtSignals cancel a wait, and are forwarded to a running command.
var caughtSignals = []os.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
}

// canTerminate is true, because SIGTERM asks a process to exit. killVerb is how messages name a kill.
const canTerminate, killVerb = true, "sending SIGKILL to"

// jobObject exists only on Windows.
type jobObject struct{} //nolint:unused // command has such a field

// attributes puts the command in its own process group if group is set.
// On Linux it also makes the command die with this process.
func attributes(group bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: group}
	dieWithParent(a)
	return a
}

// ownGroup shields a process from the signals that a terminal sends to our group.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// ignoreSuspend keeps the terminal from stopping this process if the command is in another process group.
// Otherwise this process would stop renewing the lock while the command keeps running.
// The command starts with the default actions for these signals, even if we inherited them as ignored,
// as in a shell's command substitution. terminalLoan relies on that.
func ignoreSuspend(group bool) (undo func()) {
	if !group {
		return func() {}
	}
	stop := ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	return func() {
		stop()
		signal.Ignore(syscall.SIGTTIN, syscall.SIGTTOU) // the lock has yet to be released, and no process will inherit this
	}
}

// ignoreBrokenPipe makes a write to a closed stderr fail instead of killing this process.
func ignoreBrokenPipe() (undo func()) { return ignore(syscall.SIGPIPE) }

func ignore(signals ...os.Signal) (undo func()) {
	ignored := make(chan os.Signal, 1) // not signal.Ignore, which the command would inherit
	signal.Notify(ignored, signals...)
	return func() { signal.Stop(ignored) }
}

// guard kills the command's process group if this process dies. It starts a shell that waits for EOF
// on a pipe that only this process keeps open. Without /bin/sh, only dieWithParent applies.
func (c *command) guard(func(string)) (stopGuard func()) {
	if !c.group {
		return func() {}
	}
	sh := exec.Command("/bin/sh", "-c", `read -r _; kill -s KILL -- "-$1"`, "holdfast-guard", strconv.Itoa(c.cmd.Process.Pid))
	sh.SysProcAttr = ownGroup()
	if _, err := sh.StdinPipe(); err != nil || sh.Start() != nil {
		return func() {}
	}
	return func() {
		_ = sh.Process.Kill() // fails if it has already exited
		_ = sh.Wait()         // closes the pipe; the error reports the kill
	}
}

// isTerminating reports whether s asks a job to exit. USR1 and USR2 mean whatever the command defines.
func isTerminating(s os.Signal) bool {
	return s == syscall.SIGHUP || s == syscall.SIGINT || s == syscall.SIGQUIT || s == syscall.SIGTERM
}

// isFromTerminal reports whether s is taken to come from a key press, which signals both us and the job.
func (c *command) isFromTerminal(s os.Signal) bool {
	return !c.group && (s == syscall.SIGINT || s == syscall.SIGQUIT)
}

// forward passes on a signal that this process received.
func (c *command) forward(s os.Signal) {
	n, ok := s.(syscall.Signal)
	switch {
	case !ok, c.isFromTerminal(s):
	case isTerminating(s):
		c.send(n, syscall.SIGCONT) // a stopped process handles no signal
	case c.group:
		c.send(n)
	default:
		_ = c.cmd.Process.Signal(n) // fails if it has exited
	}
}

func (c *command) terminate() { c.forward(syscall.SIGTERM) }

func (c *command) kill() { c.send(syscall.SIGKILL) }

// send signals the whole job. It ignores errors: the process has exited, or it belongs to another user and is waited for.
func (c *command) send(signals ...syscall.Signal) {
	if c.group {
		for _, s := range signals {
			_ = syscall.Kill(-c.cmd.Process.Pid, s)
		}
		return
	}
	members := c.findMembers() // first, while their parents are alive
	for _, s := range signals {
		_ = c.cmd.Process.Signal(s)
		for pid := range members {
			_ = syscall.Kill(pid, s)
		}
	}
}
