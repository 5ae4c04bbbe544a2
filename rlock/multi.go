package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// MultiLock acquires several locks together: either all of them or none. It corresponds to Redisson's
// RedissonMultiLock. The members can be of any kind, including your own implementations of [Locker],
// and can belong to different clients and servers. A lock that is passed twice is acquired once.
// There can be at most 10,000 different members.
//
// A MultiLock has no keys of its own in Redis. It contends with anyone who locks one of its members.
//
// # Acquiring
//
// The members are acquired one at a time, sorted by name. Each costs two commands, an acquire and a
// release. Each member is acquired with the context of the previous member's hold, so the hold's
// context re-enters all of them.
//
// A call never blocks on one member while it holds others. If a member stays busy for more than a few
// round trips, the call releases the others, waits for the busy member, and then tries the others again.
// Multi locks with overlapping members therefore can't deadlock. They are not fair: a call that needs
// many contended locks can be overtaken repeatedly by calls that need only one.
//
// Calls with the same members queue for the first member, and are served in turn with that member's
// other waiters. A waiter whose deadline is near is passed over. For a MultiLock, the deadline counts as
// earlier by one round trip for each further member.
//
// # Holding
//
// The lease starts when the last member is acquired. A hold with a fixed lease expires as soon as the
// lease of any member does. The hold's context is canceled as soon as any member is lost or released.
//
// The fencing token is 0. For fencing, use FencedLock members, and get the hold of each from holdfast.HoldOf.
//
// # Releasing
//
// [Hold.Unlock] releases all members. It releases their holds directly and doesn't call their
// Locker.Unlock methods, so a wrapper that overrides Unlock doesn't see the release.
//
// If a member is released through its own Locker, the hold's context is canceled with ErrReleased.
// The other members stay held and renewed. Hold.Unlock then releases them, and returns ErrNotHeld for
// the missing member. It doesn't release that member if it has since been acquired separately.
type MultiLock struct {
	composite // members are in the order of acquisition
}

var _ Locker = (*MultiLock)(nil)

// NewMultiLock creates a MultiLock. resume is the client's Resume method.
//
// Deprecated: For this module only. Use holdfast.Client.MultiLock.
func NewMultiLock(resume func(ctx context.Context, handle string, opts ...Option) (*Hold, error), locks ...Locker) *MultiLock {
	l := &MultiLock{composite{resume: resume}}
	l.setMembers(locks)
	if len(locks) == 0 {
		l.err = errs.Invalid("a multi lock has no members; pass at least one lock")
	}
	if l.err == nil {
		l.members, l.err = sortAndDedupe(l.members)
	}
	l.err = cmp.Or(l.err, l.checkSize("multi lock"))
	l.need = len(l.members)
	return l
}

// sortAndDedupe removes duplicate members, and sorts the rest into the order in which every process
// acquires them.
func sortAndDedupe(members []member) ([]member, error) {
	type redisKey struct {
		server, key string
		db          int
	}
	var unique []member
	clients := make(map[redisKey]string)
	seen := make(map[memberID]bool)
	for _, m := range members {
		key := redisKey{m.site.Server, m.site.Key, m.site.DB}
		if client, ok := clients[key]; ok && client != m.site.Client {
			return nil, errs.Invalid("lock %s was passed twice, from two clients of the same server: "+
				"the second would wait for the first forever; use one client", errs.Quote(m.lock.Name()))
		}
		clients[key] = m.site.Client
		if id, ok := m.id(); !ok || !seen[id] {
			seen[id] = true
			unique = append(unique, m)
		}
	}
	slices.SortStableFunc(unique, func(a, b member) int {
		return cmp.Or(strings.Compare(a.lock.Name(), b.lock.Name()), strings.Compare(a.site.Server, b.site.Server),
			strings.Compare(b.site.Kind, a.site.Kind)) // write before read: a writer can also read
	})
	return unique, nil
}

// Lock blocks until it acquires all members or ctx is done. It keeps retrying while Redis is
// unresponsive. With the option Wait, it behaves like TryLock. If ctx derives from a hold of the
// members, Lock re-enters each of them.
//
// After an error the caller holds nothing. Lock returns when ctx is done, as [Locker.Lock] does, and
// releases in the background any member that Redis may have granted.
//
// Errors:
//   - The context's error, together with the last error from Redis, if any.
//   - ErrLost if, in three attempts, a fixed lease expired before the last member was acquired. Use
//     a longer lease.
//   - ErrInvalid if there are no members or more than 10,000, a member is nil, a name or option is
//     invalid, or a key holds another kind of value.
//   - ErrNotReplicated, ErrDenied, ErrReentry, ErrUpgrade, ErrDeadlock or ErrClosed from a member.
//   - Any error from your own implementation of Locker.
func (l *MultiLock) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.call(ctx, "multi", opts, true, l.acquire)
}

