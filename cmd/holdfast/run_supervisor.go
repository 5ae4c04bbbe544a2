package main

import (
	"context"
	"fmt"
	"os"
	"time"
)

// The remaining processes of a job aren't our children, so their exit is detected by polling, with backoff.
const (
	minMemberPoll = 5 * time.Millisecond
	maxMemberPoll = 100 * time.Millisecond
)

// jobState says how far the job has been told to stop. It only increases.
type jobState int

const (
	jobRunning  jobState = iota // if the command exits now, its background processes are left alone
	jobSignaled                 // it got a terminating signal; the grace period starts when the command exits
	jobInGrace                  // SIGKILL follows when the grace period ends
	jobKilled                   // it got SIGKILL
)

// supervisor decides when a job is over, and so when its lock may be released.
type supervisor struct {
	run   *command
	grace time.Duration
	warn  func(string) // doesn't block

	state    jobState
	graceEnd <-chan time.Time
}

// wait forwards signals to the job, and stops it when ctx is done. It blocks until the command has exited normally
// or the whole job is gone, and returns the exit code.
func (s *supervisor) wait(ctx context.Context, signals <-chan os.Signal) int {
	exited, lost := s.run.exited, ctx.Done()
	var poll <-chan time.Time
	interval := minMemberPoll
	for {
		select {
		case sig := <-signals:
			s.forward(sig)
		case <-lost:
			lost = nil
			s.stop(context.Cause(ctx))
		case <-s.graceEnd:
			who := "the command"
			if exited == nil {
				who = "the command's remaining processes"
			}
			s.warn(fmt.Sprintf("%s did not exit within %v; %s the job", who, s.grace, killVerb))
			s.kill()
		case <-exited:
			exited = nil
			flushSignals() // Ctrl-C reaches a command in our group at the same time as us
			for len(signals) > 0 {
				s.forward(<-signals)
			}
			s.onExit()
			if s.state == jobRunning {
				return s.run.exitCode()
			}
			poll = time.After(0)
		case <-poll:
			if !s.run.hasMembers() {
				if lost == nil {
					return exitLost
				}
				return s.run.exitCode()
			}
			if s.state == jobKilled {
				s.run.kill() // in a shared group, a process may have forked just before it was killed
			}
			poll, interval = time.After(interval), min(2*interval, maxMemberPoll)
		}
	}
}

func (s *supervisor) forward(sig os.Signal) {
	s.run.forward(sig)
	if isTerminating(sig) {
		s.state = max(s.state, jobSignaled)
	}
}

// stop ends a job that has lost its lock or reached its maximum hold time.
func (s *supervisor) stop(cause error) {
	switch {
	case s.state >= jobInGrace && canTerminate:
		s.warn(fmt.Sprintf("%v; the command's remaining processes are already being stopped", cause))
	case s.grace == 0, !canTerminate:
		s.warn(fmt.Sprintf("%v; %s the command", cause, killVerb))
		s.kill()
	default:
		s.warn(fmt.Sprintf("%v; sending SIGTERM to the command, then SIGKILL after %v", cause, s.grace))
		s.run.terminate()
		s.startGrace()
	}
}

// onExit starts the grace period of the remaining processes, unless the command has exited normally. Processes that
// got a terminating signal aren't signaled again, because many programs skip their cleanup on a second signal.
func (s *supervisor) onExit() {
	interrupted := s.run.terminal.withdraw()
	killedBy := s.run.killedBy()
	switch {
	case s.state >= jobInGrace:
	case s.state == jobSignaled, interrupted, s.run.isFromTerminal(killedBy):
		s.startGrace()
	case killedBy != nil:
		s.run.terminate()
		s.startGrace()
	}
}

func (s *supervisor) startGrace() {
	s.state, s.graceEnd = jobInGrace, time.After(s.grace)
}

func (s *supervisor) kill() {
	s.state = jobKilled
	s.run.kill()
}
