// Package multi acquires all members of a multi lock, or none. A call runs rounds until one succeeds; see [Lock.Acquire].
// Package composite has the hold that results, and the other methods of rlock.MultiLock.
package multi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Lock is the acquiring side of a multi lock. Its members are in the order of acquisition.
type Lock struct{ *composite.Lock }

// Make sets up base, which must be zero, as a multi lock. If the members are invalid, every call returns the error.
func Make(base *composite.Lock, members []composite.Member, resume composite.ResumeFunc) Lock {
	l := Lock{base}
	l.Resume = resume
	l.SetMembers(members)
	if len(members) == 0 {
		l.Err = errs.Invalid("a multi lock has no members; pass at least one lock")
	}
	if l.Err == nil {
		l.Members, l.Err = sortAndDedupe(l.Members)
	}
	l.Err = cmp.Or(l.Err, l.CheckSize("multi lock"))
	l.Need = len(l.Members)
	for _, m := range l.Members {
		if nested := m.Composite(); nested != nil {
			l.Size += nested.Size
		} else {
			l.Size++
		}
	}
	return l
}

// sortAndDedupe removes duplicate members, and sorts the rest into the order in which every process
// acquires them.
func sortAndDedupe(members []composite.Member) ([]composite.Member, error) {
	type redisKey struct {
		server, key string
		db          int
	}
	var unique []composite.Member
	uses := make(map[redisKey]int)
	clients := make(map[redisKey]string)
	seen := make(map[composite.MemberID]bool)
	for _, m := range members {
		key := redisKey{m.Site.Server, m.Site.Key, m.Site.DB}
		if client, ok := clients[key]; ok && client != m.Site.Client {
			return nil, errs.Invalid("lock %s was passed twice, from two clients of the same server: "+
				"the second would wait for the first forever; use one client", errs.Quote(m.Name()))
		}
		clients[key] = m.Site.Client
		if id, ok := m.ID(); !ok || !seen[id] {
			seen[id] = true
			uses[key]++
			unique = append(unique, m)
		}
	}
	for i, m := range unique {
		unique[i].IsBatched = m.Core() != nil && uses[redisKey{m.Site.Server, m.Site.Key, m.Site.DB}] == 1
	}
	slices.SortStableFunc(unique, func(a, b composite.Member) int {
		return cmp.Or(strings.Compare(a.Name(), b.Name()), strings.Compare(a.Site.Server, b.Site.Server),
			strings.Compare(b.Site.Kind, a.Site.Kind)) // write before read: a writer can also read
	})
	for i := range unique {
		unique[i].Index = i
	}
	return unique, nil
}

// Acquire runs rounds until one acquires all members.
//
// A call blocks only for a short time while it holds a member, so multi locks can't deadlock. If a member stays busy, the
// call releases the others. The next round waits for the busy member, keeps it, and tries the others. That never succeeds if
// two members always have waiters of their own, so later rounds alternate with patient ones.
//
// Two calls could keep taking each other's members. To break such a livelock, a call that fails again after waiting backs
// off for a random, growing time. All calls also use the same order, so among calls that start together, the one that gets
// the first member makes progress.
func (l *Lock) Acquire(c composite.Call) (hold.Impl, error) {
	ctx := c.Ctx
	history := &multiHistory{start: time.Now()}
	l.ReleaseExpired(ctx)
	plan := roundPlan{awaitsLead: l.beginsByWaiting(&c)}
	expiredRounds := 0
	var delay time.Duration
	endReport := func() {}
	defer func() { endReport() }()
	for {
		r := &multiRound{roundPlan: plan, call: c, lock: l, members: l.Members, history: history, holds: make([]hold.Impl, len(l.Members))}
		failed, err := r.run()
		if err == nil {
			g := &composite.Hold{Lock: l.Lock, Members: r.holds, ParentCtx: ctx, NewContext: r.last.InnerContext, FixedLease: c.Opts.LeaseSet}
			return l.Register(g, c.Opts), nil
		}
		if c.Opts.LeaseSet && errors.Is(err, errs.ErrLost) {
			expiredRounds++
			if failed == nil {
				err = fmt.Errorf("%w; the lease of %v expired, or a key disappeared, before all members were acquired; "+
					"all were released; use a longer Lease", err, c.Opts.Lease)
			}
		}
		if undoErr := r.undo(r.holds); undoErr != nil { // members may still be held, so the caller must know
			return nil, errors.Join(l.wrapError(ctx, failed, err), undoErr)
		}
		retryable := errors.Is(err, errs.ErrLost) || errors.Is(err, errs.ErrNotAcquired) || script.Temporary(err)
		if !retryable || ctx.Err() != nil || !c.Waits || c.DeadlinePassed() || expiredRounds == composite.MaxExpiredRounds {
			return nil, l.wrapError(ctx, failed, err)
		}
		endReport()
		endReport = r.reportRetry(cmp.Or(failed, &l.Members[0]), err)
		hasWaited := r.isPatient && errors.Is(err, errs.ErrNotAcquired)
		if history.rounds > 0 && !hasWaited {
			delay = r.backoff().After(delay)
			c.BackOff(delay)
		}
		history.rounds++
		plan = history.planAfter(failed)
	}
}

// beginsByWaiting reports whether the first round waits for the first member. Calls queue there, where they take turns with
// other clients; a single attempt would go out of turn. But a wait gives up on an unresponsive server sooner than an attempt
// does, so a call begins with an attempt unless the server is known to be fast enough.
func (l *Lock) beginsByWaiting(c *composite.Call) bool {
	first := l.Members[0]
	if !c.Waits || first.Core() == nil {
		return false
	}
	trip := first.RoundTrip()
	isFastEnough := trip > 0 && c.Opts.Wait >= trip
	return c.Deadline.IsZero() || isFastEnough
}

// wrapError turns the error of a round into that of the call. failed is as for multiRound.run.
func (l *Lock) wrapError(ctx context.Context, failed *composite.Member, err error) error {
	if ctx.Err() != nil {
		return l.ErrCanceled(ctx, "lock", err)
	}
	if errors.Is(err, errs.ErrNotAcquired) && failed != nil {
		return l.errBusy(failed.Name(), err)
	}
	return fmt.Errorf("holdfast: lock %s: %w", errs.Quote(l.Name), err)
}

// errBusy returns the error of a call that found a member busy. err is that of the member.
func (l *Lock) errBusy(member string, err error) error {
	busy, ok := errors.AsType[*errs.NotAcquiredError](err)
	if !ok { // from a custom Locker
		return fmt.Errorf("%w: %w", &errs.NotAcquiredError{Name: l.Name, Remaining: -1, Member: member}, err)
	}
	busy = errs.Renamed(*busy, l.Name)
	busy.Member = cmp.Or(busy.Member, member)
	if len(l.Members) == 1 {
		return busy
	}
	return fmt.Errorf("%w (busy member: %s)", busy, errs.Quote(member))
}
