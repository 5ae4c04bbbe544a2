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

// attributes puts the command in its own process group if group is set.
// On Linux it also makes the command die with this process.
func attributes(group bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: group}
	dieWithParent(a)
	return a
}

// ownGroup shields a process from the signals that a terminal sends to our group.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// ignoreSuspend ignores Ctrl-Z if the command is in another process group. Otherwise
// this process would stop renewing the lock while the command keeps running.
func ignoreSuspend(group bool) (undo func()) {
	if !group {
		return func() {}
	}
	return ignore(syscall.SIGTSTP)
}

// ignoreBrokenPipe makes a write to a closed stderr fail instead of killing this process.
func ignoreBrokenPipe() (undo func()) { return ignore(syscall.SIGPIPE) }

func ignore(s os.Signal) (undo func()) {
	ignored := make(chan os.Signal, 1) // not signal.Ignore, which the command would inherit
	signal.Notify(ignored, s)
	return func() { signal.Stop(ignored) }
}

// guard kills the command's process group if this process dies. It starts a shell that waits for EOF
// on a pipe that only this process keeps open. Without /bin/sh, only dieWithParent applies.
func (c *command) guard() (stopGuard func()) {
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

// forward sends a signal that this process received to the command.
func (c *command) forward(s os.Signal) {
	n, ok := s.(syscall.Signal)
	// The terminal sends these two to its whole process group.
	alreadyDelivered := !c.group && (n == syscall.SIGINT || n == syscall.SIGQUIT)
	if ok && !alreadyDelivered {
		c.send(n)
	}
}

// terminate sends SIGTERM, and then SIGCONT so that a stopped process handles it.
func (c *command) terminate() {
	c.send(syscall.SIGTERM)
	c.send(syscall.SIGCONT)
}

func (c *command) kill() { c.send(syscall.SIGKILL) }

// killRemaining kills the processes that remain in the command's group after it has exited.
func (c *command) killRemaining() {
	if c.group {
		c.kill()
	}
}

// send signals the command or its group. It ignores the error, which means that no process remains.
func (c *command) send(s syscall.Signal) {
	pid := c.cmd.Process.Pid
	if c.group {
		pid = -pid
	}
	_ = syscall.Kill(pid, s)
}
