package main

import "syscall"

// dieWithParent makes the kernel kill the command if this process dies.
// Nothing would renew its lock after that, or stop it when the lock is lost.
func dieWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
