package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// maxBlockers bounds SlowWait.BlockedBy: a semaphore can have thousands of holders.
const maxBlockers = 16

// ReadWaits returns what all clients have reported.
func (r Reader) ReadWaits(ctx context.Context) (Waits, error) {
	if ctx == nil {
		return Waits{}, core.ErrNilContext("read", ReportsName)
	}
	key, err := r.Services.ReportsKey()
	if err != nil {
		return Waits{}, err
	}
	reply := r.Services.Send(ctx, report.ReadCall(key))
	if script.IsWrongType(reply.Err) {
		return Waits{}, r.Services.InvalidKey(ctx, ReportsName, key, "")
	}
	if reply.Err != nil {
		return Waits{}, fmt.Errorf("holdfast: read the reports of slow waits: %w", atNodeOf(r.Services, key, reply.Err))
	}
	return newWaits(report.Parse(reply)), nil
}

func newWaits(v report.View) Waits {
	all := Waits{At: time.UnixMilli(v.Now), Unreadable: v.Unreadable, Full: v.IsFull()}
	for _, r := range v.Reports {
		all.Omitted += r.Omitted
		for i := range r.Holds {
			all.Holds = append(all.Holds, newLongHold(report.Holder{Report: r, Hold: &r.Holds[i]}, v.Now))
		}
		for i := range r.Waits {
			w := report.Waiter{Report: r, Wait: &r.Waits[i]}
			blockers := v.Blockers(w)
			all.Waits = append(all.Waits, newSlowWait(w, blockers[:min(len(blockers), maxBlockers)], v.Now))
		}
	}
	slices.SortStableFunc(all.Holds, func(a, b LongHold) int { return cmp.Compare(b.Age, a.Age) })
	slices.SortStableFunc(all.Waits, func(a, b SlowWait) int { return cmp.Compare(b.Age, a.Age) })
	certain := v.Deadlocks()
	for i, c := range slices.Concat(certain, v.PossibleDeadlocks(certain, StalledAfter)) {
		all.Deadlocks = append(all.Deadlocks, Deadlock{Possible: i >= len(certain), Steps: newSteps(c, v.Now)})
	}
	return all
}

func newCall(r *report.Report, i *report.Item, now int64) Call {
	since := r.WrittenAt - i.Age
	return Call{
		Client:    r.Client,
		Name:      string(cmp.Or(i.Name, i.Key)),
		Key:       string(i.Key),
		Kind:      i.Kind,
		Count:     i.Count,
		Since:     time.UnixMilli(since),
		Age:       time.Duration(max(now-since, i.Age)) * time.Millisecond,
		ReportAge: time.Duration(max(now-r.WrittenAt, 0)) * time.Millisecond,
		Where:     i.Where,
		Quorum:    i.Role == hold.QuorumMember,
		Expected:  i.Role == hold.Standing,
	}
}

func newLongHold(h report.Holder, now int64) LongHold {
	long := LongHold{Call: newCall(h.Report, &h.Item, now), Owner: string(h.Owner)}
	long.Youngest = time.Duration(h.Youngest)*time.Millisecond + long.ReportAge
	return long
}

func newSlowWait(w report.Waiter, blockers []report.Holder, now int64) SlowWait {
	slow := SlowWait{Call: newCall(w.Report, &w.Item, now), Blocker: string(w.Blocker), BehindWriter: w.BehindWriter}
	for _, id := range w.Inside {
		if h := w.Report.Hold(id); h != nil {
			slow.Inside = append(slow.Inside, newLongHold(report.Holder{Report: w.Report, Hold: h}, now))
		}
	}
	for _, h := range blockers {
		if h.Hold != nil {
			slow.BlockedBy = append(slow.BlockedBy, newLongHold(h, now))
		}
	}
	return slow
}

func newSteps(c report.Cycle, now int64) []SlowWait {
	steps := make([]SlowWait, len(c))
	for i, s := range c {
		steps[i] = newSlowWait(s.Waiter, []report.Holder{s.Blocker}, now)
	}
	return steps
}

