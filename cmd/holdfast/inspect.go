package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast"
)

type inspectCmd struct {
	Key  bool   `help:"NAME is a key of the rate limit middleware, such as a customer's ID, an address without its port, or the /64 prefix of an IPv6 address. Show its count under each policy."`
	JSON bool   `name:"json" help:"Print one JSON object, or with --key one for each count. Times are RFC 3339; durations are in milliseconds."`
	Name string `arg:"" type:"name" help:"Name of a lock or other primitive."`
}

// Help returns the text that kong prints below the summary.
func (inspectCmd) Help() string {
	return `Shows the current state of NAME: its kind, holders, hold counts, remaining lease, waiters, permits, fencing token, rate and usage. It changes nothing. If the service uses WithPrefix, pass --prefix or the full key. Without --json, if NAME is free, stderr names the key that was read, and any other prefix under which clients report.

Holders are shown by label, which is usually <program>.<process id>@<host>. The ID column has the holder ID as stored in Redis.

AGE, TAKEN AT and the table of waiting calls come from the reports that clients publish about waits and holds that are older than a second. Pass --prefix if the service uses WithPrefix. LEASE LEFT is not an age: it goes back up with each renewal.

For a job of schedule.Run, it shows the last success, the next due time, and since when the job has been failing or overdue. All four are due times. The kind is that of the job's lock, which is free between runs.

For a quota, USED is the amount at the last charge, of what fitted under the limits of that charge. That of a window or calendar stays until it resets, and that of a rate falls evenly. The rate limit middleware names its counts by a digest of their key; --key scans for them.

Exit codes: 0 on success, even if NAME does not exist; 1 if --key finds nothing; 64 for a usage error; 69 if Redis did not reply; 77 if ` + deniedHelp + `.

Examples:

  holdfast inspect app:order:42
  holdfast inspect --key carol
  holdfast inspect --json app:order:42 | jq '.holders[].label'`
}

// Run implements the command.
func (c *inspectCmd) Run(p *program) error {
	return p.withClient(func(s *session) error {
		found, err := p.lookUp(s, c.Name, c.Key)
		if err != nil {
			return err
		}
		if isAbsent(found[0]) && !c.JSON { // a script may poll, and the searches scan the database
			defer p.suggestKey(s, c.Name)
			defer p.explainAbsent(s, c.Name, found[0])
		}
		if awaitsNumber(found[0]) && !c.JSON {
			defer p.warnf("calls wait for '%s', which has no key. If it is a semaphore, its number of permits was never set or was lost: call TrySetPermits",
				escape(found[0].Key))
		}
		for n, info := range found {
			if c.JSON {
				err = errors.Join(err, writeJSON(p.stdout, info))
				continue
			}
			if n > 0 {
				fmt.Fprintln(p.stdout)
			}
			err = errors.Join(err, writeInfo(p.stdout, info))
		}
		return err
	})
}

// hasNoState reports whether a name has no key, holder or job.
func hasNoState(i holdfast.Info) bool { return i.Type == "none" && !i.Held() && i.Job == nil }

// isAbsent reports whether nothing shows that a name is in use. The user may then have copied the name from the log of a
// service that uses a prefix.
func isAbsent(i holdfast.Info) bool {
	return hasNoState(i) && i.Waiting()+i.QueueLen == 0 && i.Listeners <= i.Watchers
}

// awaitsNumber reports whether a name may be a semaphore whose number of permits is missing. Only the report of a slow
// wait shows what kind of primitive it is.
func awaitsNumber(i holdfast.Info) bool {
	isOtherKind := func(w holdfast.SlowWait) bool { return w.Kind != "semaphore" && w.Kind != "permit" }
	return hasNoState(i) && i.Waiting() > 0 && i.Kind == holdfast.KindFree && !slices.ContainsFunc(i.SlowWaits, isOtherKind)
}

