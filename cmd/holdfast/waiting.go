package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// showAfter is how long a wait lasts before a terminal is told of it.
const showAfter = 500 * time.Millisecond

// The line about a wait is replaced in place. It must not wrap: only its last row could be erased.
const (
	eraseLine = "\r\x1b[K"
	noWrap    = "\x1b[?7l"
	wrap      = "\x1b[?7h"
)

// showWait keeps a line on the terminal that says for whom this process waits, and since when. stop
// erases it. Where stderr is no terminal nothing is written.
func (p *program) showWait(client *holdfast.Client, name string) (stop func()) {
	if !isTerminal(p.stderr) || p.env.get("TERM") == "dumb" || p.verbose { // the log would write into the line
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	began, gone := time.Now(), make(chan struct{})
	go func() {
		defer close(gone)
		select {
		case <-time.After(showAfter):
		case <-ctx.Done():
			return
		}
		defer fmt.Fprint(p.stderr, eraseLine)
		for info, err := range client.Watch(ctx, name) {
			if ctx.Err() != nil {
				return
			}
			fmt.Fprintf(p.stderr, "%s%sholdfast: waiting since %s%s%s", eraseLine, noWrap, began.Format(time.TimeOnly), waitsFor(client, name, info, err), wrap)
		}
	}()
	return func() {
		cancel()
		<-gone
	}
}

// waitsFor says what a wait is for, as far as Redis tells.
func waitsFor(client *holdfast.Client, name string, i holdfast.Info, err error) string {
	switch {
	case err != nil && i.Name != "": // the next one comes when Redis is back
		return fmt.Sprintf(" for %q: Redis gives no answer", name)
	case err != nil, len(i.Holders) == 0, strings.HasPrefix(i.Holders[0].Owner, client.ID()): // it may just have become ours
		return fmt.Sprintf(" for %q", name)
	case i.Holders[0].Done:
		return fmt.Sprintf(" for %q, which stays taken until %s", name, time.Now().Add(i.TTL).Format(time.TimeOnly))
	}
	who, _ := nameAndID(i.Holders[0].Label(), i.Holders[0].Owner)
	return fmt.Sprintf(" for %s, who has %q", who, name)
}

// outerOwners are the holders of all the runs that this process was started under.
func (p *program) outerOwners() []string {
	return strings.Fields(p.env.get("HOLDFAST_OUTER") + " " + p.env.get("HOLDFAST_OWNER"))
}

// warnOfItself says so if this process waits for the holdfast run that started it: a command that
// takes the lock under which it runs would only seem to hang.
func (p *program) warnOfItself(ctx context.Context, client *holdfast.Client, name string) {
	outer := p.outerOwners()
	if len(outer) == 0 {
		return
	}
	info, err := client.Inspect(ctx, name)
	if err != nil { // the lock will say it
		return
	}
	for _, h := range info.Holders {
		if !h.Done && slices.Contains(outer, h.Owner) {
			p.say("%q is held by the holdfast run that started this one: it won't be free before this command ends. Take another name inside", name)
		}
	}
}