// TryLock makes one attempt to acquire all members. With the option Wait(d), it waits for up to d. As
// long as Redis replies, it completes the first attempt however short d is. If Redis is unresponsive, a
// call can take two command timeouts longer than d (see holdfast.WithCommandTimeout).
//
// Errors are those of Lock, and:
//   - ErrNotAcquired if a member is busy. The error names that member, and wraps a *NotAcquiredError
//     with its remaining lease.
//   - ErrUnavailable if Redis doesn't reply.
func (l *MultiLock) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.call(ctx, "multi", opts, false, l.acquire)
}

// Do acquires all members as Lock does, calls fn with the hold's Context, and releases them, even if fn
// panics. Its errors are those of [Locker.Do]. It omits the error of a failed release only if the client of
// every member has holdfast.WithoutReleaseErrors.
func (l *MultiLock) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, opts)
}

// multiAttempt is one round of a call: one attempt to acquire all members.
type multiAttempt struct {
	call    compositeCall
	members []member
	holds   []*Hold   // indexed like members; nil if not acquired
	last    *Hold     // the latest hold, which is nested in all others
	since   time.Time // when the first member was acquired
}

// acquire runs rounds until one acquires all members.
//
// A call never blocks while it holds a member, so multi locks can't deadlock. If a member is busy, the
// call releases the others. The next round waits for the busy member, keeps it, and tries the others.
//
// Two calls could keep taking each other's members that way. To break such a livelock, a call that
// fails again after waiting backs off for a random, growing time. All calls also use the same order,
// so among calls that start together, the one that gets the first member makes progress.
func (l *MultiLock) acquire(c compositeCall) (_ *Hold, err error) {
	ctx := c.ctx
	l.releaseExpired(ctx)
	expiredRounds, failed := 0, l.firstToAwait(&c)
	var delay time.Duration
	for round := 0; ; round++ {
		a := &multiAttempt{call: c, members: l.members, holds: make([]*Hold, len(l.members))}
		failed, err = a.round(failed)
		if err == nil {
			g := &compositeHold{composite: &l.composite, members: a.holds, parentCtx: ctx, newContext: a.last.innerContext, fixedLease: c.opts.LeaseSet}
			return l.register(g, c.opts), nil
		}
		if c.opts.LeaseSet && errors.Is(err, errs.ErrLost) {
			expiredRounds++
			if failed < 0 {
				err = fmt.Errorf("%w; the lease of %v expired, or a key disappeared, before all members were acquired; "+
					"all were released; use a longer Lease", err, c.opts.Lease)
			}
		}
		acquired := slices.DeleteFunc(a.holds, func(h *Hold) bool { return h == nil })
		if undoErr := c.undo(acquired...); undoErr != nil { // members may still be held, so the caller must know
			return nil, errors.Join(l.wrapError(ctx, failed, err), undoErr)
		}
		retryable := errors.Is(err, errs.ErrLost) || errors.Is(err, errs.ErrNotAcquired) || script.Temporary(err)
		if !retryable || ctx.Err() != nil || !c.waits || c.deadlinePassed() || expiredRounds == maxExpiredRounds {
			return nil, l.wrapError(ctx, failed, err)
		}
		if round > 0 {
			delay = a.backoff().After(delay)
			c.backOff(delay)
		}
	}
}

// firstToAwait returns the member that the first round waits for, or -1. Calls queue for the first member, where they
// take turns with other clients; a single attempt would go out of turn. But a wait gives up on an unresponsive
// server sooner than an attempt does, so a call begins with an attempt unless the server is known to be fast enough.
func (l *MultiLock) firstToAwait(c *compositeCall) int {
	first := l.members[0]
	if !c.waits || first.core() == nil {
		return -1
	}
	if trip := first.roundTrip(); !c.deadline.IsZero() && (trip == 0 || c.opts.Wait < trip) {
		return -1
	}
	return 0
}

// round waits for the member with index first, unless first is -1, and then tries the others. On error
// it also returns the index of the member that failed, or -1 if an acquired member ended too early.
func (a *multiAttempt) round(first int) (failed int, err error) {
	hasReturned := false
	defer func() {
		if !hasReturned { // a Backoff has panicked, or an observer has called runtime.Goexit
			_ = a.call.undo(slices.DeleteFunc(a.holds, func(h *Hold) bool { return h == nil })...) // there is no caller to tell
		}
	}()
	failed, err = a.acquireMembers(first)
	hasReturned = true
	return failed, err
}

// acquireMembers implements round.
func (a *multiAttempt) acquireMembers(first int) (failed int, err error) {
	if first >= 0 {
		if err := a.await(first); err != nil {
			return first, err
		}
	}
	for i := range a.members {
		if i == first {
			continue
		}
		if err := a.try(i, i > first); err != nil {
			if a.last != nil && a.call.ctx.Err() == nil && a.last.innerContext().Err() != nil {
				return -1, context.Cause(a.last.innerContext())
			}
			return i, err
		}
	}
	if err := a.alignLeases(); err != nil {
		return -1, err
	}
	for _, h := range a.holds {
		if !isAlive(h) {
			return -1, cmp.Or(context.Cause(h.innerContext()), errs.ErrLost)
		}
	}
	return -1, nil
}