// Announce logs and emits a deadlock that the client is part of, and returns the error for its victim.
func (r Reader) Announce(c report.Cycle, now int64) error {
	d := Deadlock{Steps: newSteps(c, now)}
	own := slices.IndexFunc(d.Steps, func(w SlowWait) bool { return w.Client == r.Services.ClientID })
	w, victim := d.Steps[own], "none"
	if c[0].Waiter.Breakable {
		victim = d.Steps[0].Label()
	}
	const hint = "if one of these calls runs in a goroutine that its holder doesn't wait for, give it its own owner with WithOwner(context.WithoutCancel(ctx))"
	r.Services.Notify.Log.ErrorContext(repeat.AtLine(w.Where), "holdfast: deadlock", "name", w.Name, "cycle", d.String(), "victim", victim, "hint", hint)
	r.Services.Notify.EmitLater(DeadlockFound{
		Name: w.Name, Kind: w.Kind, Permits: 1, Context: context.Background(),
		Deadlock: d,
		Victim:   own == 0 && c[0].Waiter.Breakable,
	})
	return fmt.Errorf("%w: %v; release the locks that this call is inside, and take them in one order everywhere; %s", errs.ErrDeadlock, d, hint)
}

// On a cluster, the reports may be on a failed node. That must not stall the inspection of other nodes.
const (
	reportsTimeout = 250 * time.Millisecond // beyond the time of the replies
	reportsReplies = 6                      // for a new connection and the load of the script
	reportsBackoff = 10 * time.Second
)

// reportCache shares one read of the reports among the snapshots of an iteration.
type reportCache struct {
	svc        *core.Services
	readTime   time.Duration // expected from the caller's last command; a new client doesn't know the round trip yet
	validUntil time.Time
	byKey      map[string]*reported
	err        error
}

// reported is what the reports say about one key.
type reported struct {
	holds     []LongHold
	waits     []SlowWait
	deadlocks []Deadlock
}

// timeOne is one, and notes how long it took.
func (c *reportCache) timeOne(ctx context.Context, name string) (Info, error) {
	start := time.Now()
	info, err := one(ctx, c.svc, name)
	c.readTime = 2 * time.Since(start) // it has connected if it had to, but the read may also have to load its script
	return info, err
}

// complete adds what the reports say to i. It reads them only if somebody may hold or wait.
func (c *reportCache) complete(ctx context.Context, i *Info) {
	if i.Kind == Unknown || !i.Held() && i.Listeners == 0 && i.Waiting() == 0 && i.Kind != RateLimiter && i.Kind != Quota {
		return
	}
	if time.Now().After(c.validUntil) {
		c.read(ctx)
	}
	i.ReportsErr = c.err
	if r := c.byKey[string(report.Shorten(i.Key))]; r != nil {
		i.SlowWaits, i.Deadlocks = r.waits, r.deadlocks
		i.addHolds(r.holds)
	}
}

func (c *reportCache) read(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, c.svc.Waits.LaterAttemptTime()+reportsTimeout+c.readTime)
	defer cancel()
	var all Waits
	all, c.err = Reader{c.svc}.ReadWaits(ctx)
	c.validUntil, c.byKey = time.Now().Add(report.Interval), make(map[string]*reported)
	if c.err != nil {
		c.validUntil = time.Now().Add(reportsBackoff)
	}
	at := func(key string) *reported {
		if c.byKey[key] == nil {
			c.byKey[key] = &reported{}
		}
		return c.byKey[key]
	}
	for _, h := range all.Holds {
		at(h.Key).holds = append(at(h.Key).holds, h)
	}
	for _, w := range all.Waits {
		at(w.Key).waits = append(at(w.Key).waits, w)
	}
	for _, d := range all.Deadlocks {
		for n, w := range d.Steps {
			if !slices.ContainsFunc(d.Steps[:n], func(earlier SlowWait) bool { return earlier.Key == w.Key }) {
				at(w.Key).deadlocks = append(at(w.Key).deadlocks, d)
			}
		}
	}
}

// addHolds adds those of the reported holds that Redis still has.
func (i *Info) addHolds(holds []LongHold) {
	current := make(map[string]bool)
	for _, h := range i.Holders {
		current[string(report.Shorten(h.Owner))] = !h.Done
	}
	for _, p := range i.Permits {
		current[p.ID] = true
	}
	for _, h := range holds {
		if current[h.Owner] {
			i.LongHolds = append(i.LongHolds, h)
		} else if i.HolderCount == len(i.Holders) && i.PermitCount == len(i.Permits) {
			i.HoldEnded = true
		}
	}
}

// HoldOf returns the oldest reported hold of a holder or a permit, given its Owner or ID.
func (i Info) HoldOf(owner string) (LongHold, bool) {
	n := slices.IndexFunc(i.LongHolds, func(h LongHold) bool { return h.Owner == string(report.Shorten(owner)) })
	if n < 0 {
		return LongHold{}, false
	}
	return i.LongHolds[n], true
}
