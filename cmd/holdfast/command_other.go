//go:build !unix

package main

import (
	"os"
	"syscall"
)

// caughtSignals cancel a wait. They can't be forwarded here, but the console also sends them to the command.
var caughtSignals = []os.Signal{os.Interrupt, syscall.SIGTERM}

func attributes(bool) *syscall.SysProcAttr { return nil }

func ownGroup() *syscall.SysProcAttr { return nil }

func ignoreSuspend(bool) (undo func()) { return func() {} }

func ignoreBrokenPipe() (undo func()) { return func() {} }

func (c *command) guard() (stopGuard func()) { return func() {} }

func (c *command) forward(os.Signal) {}

// terminate kills the command, because this system has no SIGTERM to send.
func (c *command) terminate() { c.kill() }

func (c *command) kill() { _ = c.cmd.Process.Kill() } // fails if it has exited

func (c *command) killRemaining() {}
