package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/rlock"
)

// killTime is how long the lock is kept for a job that got SIGKILL after --at-most. Only a process that is
// stuck in the kernel or belongs to another user takes longer to exit.
const killTime = 5 * time.Second

// defaultLease lets a job outlast an outage of about 17 s, although it is stopped before its lease ends.
const defaultLease = 45 * time.Second

type runCmd struct {
	Wait                waitFlag       `placeholder:"D" help:"Wait up to D for the lock (30s, 1h30m), or without a limit (--wait forever). Default: try once."`
	AtLeast             time.Duration  `placeholder:"D" help:"Keep the lock reserved for at least D from the start of COMMAND, even if it exits sooner. Use this for a job in the crontab of several machines."`
	AtMost              time.Duration  `placeholder:"D" help:"Terminate COMMAND if it is still running after D. The lock is released when its process group has exited, at the latest 5s after --grace. Unlike with --lease, the lock is free soon if this machine dies."`
	Quiet               bool           `short:"q" help:"If the lock is held or reserved, print nothing and exit with 0. Errors are still reported."`
	Lease               *time.Duration `placeholder:"D" xor:"lease" help:"Use a fixed lease of D, without renewal. COMMAND is terminated if it is still running when the lease expires."`
	Watchdog            *time.Duration `placeholder:"D" xor:"lease" help:"Use a lease of D, renewed every D/3 while COMMAND runs. If this machine dies, the lock expires within D. Default: 45s."`
	Grace               time.Duration  `default:"10s" placeholder:"D" help:"Time that the processes of COMMAND get to exit before SIGKILL. If renewals fail on Unix, it begins before the lease ends, by at most a third of the lease. During any time beyond that, or after any other loss, another process may hold the lock. 0s kills immediately. Default: ${default}."`
	WithoutReplicas     bool           `help:"Wait for no replica. A failover can then give the lock to a second holder. Default: wait for every replica that keeps up."`
	WithoutRestartPause bool           `help:"Take the lock at once after Redis has restarted. If Redis has lost the lock, two holders can then overlap for about a second. Default: pause for 3s."`
	Name                string         `arg:"" type:"name" help:"Name of the lock."`
	Command             []string       `arg:"" passthrough:"partial" help:"Command and its arguments, preferably after --."`
}

//go:embed run_help.txt
var runHelp string

// Help returns the text that kong prints below the summary.
func (runCmd) Help() string { return runHelp }

