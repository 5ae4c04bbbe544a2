//go:build unix

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
)

// steering are the signals that are passed on to the command.
var steering = []os.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
}

// attributes asks for a process group, and for an end together with us where
// the system offers that.
func attributes(group bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: group}
	dieWithParent(a)
	return a
}

// ownGroup keeps a process out of what a terminal sends to ours.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// keepRunning lets Ctrl-Z pass us by where it doesn't reach the command: we
// would stop renewing the lock that the command goes on to rely on.
func keepRunning(group bool) (undo func()) {
	if !group {
		return func() {}
	}
	return ignore(syscall.SIGTSTP)
}

// surviveClosedPipes makes a write to a stderr without a reader fail, instead of ending this process.
func surviveClosedPipes() (undo func()) { return ignore(syscall.SIGPIPE) }

func ignore(s os.Signal) (undo func()) {
	ignored := make(chan os.Signal, 1) // not signal.Ignore, which the command would inherit
	signal.Notify(ignored, s)
	return func() { signal.Stop(ignored) }
}

// guard has the command's process group killed if this process dies: a shell waits for the end of a
// pipe that only we keep open. Where there is no shell, dieWithParent is all there is.
func (c *command) guard() (dismiss func()) {
	if !c.group {
		return func() {}
	}
	sh := exec.Command("/bin/sh", "-c", `read -r _; kill -s KILL -- "-$1"`, "holdfast-guard", strconv.Itoa(c.cmd.Process.Pid))
	sh.SysProcAttr = ownGroup()
	if _, err := sh.StdinPipe(); err != nil || sh.Start() != nil {
		return func() {}
	}
	return func() {
		_ = sh.Process.Kill() // fails if somebody else has ended it
		_ = sh.Wait()         // says that it was killed, and closes the pipe
	}
}

// passOn sends a signal that we got to the command. What a terminal sends its
// whole process group has reached a command in there already.
func (c *command) passOn(s os.Signal) {
	if n, ok := s.(syscall.Signal); ok && (c.group || n != syscall.SIGINT && n != syscall.SIGQUIT) {
		c.send(n)
	}
}

// terminate asks the command to end; SIGCONT lets it hear that if it is stopped.
func (c *command) terminate() {
	c.send(syscall.SIGTERM)
	c.send(syscall.SIGCONT)
}

func (c *command) kill() { c.send(syscall.SIGKILL) }

// killRest ends what a command that has ended left behind in its group.
func (c *command) killRest() {
	if c.group {
		c.kill()
	}
}

// send ignores its error, which is that nobody is left.
func (c *command) send(s syscall.Signal) {
	pid := c.cmd.Process.Pid
	if c.group {
		pid = -pid
	}
	_ = syscall.Kill(pid, s)
}
