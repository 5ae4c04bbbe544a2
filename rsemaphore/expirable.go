package rsemaphore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// maxPerCall is how many permits one call may name.
	maxPerCall = 10_000
	// maxPerCommand is how many of them travel in one command: Redis does nothing else for
	// some microseconds each.
	maxPerCommand = 100
)

var (
	permitsScript = newCounterScript(
		"permits", "expired.lua", "permits_acquire.lua", "permits_release.lua", "permits_missing.lua",
		"permits_extend.lua", "permits_resume.lua", "permits_set.lua", "permits_default.lua",
	)
	renewScript  = script.Load(lua, "permits_renew.lua")
	countsScript = script.Load(lua, "permits_look.lua")
)

// Expirable is a semaphore whose permits have an id and a lease: Redisson's
// RPermitExpirableSemaphore, on the same keys. What nobody releases or renews is free
// again when its lease ends, by the server's clock: a caller that waits for it is served at that
// moment. It has no state of its own: any number of objects for one name, in any number
// of processes, are one semaphore. (Java clients judge leases by their own clocks:
// beside them clocks must agree.)
//
// A semaphore that was never set has no permits; Acquire on it waits (but see WithDefault). Numbers up to
// 2^53 fit (Java clients read 32 bits). All methods may be called from any goroutine.
// The package comment says who is served when several wait.
type Expirable struct {
	counter
	registry *registry
}

// NewExpirable makes a semaphore on a client's services. Users call
// Client.ExpirableSemaphore.
func NewExpirable(s *core.Services, name string) *Expirable {
	o := object.New(s, name)
	// Its line is not that of plain permits under the name: the first in it knows of leases.
	permits := permitsKey(o.RedisKey())
	return &Expirable{newCounter(o, permits, permitsScript, permits), registryFor(s)}
}

// permitsKey is the key of the permits in use.
func permitsKey(key string) string { return keys.Suffixed(key, "timeout") }

// Acquire takes a permit, and waits until there is one or ctx ends, also while Redis
// doesn't answer; with Wait(d) it is TryAcquire. The permit is renewed until it is
// released, unless Lease(d) fixes its lease. Errors: ErrInvalid for a bad name or
// option, or a name that holds something else; ErrDenied; ErrClosed; the context's,
// with what Redis said last. After an error nothing is taken: what may have been
// granted meanwhile is released in the background, and the call returns at once when
// ctx ends. Redisson: acquire(long, TimeUnit); its permits without a lease never
// expire.
func (e *Expirable) Acquire(ctx context.Context, opts ...Option) (*Permit, error) {
	return firstPermit(e.acquire(ctx, 1, opts, true))
}

// AcquireN takes n permits together, from 1 to 10,000: all or none. It is ErrLost if the lease of the
// first was over before the last one was taken. Otherwise it is Acquire. Redisson: acquire(int), tryAcquire(int, …).
func (e *Expirable) AcquireN(ctx context.Context, n int, opts ...Option) ([]*Permit, error) {
	return e.acquire(ctx, n, opts, true)
}

// TryAcquire takes a permit if there is one now, or within Wait(d). Errors: as
// Acquire, and ErrNotAcquired (a *NotAcquiredError that says when the next one
// expires, or Unset if the semaphore was never set) if there was none; ErrUnavailable if Redis gave no answer within the
// time to wait, or within the command timeout without one. Redisson: tryAcquire.
func (e *Expirable) TryAcquire(ctx context.Context, opts ...Option) (*Permit, error) {
	return firstPermit(e.acquire(ctx, 1, opts, false))
}

// Do runs fn with Permit.Context while it has a permit, and releases it afterwards, also if fn
// panics. Errors: those of Acquire, and fn didn't run; else that of fn, joined with that of the
// release: ErrLost if the permit was gone before fn ended. A nil fn is ErrInvalid.
func (e *Expirable) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) (err error) {
	if fn == nil {
		return errs.Invalid("run with a permit of %s: the function is nil: pass the work to do", errs.Quote(e.Name()))
	}
	p, err := e.Acquire(ctx, opts...)
	if err != nil {
		return err
	}
	defer func() { err = joinErrors(err, p.Release(ctx)) }()
	return fn(p.Context())
}