// writeInfo writes the full state of a primitive as tables.
func writeInfo(w io.Writer, i holdfast.Info) error {
	facts := newTable(w)
	facts.row("name", escape(i.Name))
	primitive := i
	primitive.Job = nil // it has its own rows
	facts.row("kind", summary(primitive))
	if j := i.Job; j != nil {
		if !j.OverdueSince.IsZero() {
			facts.row("OVERDUE since", formatDue(j.OverdueSince, i.At, ""))
		}
		if !j.FailingSince.IsZero() {
			facts.row("FAILING since", formatDue(j.FailingSince, i.At, ""))
		}
		facts.row("last success", formatDue(j.LastSuccess, i.At, "none recorded"))
		facts.row("next due", formatDue(j.NextDue, i.At, "unknown"))
	}
	if i.Mode != "" {
		facts.row("mode", i.Mode)
	}
	facts.row("expiry", formatTTL(i.TTL, i.Type != "none"))
	if i.Token > 0 {
		facts.row("token", strconv.FormatInt(i.Token, 10))
	}
	facts.row("queued clients", strconv.Itoa(i.QueuedClients))
	facts.row("listeners", strconv.FormatInt(i.Listeners, 10))
	facts.row("seen", i.At.Format(time.RFC3339Nano)+" by the server's clock")
	if note := reportsNote(i); note != "" {
		facts.row("reports", note)
	}
	err := errors.Join(facts.flush(), writeDeadlocks(w, i.Deadlocks, "\n", ""))

	holders := newTable(w, "HOLDER", "HOLDS", "MODE", "AGE", "TAKEN AT", "LEASE LEFT", "ID")
	for _, h := range i.Holders {
		holds := strconv.FormatInt(h.Count, 10)
		if h.Done {
			holds = "released"
		}
		name, id := nameAndID(h.Label(), h.Owner)
		_, age, where := reportedHold(i, h.Owner)
		holders.row(name, holds, h.Mode, age, where, formatTTL(h.TTL, true), id)
	}
	queue := newTable(w, "IN LINE", "ALIVE", "PLACE KEPT FOR", "ID")
	for n, q := range i.Queue {
		name, id := nameAndID(q.Label(), q.Owner)
		queue.row(fmt.Sprintf("%d. %s", n+1, name), yesNo(q.Alive), formatUntil(q.Until, i.At, "-"), id)
	}
	waiting := newTable(w, "WAITS", "FOR", "ALIVE", "ID")
	addWaiters := func(mode string, list []holdfast.Waiter) {
		for _, q := range list {
			name, id := nameAndID(q.Label(), q.Owner)
			waiting.row(name, mode, yesNo(q.Alive), id)
		}
	}
	addWaiters("write", i.Writers)
	addWaiters("read", i.Readers)
	permits := newTable(w, "PERMIT", "HOLDER", "AGE", "TAKEN AT", "LEASE LEFT")
	for _, h := range i.Permits {
		label, age, where := reportedHold(i, h.ID)
		permits.row(h.ID, label, age, where, formatUntil(h.Expires, i.At, "without expiry"))
	}
	limits := newTable(w, "LIMIT", "USED", "LAST CHARGE", "RESETS IN")
	for _, u := range i.Usage {
		used := strconv.FormatFloat(math.Ceil(u.Used), 'f', 0, 64)
		if u.Capacity > 0 {
			used += " of " + strconv.FormatInt(u.Capacity, 10)
		}
		limits.row(escape(u.Limit), used, formatAge(max(i.At.Sub(u.At), 0))+" ago", formatAge(u.Resets.Sub(i.At)))
	}
	return errors.Join(err, limits.flushSection(), holders.flushSection(), waitsTable(w, i.SlowWaits).flushSection(),
		queue.flushSection(), waiting.flushSection(), permits.flushSection())
}

// reportedHold returns the label, age and source line of a holder or a permit, or dashes if it isn't reported.
func reportedHold(i holdfast.Info, owner string) (label, age, where string) {
	if h, ok := i.HoldOf(owner); ok {
		return escape(h.Label()), formatAge(h.Age), escape(h.Where)
	}
	return "-", "-", "-"
}

// reportsNote explains why a holder has no age and no line, or returns "".
func reportsNote(i holdfast.Info) string {
	switch {
	case i.ReportsErr != nil:
		return escape(i.ReportsErr.Error())
	case !i.AgeUnknown(), len(i.Holders) > 0 && i.Holders[0].Label() == "": // Redisson never reports
	case len(i.LongHolds) > 0:
		return "incomplete: the other holds are younger than 2s, or aren't in a report"
	case i.Key == i.Name:
		return "none: the hold is younger than 2s or isn't in a report, or its service has a prefix (pass --prefix)"
	default:
		return "none: the hold is younger than 2s or isn't in a report"
	}
	return ""
}
