//go:build unix

package main

import (
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// terminalPoll is how often a job in the background checks for the foreground. No signal announces that change.
	terminalPoll = 250 * time.Millisecond

	// lateStopChecks is how many polls look for stopped processes after a SIGCONT. A process can stop later than that:
	// a program that catches Ctrl-Z stops itself, and on Linux a child whose fork spans both signals gets only the stop.
	lateStopChecks = 20
)

// terminalLoan lets a command in its own process group use the controlling terminal, as for a password prompt.
//
// Only the terminal's foreground group may read from it or change its settings. The kernel stops any other
// group that tries, with SIGTTIN or SIGTTOU. When the kernel stops the command's group in that way, that
// group gets the foreground. Our group, which may contain a pager, gets the foreground back when it is
// stopped in turn. A command that never uses the terminal never gets it. This process doesn't stop,
// because it has to renew the lock.
//
// A nil *terminalLoan does nothing.
type terminalLoan struct {
	tty     int // file descriptor
	group   int // the command's
	witness *witness
	warn    func(string)
	denied  chan os.Signal // SIGTTIN and SIGTTOU for our group
	lent    bool           // the command has had the foreground

	quit, done chan struct{}
}

// offerTerminal lends the controlling terminal to a process group on demand. It returns nil if there is no
// controlling terminal. It calls warn at most once.
func offerTerminal(group int, warn func(string)) *terminalLoan {
	tty, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	w, err := startWitness(group)
	if err != nil {
		_ = unix.Close(tty)
		if groupIsRunning(group) { // some systems refuse to add to a group whose leader has just exited
			warn(fmt.Sprintf("the command can't use the terminal unless that is its stdin: %v", err))
		}
		return nil
	}
	l := &terminalLoan{
		tty: tty, group: group, witness: w, warn: warn,
		denied: make(chan os.Signal, 1), quit: make(chan struct{}), done: make(chan struct{}),
	}
	signal.Notify(l.denied, syscall.SIGTTIN, syscall.SIGTTOU)
	go l.serve()
	return l
}

// serve moves the foreground to the group that needs it, until quit is closed.
func (l *terminalLoan) serve() {
	defer close(l.done)
	explain := sync.OnceFunc(func() {
		l.warn("the command is waiting for the terminal; bring this job to the foreground with fg")
	})
	stops := l.witness.stops
	waiting := false         // for this job to be in the foreground
	checks := lateStopChecks // startWitness has just continued the group
	for {
		var poll <-chan time.Time
		if waiting || checks > 0 {
			poll = time.After(terminalPoll)
		}
		select {
		case <-l.quit:
			return
		case s, ok := <-stops:
			checks = lateStopChecks
			switch {
			case !ok:
				stops = nil
			case s == syscall.SIGTSTP: // Ctrl-Z would leave the terminal with a stopped job that no shell knows
				continueGroup(l.group)
			case s == syscall.SIGTTIN, s == syscall.SIGTTOU:
				if waiting = !l.lend(); waiting {
					// Ask for the foreground as the kernel would. An enclosing run or a shell reacts to this.
					_ = syscall.Kill(0, syscall.SIGTTIN)
				}
			default: // somebody paused the job with SIGSTOP
				checks = 0
			}
		case <-poll:
			if !waiting {
				checks--
				if groupMayBeStopped(l.group) {
					continueGroup(l.group)
				}
			} else if waiting = !l.lend(); waiting {
				explain()
			}
		case s := <-l.denied:
			if !l.reclaim() && s == syscall.SIGTTOU {
				signal.Ignore(s) // under stty tostop, our own write would be restarted forever
			}
		}
	}
}

// lend gives the foreground to the command and continues it. It returns false if it must be called again,
// because this job is in the background.
func (l *terminalLoan) lend() bool {
	// An error means that the terminal has hung up. The command then gets an error too.
	if group, err := l.foreground(); err == nil && group != l.group {
		if group != ourGroup() || l.setForeground(l.group) != nil {
			return false
		}
		l.lent = true
	}
	continueGroup(l.group)
	return true
}

// reclaim returns the foreground to our group if the job has it, and reports whether it did.
func (l *terminalLoan) reclaim() bool {
	group, err := l.foreground()
	// The command may have passed the foreground on to a group that has since been killed.
	if err != nil || !l.lent || group != l.group && groupIsRunning(group) || l.setForeground(ourGroup()) != nil {
		return false
	}
	continueGroup(ourGroup())
	return true
}

func (l *terminalLoan) foreground() (group int, err error) {
	return unix.IoctlGetInt(l.tty, unix.TIOCGPGRP)
}

func (l *terminalLoan) setForeground(group int) error {
	signal.Ignore(syscall.SIGTTOU) // otherwise only the foreground group may do this
	defer signal.Notify(l.denied, syscall.SIGTTOU)
	return unix.IoctlSetPointerInt(l.tty, unix.TIOCSPGRP, group)
}

// withdraw stops lending and removes the witness from the command's group, which stays in the foreground if it is
// there. It reports whether the group has received HUP, INT or QUIT. The terminal sends those only to the
// foreground.
func (l *terminalLoan) withdraw() (interrupted bool) {
	if l == nil {
		return false
	}
	close(l.quit)
	<-l.done
	return l.witness.close()
}

// close takes the foreground back. It must follow withdraw.
func (l *terminalLoan) close() {
	if l == nil {
		return
	}
	l.reclaim()
	signal.Stop(l.denied)
	_ = unix.Close(l.tty)
}