// joinErrors is errors.Join that leaves a single error as it is.
func joinErrors(first, second error) error {
	if first == nil || second == nil {
		return cmp.Or(first, second)
	}
	return errors.Join(first, second)
}

func firstPermit(ps []*Permit, err error) (*Permit, error) {
	if err != nil {
		return nil, err
	}
	return ps[0], nil
}

func (e *Expirable) acquire(ctx context.Context, n int, opts []Option, blocking bool) ([]*Permit, error) {
	if n < 1 || n > maxPerCall {
		return nil, e.obj.Invalid(opAcquire, "%d permits: the number must be between 1 and %d", n, maxPerCall)
	}
	options, err := hold.ParseNonLockOptions(opAcquire, e.Name(), opts, true)
	if err != nil {
		return nil, err
	}
	a := e.newAcquisition(opAcquire, n, options)
	acquire := func() error { return a.acquireAll(ctx, e.waitSpec(int64(n), options, blocking)) }
	undo := func() error { return e.releaseExisting(ctx, a.ids) }
	return a.run(ctx, acquire, undo)
}

// SetPermits sets the total number of permits, 0 or more, those in use included.
// If more are in use, they stay so, and the number of free ones is negative until
// enough have come back. Errors: as TrySetPermits. Redisson: setPermits(int).
func (e *Expirable) SetPermits(ctx context.Context, n int64) error {
	if err := e.validateCount(opSet, n, 0); err != nil {
		return err
	}
	_, err := e.mutate(ctx, opSet, numbered.Operation{Verb: "total", Args: []any{n, e.channel}})
	return err
}

// Permits is the total number of permits at that moment, those in use included: 0,
// or the default, if it was never set. It and the two below change nothing. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's. Redisson:
// getPermits.
func (e *Expirable) Permits(ctx context.Context) (int64, error) {
	n, err := e.readCounts(ctx)
	return n.free + n.used, err
}

// Available is the number of free permits at that moment, those included whose
// lease has ended. It is negative while more are in use than there should be.
// Errors: as Permits. Redisson: availablePermits.
func (e *Expirable) Available(ctx context.Context) (int64, error) {
	n, err := e.readCounts(ctx)
	return n.free, err
}

// Acquired is the number of permits in use at that moment. Errors: as Permits.
// Redisson: acquiredPermits.
func (e *Expirable) Acquired(ctx context.Context) (int64, error) {
	n, err := e.readCounts(ctx)
	return n.used, err
}

// Extend gives a permit, whoever took it, a lease of at least d from now; a fixed
// lease counts anew. It never shortens one. Errors: ErrInvalid for a d that is not
// positive; ErrNotHeld if the permit is unknown or has expired, with ErrInvalid if
// it can be none; ErrUncertain if no answer came; ErrUnavailable; ErrDenied;
// ErrClosed; the context's. Redisson: updateLeaseTime.
func (e *Expirable) Extend(ctx context.Context, id string, d time.Duration) error {
	i, err := e.parseID(id)
	if err != nil {
		return err
	}
	if d <= 0 {
		return errs.Invalid("extend a permit of %s by %v: the duration must be positive", errs.Quote(e.Name()), d)
	}
	return e.extend(ctx, i, lease.Round(d))
}

func (e *Expirable) extend(ctx context.Context, i id, d time.Duration) error {
	op := numbered.Operation{Verb: "extend", Args: []any{string(i), d.Milliseconds(), e.channel}, Grants: true}
	reply, err := e.obj.Mutate(ctx, "extend a permit of", e.applyDefault(op))
	switch g := e.lookup(i); {
	case err != nil:
		return err
	case reply.N == codeMissing && g == nil:
		return e.notHeld(i, errs.NeverHeld)
	case reply.N == codeMissing:
		g.end(g.lossError("was missing when it was extended"))
		return g.err()
	case g != nil && g.lease.Extend(reply.SentAt, d):
		e.obj.Svc.Watchdog.Reschedule(&g.lease)
	}
	return nil
}

