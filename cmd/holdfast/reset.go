package main

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

type resetCmd struct {
	Key  bool   `help:"NAME is a key of the rate limit middleware, such as a customer's ID, an address without its port, or the /64 prefix of an IPv6 address. Reset its quota under every policy."`
	JSON bool   `name:"json" help:"Print the previous state of each quota, as inspect does."`
	Name string `arg:"" type:"name" help:"Name of the quota."`
}

// Help returns the text that kong prints below the summary.
func (resetCmd) Help() string {
	return `Forgets what is used of the quota NAME, ends its pause, and prints its previous state. It does not ask for confirmation. Waiting calls notice within 5 s. If the service uses WithPrefix, pass --prefix or, without --key, the full name.

Exit codes: 0 if a quota was reset; 1 if there was none to reset; 64 for a usage error, or if NAME is not a quota (nothing is changed); 69 if Redis did not reply; 77 if ` + deniedHelp + `.

Examples:

  holdfast reset app:llm
  holdfast --prefix app: reset --key carol`
}

// Run implements the command.
func (c *resetCmd) Run(p *program) error {
	return p.withClient(func(s *session) error {
		found, err := p.lookUp(s, c.Name, c.Key)
		if err != nil {
			return err
		}
		if err := requireOnePrefix(found); err != nil {
			return err
		}
		var other *holdfast.Info
		hasReset := false
		for _, before := range found {
			if before.Kind == holdfast.KindQuota {
				if err := c.reset(s, p, before); err != nil {
					return err
				}
				hasReset = true
			} else if !hasNoState(before) {
				other = &before
			}
		}
		switch {
		case hasReset && other != nil:
			p.warnf("%q is not a quota, and was left as it is", other.Name)
			return nil
		case hasReset:
			return nil
		case other != nil:
			return usage("%q is not a quota (%s); nothing was changed", other.Name, summary(*other))
		}
		return exitError{exitFailed, fmt.Errorf("%q is unused; nothing to reset. For a key of the rate limit middleware, pass --key", c.Name)}
	})
}

func (c *resetCmd) reset(s *session, p *program, before holdfast.Info) error {
	anyLimit := rquota.Rate("any", 1, time.Second) // Reset concerns all limits, but a quota needs one
	if err := s.client.Quota(before.Name, anyLimit).Reset(s.ctx); err != nil {
		return err
	}
	if c.JSON {
		return writeJSON(p.stdout, before)
	}
	_, err := fmt.Fprintf(p.stdout, "reset %q\nit was: %s\n", before.Name, summary(before))
	return err
}
