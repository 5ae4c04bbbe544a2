package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

type lsCmd struct {
	All     bool           `help:"Also list free fenced locks, whose tokens remain in Redis."`
	Held    bool           `help:"List only what is held, or reserved for its minimum hold time."`
	Jobs    bool           `help:"List only scheduled jobs: first the overdue jobs, then the failing jobs."`
	Stuck   bool           `help:"List only deadlocks, what somebody waits for although no hold has ended for 30s, and what is held without expiry."`
	After   *time.Duration `name:"stuck-after" placeholder:"D" help:"Like --stuck, with D instead of 30s."`
	Longer  time.Duration  `name:"longer-than" placeholder:"D" help:"List only what has been held for longer than D, whether or not anybody waits."`
	Sort    lsOrder        `placeholder:"name|age|time|waiting" help:"Sort by name (default), by age (oldest first), by remaining lease (longest first), or by waiters (most first)."`
	JSON    bool           `name:"json" help:"Print one JSON object per line."`
	Pattern string         `arg:"" type:"name" optional:"" default:"*" help:"Redis glob pattern, such as h*llo, h?llo or h[ae]llo. Default: all names."`

	patterns readings // of the argument; Pattern becomes the usual one
}

// Help returns the text that kong prints below the summary.
func (lsCmd) Help() string {
	return `Lists locks, semaphores, latches, rate limiters and quotas, whether Go, Java or holdfast run created them. It uses SCAN and pipelines, so it does not block Redis. Each line is a snapshot of one name; the list as a whole is not a snapshot. If stderr is a terminal, it shows the progress of a long scan.

Without --prefix, names are full keys: a service that uses WithPrefix("app:") matches app:*. Unprintable bytes are escaped, as in \xff. With --json, names are unsorted unless you pass --sort or --jobs.

Some kinds look the same in Redis. A fair lock without waiters is listed as a lock. A counter may be a semaphore, a latch or another program's integer.

A job of schedule.Run is listed between runs too, as free. Its state says whether it is FAILING or OVERDUE. --jobs finds jobs quickly among many other names. --held considers only a job's lock. A run that hangs is never --stuck, but --longer-than shows it, and it becomes OVERDUE.

"3 clients queued" means that three processes wait for their turn, and "5 waiting" counts calls. "2 listening" means that two processes are subscribed to the name's channel: those that watch, those that wait without queuing, such as Redisson, and the first of the queue. --held and --stuck omit plain semaphores, which do not record who holds their permits.

"age" is how long a lock has been held, and "expires in" is its remaining lease. Ages, lines and deadlocks come from the reports of clients, so pass --prefix if they use WithPrefix. The leader of an election is never stuck, and neither is a name that keeps changing hands, however long its queue is.

A hold's age is unknown if it is below 2s, if its client doesn't report, like Redisson, or if it doesn't fit into the report, which has about 150 holds and prefers those that somebody waits for. --stuck, --longer-than and --sort age say on stderr how many names that affects. Their JSON has "ageUnknown".

The locks of holdfast and Redisson always expire. If a lock is held without expiry, another program wrote it or its expiry was removed. Permits without expiry are common in Redisson; check that their holders are alive.

Exit codes: 0 on success, even if nothing matches; 64 for a usage error; 69 if Redis did not reply; 77 if ` + deniedHelp + `. If only some names are denied, the rest are listed, stderr says how many were skipped, and the code is 77.

Examples:

  holdfast ls 'app:*'
  holdfast ls --held --sort waiting     # the most contended locks first
  holdfast ls --prefix app: --stuck     # hung holders and deadlocks
  holdfast ls --prefix app: --jobs      # overdue and failing jobs first
  holdfast ls --json | jq -r 'select(.held) | .name'`
}