func (e *Expirable) notHeld(i id, reason errs.Reason) error {
	return fmt.Errorf("permit %v: %w", i, &errs.NotHeldError{Name: e.Name(), Reason: reason})
}

// LeaseOf is how long a permit lasts unless it is renewed; negative if it never
// expires, as one of Redisson's without a lease. Errors: ErrNotHeld if it is
// unknown or has expired, with ErrInvalid if it can be none; else as Permits.
// Redisson: getLeaseTime.
func (e *Expirable) LeaseOf(ctx context.Context, id string) (time.Duration, error) {
	i, err := e.parseID(id)
	if err != nil {
		return 0, err
	}
	n, err := e.readCounts(ctx, string(i))
	if err == nil && n.ttl == 0 {
		err = e.notHeld(i, errs.NeverHeld)
	}
	return n.ttl, err
}

// counts are what permits_look.lua reads.
type counts struct {
	free, used int64
	ttl        time.Duration
}

// readCounts runs permits_look.lua, whose argument is the id of a permit, if any.
func (e *Expirable) readCounts(ctx context.Context, argv ...any) (n counts, err error) {
	key := e.obj.RedisKey()
	reply, err := e.obj.ReadScript(ctx, opRead, time.Now().Add(e.obj.Svc.CommandTimeout), script.NewCall(countsScript, []string{key, permitsKey(key)}, argv...))
	fields, _ := reply.Val.([]any)
	if err != nil || len(fields) < 4 {
		return n, cmp.Or(err, fmt.Errorf("unexpected reply from permits_look.lua: %v", reply.Val))
	}
	text, _ := fields[0].(string)
	expired, _ := fields[1].(int64)
	n.used, _ = fields[2].(int64)
	ttl, _ := fields[3].(int64)
	n.ttl = time.Duration(ttl) * time.Millisecond
	if text != "" {
		n.free, err = e.obj.ParseNumber(ctx, text)
		n.free += expired
		n.free -= e.discardable(n, expired)
	} else if e.defaultPermits != 0 {
		n.free = e.defaultPermits - n.used
	}
	return n, err
}

// subject is what events about n permits are about; owner is the id of a single one.
func (e *Expirable) subject(ctx context.Context, n int, owner string) hold.Subject {
	return hold.Subject{Name: e.Name(), Kind: HandleKind, Owner: owner, Permits: int64(n), Context: ctx}
}

// Release releases permits by their ids, whoever took them: all or none. It does so
// even if ctx has ended. Errors: ErrNotHeld if one of them is unknown or has expired,
// in which case nothing was changed, and ErrInvalid besides if it can be none;
// ErrInvalid also for more than 10,000; ErrUncertain if no answer came, or ctx ended
// meanwhile: the release goes on in the background; ErrDenied; ErrClosed. A permit that
// this client took is over with it: its renewal ends. Redisson: release(String),
// release(List).
func (e *Expirable) Release(ctx context.Context, ids ...string) error {
	_, err := e.releaseIDs(ctx, true, ids)
	return err
}

// TryRelease releases those of the permits that are there, and returns how many.
// Errors: as Release, but never ErrNotHeld. Redisson: tryRelease.
func (e *Expirable) TryRelease(ctx context.Context, ids ...string) (int, error) {
	return e.releaseIDs(ctx, false, ids)
}

func (e *Expirable) releaseIDs(ctx context.Context, all bool, texts []string) (int, error) {
	ctx = cmp.Or(ctx, context.Background()) // a release doesn't fail over nil
	ids, err := e.parseIDs(texts, all)
	if err != nil || len(ids) == 0 {
		return 0, joinErrors(err, e.obj.ValidateOpen(ctx, opRelease))
	}
	finish := e.markReleasing(ctx, ids...)
	n, err := e.releaseDetachable(ctx, all, ids)
	if n < 0 {
		unknown := ids[-n-1]
		if g := e.lookup(unknown); g != nil {
			g.end(g.lossError("was missing when it was released"))
		}
		n, err = 0, e.notHeld(unknown, errs.NeverHeld)
	}
	if err != nil && !errors.Is(err, errs.ErrUncertain) && !errors.Is(err, errs.ErrUnavailable) {
		finish(false, err)
		return 0, err
	}
	finish(true, err)
	return n, err
}

