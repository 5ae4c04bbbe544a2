package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast"
)

type waitsCmd struct {
	JSON bool `name:"json" help:"Print one JSON object with the lists deadlocks, waits and holds."`
}

// Help returns the text that kong prints below the summary.
func (waitsCmd) Help() string {
	return `Shows the calls that have been waiting for more than a second, the oldest first: the process, its line of code, the locks that it is inside, and who blocks it. It changes nothing. Pass --prefix if the service uses WithPrefix.

MOST WAITED FOR is the name that the most calls wait for, directly or through a name whose holders wait for it. It may be a rate limiter or a quota, and need not be a problem.

A DEADLOCK is a cycle of calls, each inside a hold that the previous one waits for. A POSSIBLE DEADLOCK is a cycle of processes: each holds what the previous one waits for, but no context shows that the holders are the ones who wait.

The data comes from reports that clients update every second. Redisson publishes none. The report of a killed process disappears after 20s.

Exit codes: 0 on success, even if there is a deadlock; 64 for a usage error; 69 if Redis did not reply; 77 if ` + deniedHelp + `.

Examples:

  holdfast waits --prefix app:
  holdfast waits --json | jq '.deadlocks[] | select(.possible | not)'`
}

// Run implements the command.
func (c *waitsCmd) Run(p *program) error {
	return p.withClient(func(s *session) error {
		all, err := s.client.Waits(s.ctx)
		if err != nil {
			return err
		}
		if c.JSON {
			err = writeJSON(p.stdout, all)
		} else {
			err = errors.Join(writeDeadlocks(p.stdout, all.Deadlocks, "", "\n"), writeBottleneck(p.stdout, all), waitsTable(p.stdout, all.Waits).flush())
			p.explainWaits(all)
		}
		if len(all.Waits) == 0 || p.prefix == "" && !c.JSON {
			p.suggestPrefix(s)
		}
		return err
	})
}

// explainWaits says what the table doesn't show.
func (p *program) explainWaits(all holdfast.Waits) {
	if len(all.Waits) == 0 && len(all.Holds) > 0 {
		p.warnf("no slow waits are reported; holdfast ls --held --sort age shows the long holds")
	} else if len(all.Waits) == 0 {
		p.warnf("no slow waits are reported")
	}
	if all.Full {
		p.warnf("the reports are full, so the waits of some clients may be missing")
	}
	if all.Omitted > 0 {
		p.warnf("%d more waits and holds didn't fit into the reports", all.Omitted)
	}
	if all.Unreadable > 0 {
		p.warnf("%d stored values are no reports, and were skipped", all.Unreadable)
	}
}

// writeDeadlocks writes a paragraph for each deadlock, between before and after.
func writeDeadlocks(w io.Writer, deadlocks []holdfast.Deadlock, before, after string) error {
	var text strings.Builder
	for _, d := range deadlocks {
		title := "DEADLOCK"
		if d.Possible {
			title = "POSSIBLE DEADLOCK"
		}
		fmt.Fprintf(&text, "%s%s\n  %s\n%s", before, title, strings.Join(d.Lines(), "\n  "), after)
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// writeBottleneck writes a paragraph about what most calls wait for, if any call waits.
func writeBottleneck(w io.Writer, all holdfast.Waits) error {
	bottlenecks, calls := all.Bottlenecks(), 0
	if len(bottlenecks) == 0 {
		return nil
	}
	for _, b := range bottlenecks {
		calls += b.Calls
	}
	_, err := fmt.Fprintf(w, "MOST WAITED FOR (%d waiting in all)\n  %v\n\n", calls, bottlenecks[0])
	return err
}

func waitsTable(out io.Writer, waits []holdfast.SlowWait) *table {
	t := newTable(out, "WAITER", "CALLS", "WAITING", "FOR", "KIND", "AT", "INSIDE", "HELD BY")
	for _, w := range waits {
		inside := []string{"-"}
		if len(w.Inside) > 0 {
			inside = nil
		}
		for _, h := range w.Inside {
			inside = append(inside, escape(h.Name))
		}
		kind := escape(w.Kind)
		if w.Kind == "fenced" && w.Expected {
			kind = "election"
		}
		if w.Quorum {
			kind += " (quorum)"
		} else if w.Expected && w.Kind != "limiter" && w.Kind != "quota" { // those may be the bottleneck
			kind += " (expected)"
		}
		holder := w.Holder()
		if w.Kind == "limiter" || w.Kind == "quota" || w.Kind == "latch" {
			holder = "-"
		}
		t.row(escape(w.Label())+w.Staleness(), strconv.Itoa(w.Count), formatAge(w.Age), escape(w.Name), kind, escape(w.Where), strings.Join(inside, ","), holder)
	}
	return t
}