// Run implements the command.
func (c *lsCmd) Run(p *program) error {
	c.patterns = p.readingsOf(c.Pattern)
	c.Pattern = c.patterns.usual
	if c.Longer < 0 {
		return usage("--longer-than must not be negative")
	}
	if c.stuckAfter() < 0 {
		return usage("--stuck-after must not be negative")
	}
	c.Stuck = c.Stuck || c.After != nil
	return p.withClient(func(s *session) error {
		if c.Jobs {
			s.ctx = inspect.WithOnlyJobs(s.ctx)
		}
		if c.searchesHolds() {
			s.ctx = inspect.WithoutIdleTokens(s.ctx)
		}
		var shown []holdfast.Info
		var firstErr error // the error of the first unreadable name
		var reportsErr error
		matched, unreadable, undecided := 0, 0, 0
		for info, err := range p.matches(s, c.patterns, c.streams() && isTerminal(p.stdout)) {
			switch {
			case err != nil && info.Name != "":
				unreadable++
				firstErr = cmp.Or(firstErr, err)
				continue
			case err != nil: // the names of the primaries that work still help
				slices.SortFunc(shown, c.compare)
				return errors.Join(err, c.write(p, shown))
			}
			matched, reportsErr = matched+1, cmp.Or(reportsErr, info.ReportsErr)
			if c.lacksAge(info) {
				undecided++
			}
			switch {
			case !c.selects(info):
			case c.streams():
				if err := writeJSON(p.stdout, info); err != nil {
					return err
				}
			default:
				shown = append(shown, info)
			}
		}
		slices.SortFunc(shown, c.compare)
		if err := c.write(p, shown); err != nil {
			return err
		}
		if len(shown) == 0 && firstErr == nil && !c.JSON {
			p.warnf("%s", c.explainEmpty(p, s, matched, undecided))
		}
		if undecided > 0 && reportsErr == nil {
			p.warnf("%s", c.explainUnknownAges(undecided))
		}
		c.explainReports(p, s, reportsErr, matched == 0 && firstErr == nil && !c.JSON)
		if unreadable > 1 {
			firstErr = fmt.Errorf("cannot read %d names; first error: %w", unreadable, firstErr)
		}
		return firstErr
	})
}

// explainReports warns if the flags need reports that may be missing. err is why the reports couldn't be read. A
// wrong prefix may also be why nothing was found.
func (c *lsCmd) explainReports(p *program, s *session, err error, foundNothing bool) {
	needsReports := c.Stuck || c.Jobs || c.Longer > 0 || c.Sort == "age"
	switch {
	case err != nil && (needsReports || p.prefix != ""):
		p.warnf("ages, lines and deadlocks are missing: %v", err)
	case needsReports, foundNothing:
		p.suggestPrefix(s)
	}
}

// searchesHolds reports whether the flags exclude every name that is free.
func (c *lsCmd) searchesHolds() bool { return c.Stuck || c.Held || c.Longer > 0 }

// streams reports whether names are printed as they are found. There may be millions of them.
func (c *lsCmd) streams() bool { return c.JSON && c.Sort == "" && !c.Jobs }

// selects reports whether i passes the filter flags.
func (c *lsCmd) selects(i holdfast.Info) bool {
	switch {
	case c.Longer > 0 && c.Stuck:
		return i.HeldLongerThan(c.Longer) && i.IsStalled(c.stuckAfter())
	case c.Longer > 0:
		return i.HeldLongerThan(c.Longer) || i.Job != nil && i.Age() > c.Longer
	case c.Stuck:
		return i.IsStalled(c.stuckAfter())
	case c.Held:
		return i.Held()
	}
	return c.All || i.Kind != holdfast.KindFencedLock || i.Held() || i.Waiting() > 0 || i.Job != nil
}

// stuckAfter returns the value of --stuck-after, or its default.
func (c *lsCmd) stuckAfter() time.Duration {
	if c.After == nil {
		return inspect.StalledAfter
	}
	return *c.After
}