// waitFlag is a duration or "forever".
type waitFlag struct {
	forever bool
	limit   time.Duration
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (w *waitFlag) UnmarshalText(text []byte) error {
	if string(text) == "forever" {
		w.forever = true
		return nil
	}
	d, err := time.ParseDuration(string(text))
	if err != nil || d < 0 {
		return fmt.Errorf("invalid value %q: %s, or forever", text, durationAdvice(string(text)))
	}
	w.limit = d
	return nil
}

// Run implements the command.
func (c *runCmd) Run(p *program) error {
	cmd, err := c.prepare(p)
	if err != nil {
		return err
	}
	client, err := c.open(p)
	if err != nil {
		return err
	}
	defer client.Close()

	defer ignoreBrokenPipe()()
	signals, stop := catchSignals()
	defer stop()
	hold, err := c.acquire(p, client, signals)
	switch {
	case err != nil && c.Quiet && codeOf(err) == exitBusy:
		return nil
	case err != nil:
		return adviseOnTimeout(err)
	}
	usual, _ := holdfast.HoldOf(hold.Context(), p.readingsOf(c.Name).usual)
	cmd.Env = p.env.with(map[string]string{
		"HOLDFAST_NAME":  usual.Name(),
		"HOLDFAST_OWNER": usual.Owner(),
		"HOLDFAST_OUTER": strings.Join(p.outerOwners(), " "),
	})
	err = c.supervise(p, cmd, hold, usual.Owner(), signals)
	return release(p, client, hold, err)
}

// prepare validates everything that doesn't need Redis, so that a mistyped command fails
// before it waits for the lock.
func (c *runCmd) prepare(p *program) (*exec.Cmd, error) {
	words := c.Command
	if words[0] == "--" { // kong keeps the -- in a passthrough argument
		words = words[1:]
	}
	switch {
	case len(words) == 0:
		return nil, usage("missing command: use holdfast run NAME -- COMMAND ... (see holdfast run --help)")
	case c.AtLeast != 0 && c.AtLeast < time.Millisecond:
		return nil, usage("--at-least %v: must be at least 1ms (see holdfast run --help)", c.AtLeast)
	case c.AtMost != 0 && c.AtMost < time.Millisecond:
		return nil, usage("--at-most %v: must be at least 1ms (see holdfast run --help)", c.AtMost)
	case c.Grace < 0:
		return nil, usage("--grace %v: must not be negative (see holdfast run --help)", c.Grace)
	case p.redisURL() == "":
		return nil, errNoURL
	case slip.PrefixCause(p.prefix) != "":
		return nil, usage("--prefix %q: the prefix has %s, so processes with the clean prefix would lock other keys; correct it. "+
			"If running processes have this prefix, stop them first, or move it into NAME", p.prefix, slip.PrefixCause(p.prefix))
	}
	cmd := exec.Command(words[0], words[1:]...)
	if _, err := exec.LookPath(words[0]); err != nil {
		return nil, startError(words[0], err)
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = p.stdin, p.stdout, p.stderr
	return cmd, nil
}

func (c *runCmd) open(p *program) (*holdfast.Client, error) {
	opts := []holdfast.Option{p.allowForSlowRedis(context.Background(), asURLAllows), holdfast.WithLease(c.renewedLease())}
	if c.WithoutReplicas {
		opts = append(opts, holdfast.WithoutReplicas())
	}
	if c.WithoutRestartPause {
		opts = append(opts, holdfast.WithoutRestartPause())
	}
	if p.verbose {
		opts = append(opts, holdfast.WithLogger(p.logger()))
	} else { // a client without a logger reports a slow wait only after 10 s, so a brief failover prints nothing
		slog.SetDefault(p.logger())
	}
	return holdfast.Open(p.redisURL(), append(opts, holdfast.WithPrefix(p.prefix))...)
}

func (c *runCmd) renewedLease() time.Duration {
	if c.Watchdog != nil {
		return *c.Watchdog
	}
	return defaultLease
}

// acquire acquires the lock unless a signal arrives first. If both happen, it releases the lock again.
func (c *runCmd) acquire(p *program, client *holdfast.Client, signals <-chan os.Signal) (*holdfast.Hold, error) {
	opts := []rlock.Option{rlock.MayStay(c.AtLeast)}
	if c.AtMost > 0 { // supervise begins to stop the command earlier, so that it doesn't overlap with the next one
		opts = append(opts, holdfast.AtMost(max(c.AtMost+c.Grace+killTime, c.AtMost)))
	}
	if c.Lease != nil {
		opts = append(opts, holdfast.Lease(*c.Lease))
	}
	ctx, finish := interruptible(signals)
	r := p.readingsOf(c.Name)
	p.warnSelfDeadlock(ctx, client, r)
	stop := func() {}
	if !c.Quiet && (c.Wait.forever || c.Wait.limit > 0) {
		stop = p.showWait(client, r)
	}
	hold, err := c.lockReadings(ctx, client, r, opts)
	stop()
	if sig := finish(); sig != nil {
		if err == nil {
			err = hold.Unlock(context.Background())
		}
		if errors.Is(err, context.Canceled) {
			err = nil // caused by the signal
		}
		return nil, errors.Join(sig, err)
	}
	return hold, err
}

// lockReadings locks both readings of the name, because the holder that the user means may have either. It skips the added
// reading if that is denied or isn't a lock.
func (c *runCmd) lockReadings(ctx context.Context, client *holdfast.Client, r readings, opts []rlock.Option) (hold *holdfast.Hold, err error) {
	usual := client.Lock(r.usual)
	var candidates []holdfast.Locker
	if r.added != "" {
		candidates = append(candidates, client.MultiLock(usual, client.Lock(r.added)), client.MultiLock(usual, client.RWLock(r.added).Write()))
	}
	start, left := time.Now(), c.Wait.limit
	for _, l := range append(candidates, usual) {
		if c.Wait.forever {
			hold, err = l.Lock(ctx, opts...)
		} else {
			hold, err = l.TryLock(ctx, append(opts, holdfast.Wait(left))...)
		}
		if !isUnusable(err) {
			break
		}
		left = (c.Wait.limit - time.Since(start)).Truncate(time.Second / 10)
	}
	return hold, err
}

// supervise runs the command, forwards signals to it, and stops it if the lock is lost.
// It always returns an exitError.
func (c *runCmd) supervise(p *program, cmd *exec.Cmd, hold *holdfast.Hold, owner string, signals <-chan os.Signal) error {
	var printer sync.WaitGroup // a blocked stderr must not delay stopping the command
	defer printer.Wait()
	messages := make(chan string, 6) // at most six messages are sent
	defer close(messages)
	printer.Go(func() {
		for line := range messages {
			p.warnf("%s", line)
		}
	})
	warn := func(line string) { messages <- line }
	run, err := start(cmd, owner, warn)
	if err != nil {
		return startError(cmd.Path, withScriptAdvice(cmd.Path, err))
	}
	defer run.close()
	if c.AtLeast > 0 { // only now: if the command can't start, another machine may run the job
		if err := hold.AtLeast(c.AtLeast); err != nil {
			warn(err.Error())
		}
	}
	ctx := hold.Context() // only a loss cancels it
	if c.Lease == nil && canTerminate {
		var stop func()
		ctx, stop = untilNearExpiry(hold, min(c.Grace, c.renewedLease()/3))
		defer stop()
	}
	if c.AtMost > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.AtMost, fmt.Errorf("the command has reached the maximum hold time of %v", c.AtMost))
		defer cancel()
	}
	s := supervisor{run: run, grace: c.Grace, warn: warn}
	code := s.wait(ctx, signals)
	if code != 0 && endsWithCR(firstLine(cmd.Path)) { // the interpreter has started, but got the CR in its argument
		warn(cmd.Path + ": " + crAdvice)
	}
	return exitError{code: code}
}

// release releases the hold and returns the final result. A lost lock overrides the command's
// exit code, because the command ran unprotected for a while.
func release(p *program, client *holdfast.Client, hold *holdfast.Hold, runErr error) error {
	err := hold.Unlock(context.Background())
	// Shutdown waits for a release that runs in the background. That happens after --at-most, and after
	// Redis has rejected a release, as during a password rotation.
	if errors.Is(err, holdfast.ErrDenied) && client.Shutdown(context.Background()) == nil {
		err = nil
	} else if errors.Is(err, holdfast.ErrHeldTooLong) {
		if err := client.Shutdown(context.Background()); err != nil {
			p.warnf("%v", err)
		}
	}
	var exit exitError
	lossReported := errors.As(runErr, &exit) && exit.code == exitLost
	switch {
	case err == nil || lossReported:
		return runErr
	case errors.Is(err, holdfast.ErrLost):
		return exitError{exitLost, fmt.Errorf("%w; the lock was lost before the command exited", err)}
	default:
		p.warnf("%v; the lock expires within its lease, or after --at-least if that is longer", err)
		return runErr
	}
}
