package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast"
)

type watchCmd struct {
	JSON bool   `name:"json" help:"Print one JSON object per change."`
	Name string `arg:"" help:"Name to watch."`
}

// Help returns the text that kong prints below the summary.
func (watchCmd) Help() string {
	return `Shows the state of NAME until Ctrl-C. NAME is the full key, including any prefix from WithPrefix.

On a terminal, the full state is redrawn every second and whenever a change is published. Otherwise one line is printed per change, with the server's time. A change that is undone between two reads is missed. If Redis does not reply, watch reports that and keeps trying.

Exit codes: 0 after Ctrl-C; 64 for a usage error; 77 if ` + deniedHelp + `; 128+n after another signal n.

Example:

  holdfast watch app:order:42`
}

// snapshot is the result of one read.
type sight struct {
	info holdfast.Info
	err  error
}

// Run implements the command.
func (c *watchCmd) Run(p *program) error {
	err := p.withClient(func(s *session) error {
		ctx, cancel := context.WithCancel(s.ctx)
		sights, gone := make(chan sight), make(chan struct{})
		defer func() { cancel(); <-gone }()
		go func() {
			defer close(gone)
			defer close(sights)
			for info, err := range s.client.Watch(ctx, c.Name) {
				select {
				case sights <- sight{info, err}:
				case <-ctx.Done():
				}
			}
		}()
		return c.follow(ctx, p, s.client, sights)
	})
	var sig interrupted
	if errors.As(err, &sig) && sig.Signal == syscall.SIGINT {
		return nil
	}
	return err
}

func (c *watchCmd) follow(ctx context.Context, p *program, client *holdfast.Client, sights <-chan sight) error {
	live := isTerminal(p.stdout) && !c.JSON
	var tick <-chan time.Time
	if live {
		t := time.NewTicker(time.Second)
		defer t.Stop()
		tick = t.C
	}
	for {
		var seen sight
		var ok bool
		select {
		case seen, ok = <-sights:
			if !ok {
				return ctx.Err()
			}
		case <-tick: // the remaining times change even if the state doesn't
			seen.info, seen.err = client.Inspect(ctx, c.Name)
			seen.info.Name = c.Name
		}
		switch {
		case seen.err != nil && seen.info.Name == "":
			return seen.err
		case seen.err != nil:
			if ctx.Err() == nil {
				p.say("%v", seen.err)
			}
			continue
		}
		if err := c.draw(p, seen.info, live); err != nil {
			return err
		}
	}
}

func (c *watchCmd) draw(p *program, i holdfast.Info, live bool) error {
	switch {
	case c.JSON:
		return writeJSON(p.stdout, i)
	case live:
		fmt.Fprint(p.stdout, "\x1b[H\x1b[2J") // move the cursor home and clear the screen
		return show(p.stdout, i)
	}
	_, err := fmt.Fprintf(p.stdout, "%s  %s\n", i.At.Format("2006-01-02T15:04:05.000Z07:00"), summary(i))
	return err
}
