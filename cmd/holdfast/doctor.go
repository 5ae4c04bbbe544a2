package main

import (
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// replicaTimeout is how long doctor waits for replicas to acknowledge a write.
const replicaTimeout = time.Second

type doctorCmd struct {
	Replicas        int  `placeholder:"N" xor:"replicas" help:"Require N replicas of each primary to acknowledge a write within 1s, as WithReplicas does."`
	WithoutReplicas bool `xor:"replicas" help:"Check a client that waits for no replica, as WithoutReplicas does."`
	Strict          bool `help:"Exit with code 1 after a warning, too."`
	JSON            bool `name:"json" help:"Print one JSON object."`
}

// Help returns the text that kong prints below the summary.
func (doctorCmd) Help() string {
	return `Sends the commands of a lock to every primary, and prints one line per check: connection, tls, version, topology, rights, eviction, persistence, replicas, pubsub and round-trip. What to do follows below. It acquires no lock and leaves no keys behind. Pass --prefix if the ACL user may access only such keys.

A check is ok, skipped (it could not be made), a warning (locks work, with a risk) or failed (locks won't work). --json prints {"ok": true, "checks": [...]}, where each check has a name, a status, a detail and, if there is any, advice.

Exit codes: 0 if locks will work, even with warnings; 64 for a usage error; 69 if Redis or its replica did not reply, or Redis is a replica, has a slot without a primary or rejects writes; 77 if ` + deniedHelp + `; 1 for any other failed check. With --strict a warning gives 1 too, although "ok" stays true. A skipped check never does.

Examples:

  holdfast doctor
  holdfast doctor --prefix app:
  holdfast doctor --json | jq '.checks[] | select(.status != "ok")'`
}

// diagnosis is the output of doctor.
type diagnosis struct {
	OK     bool             `json:"ok"` // locks will work
	Checks []holdfast.Check `json:"checks"`
}

// Run implements the command.
func (c *doctorCmd) Run(p *program) error {
	var opts []holdfast.Option
	switch {
	case c.Replicas < 0:
		return usage("--replicas must not be negative")
	case c.Replicas > 0:
		opts = append(opts, holdfast.WithReplicas(c.Replicas, replicaTimeout))
	case c.WithoutReplicas:
		opts = append(opts, holdfast.WithoutReplicas())
	}
	p.diagnoses = true
	return p.withClient(func(s *session) error {
		checks, err := s.client.Diagnose(s.ctx)
		if err != nil {
			return err
		}
		d := diagnosis{Checks: checks}
		d.OK = d.first(holdfast.CheckFailed) == nil
		if c.JSON {
			err = writeJSON(p.stdout, d)
		} else {
			err = d.write(p.stdout)
		}
		if code := d.exitCode(c.Strict); err == nil && code != 0 {
			return exitError{code: code}
		}
		return err
	}, opts...)
}

// first returns the first check with the given status, or nil.
func (d diagnosis) first(status holdfast.CheckStatus) *holdfast.Check {
	i := slices.IndexFunc(d.Checks, func(c holdfast.Check) bool { return c.Status == status })
	if i < 0 {
		return nil
	}
	return &d.Checks[i]
}

func (d diagnosis) exitCode(strict bool) int {
	switch failed := d.first(holdfast.CheckFailed); {
	case failed == nil && (!strict || d.first(holdfast.CheckWarning) == nil):
		return 0
	case failed == nil:
		return exitFailed
	case errors.Is(failed.Err, holdfast.ErrDenied):
		return exitDenied
	case errors.Is(failed.Err, holdfast.ErrUnavailable):
		return exitUnavailable
	}
	return exitFailed
}

// write writes the checks, the advice and the verdict.
func (d diagnosis) write(w io.Writer) error {
	checks, advice := newTable(w), newTable(w, "CHECK", "WHAT TO DO")
	for _, c := range d.Checks {
		// A detail can have text from the server. Its quotes and backslashes are harmless.
		checks.row(string(c.Status), string(c.Name), strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(escape(c.Detail)))
	}
	err := checks.flush()
	for _, c := range d.Checks {
		if c.Advice != "" {
			advice.row(string(c.Name), c.Advice)
		}
	}
	err = errors.Join(err, advice.flushSection())
	text := "\nLocks will not work.\n"
	if d.OK {
		text = "\nLocks will work.\n"
	}
	_, werr := io.WriteString(w, text)
	return errors.Join(err, werr)
}
