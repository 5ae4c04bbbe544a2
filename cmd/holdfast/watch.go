package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

type watchCmd struct {
	JSON bool   `name:"json" help:"Print one JSON object per change."`
	Name string `arg:"" type:"name" help:"Name to watch."`
}

// Help returns the text that kong prints below the summary.
func (watchCmd) Help() string {
	return `Shows the state of NAME until Ctrl-C. If the service uses WithPrefix, pass --prefix or the full key. If NAME is free and has no waiters at first, and clients report under another prefix, stderr names that prefix.

On a terminal, the full state is redrawn every second and whenever a change is published. Otherwise one line is printed per change, with the server's time. A change that is undone between two reads is missed. If Redis does not reply, watch reports that and keeps trying.

Exit codes: 0 after Ctrl-C; 64 for a usage error; 77 if ` + deniedHelp + `; 128+n after another signal n.

Example:

  holdfast watch app:order:42`
}

// snapshot is the result of one read.
type snapshot struct {
	info holdfast.Info
	err  error
}

// Run implements the command.
func (c *watchCmd) Run(p *program) error {
	err := p.withClient(func(s *session) error {
		c.Name = c.choose(p, s)
		ctx, cancel := context.WithCancel(s.ctx)
		snapshots, done := make(chan snapshot), make(chan struct{})
		defer func() { cancel(); <-done }()
		go func() {
			defer close(done)
			defer close(snapshots)
			for info, err := range s.client.Watch(ctx, c.Name) {
				select {
				case snapshots <- snapshot{info, err}:
				case <-ctx.Done():
				}
			}
		}()
		return c.follow(ctx, p, s, snapshots)
	})
	return endedByCtrlC(err)
}

// choose returns the reading of the argument to watch.
func (c *watchCmd) choose(p *program, s *session) string {
	r := p.readingsOf(c.Name)
	if r.added == "" {
		return r.usual
	}
	info, err := p.inspect(s, c.Name)
	if err == nil && exists(info) { // the watch reports an error
		return info.Name
	}
	p.warnf("%q is taken for a full key; to watch the name %[1]q, pass its full key %q without --prefix", c.Name, p.prefix+c.Name)
	return r.usual
}

func (c *watchCmd) follow(ctx context.Context, p *program, s *session, snapshots <-chan snapshot) error {
	live := isTerminal(p.stdout) && !c.JSON
	var tick <-chan time.Time
	if live {
		t := time.NewTicker(time.Second)
		defer t.Stop()
		tick = t.C
	}
	hint, isFirst := "", true
	for {
		var snap snapshot
		var ok bool
		select {
		case snap, ok = <-snapshots:
			if !ok {
				return ctx.Err()
			}
		case <-tick: // the remaining times change even if the state doesn't
			snap.info, snap.err = s.client.Inspect(ctx, c.Name)
			snap.info.Name = c.Name
		}
		switch {
		case snap.err != nil && snap.info.Name == "", errors.Is(snap.err, holdfast.ErrDenied):
			return snap.err
		case snap.err != nil:
			if ctx.Err() == nil {
				p.warnf("%v", snap.err)
			}
			continue
		}
		if err := c.draw(p, snap.info, live); err != nil {
			return err
		}
		snap.info.Listeners = 0 // this watcher looks like a waiter until it has subscribed to all of its channels
		switch {
		case !isAbsent(snap.info):
			hint = ""
		case isFirst:
			hint = p.prefixHint(s)
			fmt.Fprint(p.stderr, hint)
		case live && isTerminal(p.stderr): // draw has cleared the screen
			fmt.Fprint(p.stderr, hint)
		}
		isFirst = false
	}
}

// prefixHint returns what suggestPrefix would print.
func (p *program) prefixHint(s *session) string {
	var hint strings.Builder
	buffered := *p
	buffered.stderr = &hint
	buffered.suggestPrefix(s)
	return hint.String()
}

func (c *watchCmd) draw(p *program, i holdfast.Info, live bool) error {
	switch {
	case c.JSON:
		return writeJSON(p.stdout, i)
	case live:
		fmt.Fprint(p.stdout, "\x1b[H\x1b[2J") // move the cursor home and clear the screen
		return writeInfo(p.stdout, i)
	}
	_, err := fmt.Fprintf(p.stdout, "%s  %s\n", i.At.Format("2006-01-02T15:04:05.000Z07:00"), summary(i))
	return err
}