// lacksAge reports whether an unknown age may be why i isn't listed, or why it is listed out of order.
func (c *lsCmd) lacksAge(i holdfast.Info) bool {
	if !c.Stuck && c.Longer == 0 {
		return c.Sort == "age" && i.AgeUnknown()
	}
	mayBeStuck := !c.Stuck || i.IsStalled(c.stuckAfter()) || i.MayBeStalled(c.stuckAfter())
	mayBeOld := c.Longer == 0 || i.HeldLongerThan(c.Longer) || i.AgeUnknown()
	return mayBeStuck && mayBeOld && !c.selects(i)
}

// explainUnknownAges says that n names lack an age, and how that affects the list.
func (c *lsCmd) explainUnknownAges(n int) string {
	which, effect := "held", "left out (see --held)"
	if c.Stuck {
		which, effect = "with waiters", "left out (see --held --sort waiting)"
	} else if c.Longer == 0 {
		effect = "sorted as young"
	}
	return fmt.Sprintf("unknown age for %s %s, %s; reports lack holds younger than 2s, those beyond about 150 per client, Redisson's, and a plain semaphore's",
		countNames(n), which, effect)
}

// write prints JSON or a table. On a terminal, a total follows the table.
func (c *lsCmd) write(p *program, shown []holdfast.Info) error {
	table := newTable(p.stdout, "NAME", "KIND", "STATE")
	held := 0
	for _, i := range shown {
		if c.JSON {
			if err := writeJSON(p.stdout, i); err != nil {
				return err
			}
			continue
		}
		table.row(escape(i.Name), i.KindName(), state(i))
		if i.Held() {
			held++
		}
	}
	err := table.flush()
	if err == nil && table.rows > 0 && isTerminal(p.stdout) {
		_, err = fmt.Fprintf(p.stdout, "%s, %d held\n", countNames(len(shown)), held)
	}
	return err
}

// explainEmpty explains why nothing was listed. matched is the number of names that matched the pattern, and
// undecided is the number of matched names that lack an age.
func (c *lsCmd) explainEmpty(p *program, s *session, matched, undecided int) string {
	switch {
	case undecided > 0 && c.Stuck:
		return countNames(matched) + " found, none known to be stuck"
	case undecided > 0:
		return countNames(matched) + " found, none known to be held for that long"
	case matched > 0 && c.Stuck:
		return countNames(matched) + " found, none stuck"
	case matched > 0 && c.Longer > 0:
		return countNames(matched) + " found, none held for that long"
	case matched > 0 && c.Held:
		return countNames(matched) + " found, none held"
	case matched > 0:
		return countNames(matched) + " found, only free fenced locks; use --all to list them"
	case c.Jobs:
		return fmt.Sprintf("no scheduled job matches '%s'; %s", escape(p.prefix+c.Pattern), p.prefixAdvice())
	}
	except := ""
	if c.searchesHolds() {
		except = ", apart from any free fenced locks"
	}
	switch {
	case c.Pattern == "*" && p.prefix != "":
		return fmt.Sprintf("no name begins with '%s'%s", escape(p.prefix), except)
	case c.Pattern == "*":
		return "no locks or other primitives in this Redis database" + except
	}
	nothing := fmt.Sprintf("no name matches '%s'%s", escape(cmp.Or(c.patterns.added, c.Pattern)), except)
	if strings.ContainsAny(c.Pattern, `*?[\`) {
		return nothing
	}
	longer := c.Pattern + "*"
	for _, err := range p.locks(s, longer, false) {
		if err == nil { // suggest only a pattern with a readable match
			return fmt.Sprintf("%s; did you mean '%s'?", nothing, escape(longer))
		}
	}
	return nothing
}

func countNames(n int) string {
	if n == 1 {
		return "1 name"
	}
	return fmt.Sprintf("%d names", n)
}

// state returns the STATE column. It mentions subscribers only if they outnumber the known waiters.
func state(i holdfast.Info) string {
	parts := i.Details()
	if !i.IsLock() && i.NeverExpires() {
		parts = append(parts, "some without expiry")
	}
	if i.Listeners > int64(i.Waiting()) {
		parts = append(parts, fmt.Sprintf("%d listening", i.Listeners))
	}
	return strings.Join(parts, ", ")
}
