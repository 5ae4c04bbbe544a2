package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
)

// showAfter is how long run waits for the lock before it shows a status line.
const showAfter = 500 * time.Millisecond

// The status line is redrawn in place. It must not wrap, because only its last row could be erased.
const (
	eraseLine = "\r\x1b[K"
	noWrap    = "\x1b[?7l"
	wrap      = "\x1b[?7h"
)

// hasStatusLine reports whether stderr can show a status line. Log output would corrupt it.
func (p *program) hasStatusLine() bool {
	return isTerminal(p.stderr) && p.env.get("TERM") != "dumb" && !p.verbose
}

// showWait shows a status line with the lock's holder and the start of the wait. stop erases it.
// It writes nothing unless stderr is a terminal.
func (p *program) showWait(client *holdfast.Client, r readings) (stop func()) {
	if !p.hasStatusLine() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	start, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-time.After(showAfter):
		case <-ctx.Done():
			return
		}
		defer fmt.Fprint(p.stderr, eraseLine)
		name := r.usual
		if r.added != "" {
			if added, err := client.Inspect(ctx, r.added); err == nil && added.Held() { // the watch reports an error
				name = r.added
			}
		}
		for info, err := range client.Watch(ctx, name) {
			if ctx.Err() != nil {
				return
			}
			fmt.Fprintf(p.stderr, "%s%sholdfast: waiting since %s%s%s",
				eraseLine, noWrap, start.Format(time.TimeOnly), waitStatus(client, name, info, err), wrap)
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// waitStatus returns the part of the status line that describes the lock.
func waitStatus(client *holdfast.Client, name string, i holdfast.Info, err error) string {
	switch {
	case err != nil && i.Name != "": // Watch yields again when Redis is back
		return fmt.Sprintf(" for %q: Redis is not responding", name)
	case err != nil, len(i.Holders) == 0, strings.HasPrefix(i.Holders[0].Owner, client.ID()): // we may just have acquired it
		return fmt.Sprintf(" for %q", name)
	case i.Holders[0].Done:
		return fmt.Sprintf(" for %q, reserved until %s", name, time.Now().Add(i.TTL).Format(time.TimeOnly))
	}
	who, _ := nameAndID(i.Holders[0].Label(), i.Holders[0].Owner)
	return fmt.Sprintf(" for %q, held by %s", name, who)
}