// parseIDs reads the ids of a release, each of which counts once.
func (e *Expirable) parseIDs(texts []string, all bool) ([]id, error) {
	if len(texts) > maxPerCall {
		return nil, e.obj.Invalid(opRelease, "%d permits: the limit is %d per call", len(texts), maxPerCall)
	}
	parse := decodeID // those that aren't held are no error
	if all {
		parse = e.parseID
	}
	var ids []id
	seen := make(map[id]bool, len(texts))
	for _, text := range texts {
		i, err := parse(text)
		if err != nil {
			return nil, err
		}
		if !seen[i] {
			seen[i] = true
			ids = append(ids, i)
		}
	}
	return ids, nil
}

// releaseExisting is releaseOrLeave for those permits that are there.
func (e *Expirable) releaseExisting(ctx context.Context, ids []id) error {
	_, err := e.releaseDetachable(ctx, false, ids)
	return err
}

// releaseDetachable is release for any number of permits. A caller whose context ends, or has ended and
// gets no reply within the grace period, leaves with ErrUncertain, and the release goes on in the background.
func (e *Expirable) releaseDetachable(ctx context.Context, all bool, ids []id) (int, error) {
	var n int
	e.obj.Svc.BeginRequest() // Shutdown waits for it
	waitCtx, stop := e.obj.Svc.Runner.WithGrace(ctx)
	defer stop()
	err, finished := task.RunDetachable(e.obj.Svc.Tasks, waitCtx.Done(), func() (err error) {
		defer e.obj.Svc.EndRequest()
		n, err = e.releaseMany(context.WithoutCancel(ctx), all, ids)
		return err
	}, nil)
	if !finished {
		return 0, fmt.Errorf("%w: %w", errs.ErrUncertain, e.obj.Svc.CanceledError(ctx, opRelease, e.Name(), nil))
	}
	return n, err
}

// releaseMany is release in as many commands as it takes.
func (e *Expirable) releaseMany(ctx context.Context, all bool, ids []id) (int, error) {
	if len(ids) <= maxPerCommand {
		return e.release(ctx, all, ids)
	}
	chunks := slices.Collect(slices.Chunk(ids, maxPerCommand))
	for c := 0; all && c < len(chunks); c++ {
		reply, err := e.obj.Mutate(ctx, opRelease, numbered.Operation{Verb: "missing", Args: withIDs(chunks[c])})
		if errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
			break // nobody can tell: the release finds out
		}
		if err != nil {
			return 0, err
		}
		if reply.N > 0 {
			return -(c*maxPerCommand + int(reply.N)), nil
		}
	}
	// Side by side, since each of them may last for the command timeout.
	var g errgroup.Group
	var released atomic.Int64
	for _, chunk := range chunks {
		g.Go(func() error {
			n, err := e.release(ctx, false, chunk)
			released.Add(int64(n))
			return err
		})
	}
	if err := g.Wait(); err != nil || !all {
		return int(released.Load()), err
	}
	return len(ids), nil // they were there a moment ago
}

// release releases permits that fit into one command: all or none, or those that are there. It returns
// how many there were; -i if the i-th of all isn't there, and so none was released.
func (e *Expirable) release(ctx context.Context, all bool, ids []id) (int, error) {
	reply, err := e.obj.Mutate(ctx, opRelease, e.releaseOp(all, ids))
	return e.handleReleaseReply(reply.N), err
}

// releaseOp is the operation of permits_release.lua.
func (e *Expirable) releaseOp(all bool, ids []id) numbered.Operation {
	return e.applyDefault(numbered.Operation{Verb: "release", Args: withIDs(ids, e.channel, all), OnCancel: numbered.Deliver})
}

// handleReleaseReply reads its answer, as release returns it. It wakes the waiters that Redis could not tell.
func (e *Expirable) handleReleaseReply(code int64) int {
	if code < 0 {
		return int(code)
	}
	e.wakeLocalWaiters(code%2 == 1)
	return int(code / 2)
}