// await waits for member i, the first of the round, for as long as the call may.
func (a *multiAttempt) await(i int) error {
	h, err := a.call.usedBy(a.useBy(i)).acquireMember(a.call.ctx, a.members[i], true)
	return a.add(i, h, err)
}

// useBy returns when a grant of member first stops being of use: each other member takes a round trip before the
// context's deadline. At least half of the time is left for waiting. The result is zero if there is no deadline.
func (a *multiAttempt) useBy(first int) time.Time {
	deadline, ok := a.call.ctx.Deadline()
	if !ok {
		return time.Time{}
	}
	var rest time.Duration
	for i, m := range a.members {
		if i != first {
			rest += m.roundTrip()
		}
	}
	return deadline.Add(-min(rest, time.Until(deadline)/2))
}

// try acquires member i without blocking, nested in the members that are already acquired. inOrder is whether
// those all precede it.
//
// In that case it waits briefly for a busy member. The previous holder releases all members at once, so that one is
// probably about to be free. It also decides a conflict in favor of the call that is in order: a call that waited
// for a later member gives way at once.
func (a *multiAttempt) try(i int, inOrder bool) error {
	m := a.members[i]
	p := patience{tryFirst: true}
	if a.call.waits && inOrder && a.last != nil && m.core() != nil {
		p.wait = max(briefWaitRoundTrips*m.roundTrip(), minMultiBackoff)
	}
	call := a.call
	if a.last != nil {
		call.memberOpts = slices.Clip(append(call.memberOpts, hold.Continues))
	}
	h, err := call.tryMember(nestedContext(a.call.ctx, a.last), m, p)
	return a.add(i, h, err)
}

// briefWaitRoundTrips covers a release in flight, a subscription and an acquire.
const briefWaitRoundTrips = 4

// add records the result of acquiring member i, and returns its error.
func (a *multiAttempt) add(i int, h *Hold, err error) error {
	if err != nil {
		return err
	}
	if a.last == nil {
		a.since = time.Now()
	}
	a.holds[i] = h
	a.last = h
	return nil
}

// nestedContext returns the context with which to acquire a lock nested in h, which was acquired with
// ctx. If h is nil, that is ctx. An explicit owner is preserved, so that it can re-enter every member.
func nestedContext(ctx context.Context, h *Hold) context.Context {
	if h == nil {
		return ctx
	}
	if t := owner.From(ctx); t != nil {
		return owner.WithInner(h.innerContext(), t)
	}
	return h.innerContext()
}

// alignLeases extends the fixed leases of earlier members to the expiry of the last one, so that the
// lease counts from the end of the acquisition.
func (a *multiAttempt) alignLeases() error {
	if !a.call.opts.LeaseSet {
		return nil
	}
	end, margin := a.last.ExpiresAt(), lease.Margin(a.call.opts.Lease)
	older := slices.DeleteFunc(slices.Clone(a.holds), func(h *Hold) bool { return end.Sub(h.ExpiresAt()) <= margin })
	return lossFirst(forEach(len(older), func(i int) error { return older[i].extend(a.call.ctx, time.Until(end)+margin) }))
}

// wrapError turns the error of the member with index failed into the error of the call.
func (l *MultiLock) wrapError(ctx context.Context, failed int, err error) error {
	busy, isBusy := errors.AsType[*errs.NotAcquiredError](err)
	switch {
	case ctx.Err() != nil:
		return l.errCanceled(ctx, "lock", err)
	case isBusy && len(l.members) > 1:
		return fmt.Errorf("%w (busy member: %s)", errs.Renamed(*busy, l.name), errs.Quote(l.members[failed].lock.Name()))
	case isBusy:
		return errs.Renamed(*busy, l.name)
	case errors.Is(err, errs.ErrNotAcquired): // from a custom Locker
		return fmt.Errorf("%w: %w", &errs.NotAcquiredError{Name: l.name, Remaining: -1}, err)
	}
	return fmt.Errorf("holdfast: lock %s: %w", errs.Quote(l.name), err)
}

// Bounds for the backoff between the rounds of a multi lock.
const (
	minMultiBackoff = 2 * time.Millisecond // about what a timer can measure
	maxMultiBackoff = time.Second
)

// backoff returns the limits of the random delay after a failed round. They are multiples of the time for which this
// round blocked other callers by holding members.
func (a *multiAttempt) backoff() task.Backoff {
	held := minMultiBackoff
	if a.last != nil {
		held = max(held, time.Since(a.since))
	}
	return task.Backoff{First: 2 * held, Max: min(8*held, maxMultiBackoff)}
}
