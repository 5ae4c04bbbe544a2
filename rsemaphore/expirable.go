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
	// maxPerCall is the most permits that one call can acquire or release.
	maxPerCall = 10_000
	// maxPerCommand is the most permits in one command. Each blocks Redis for a few microseconds.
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

// Expirable is a distributed semaphore whose permits have an ID and a lease. It uses the same keys as
// Redisson's RPermitExpirableSemaphore. All Expirable values with the same name, in any process, refer
// to the same semaphore. Its methods are safe for concurrent use.
//
// A permit that is neither released nor renewed becomes free when its lease expires, and a waiter gets
// it at that moment. Leases follow the server's clock. Java clients use their own clocks, so all clocks
// must agree if they share the semaphore.
//
// A semaphore has no permits until its number is set, so Acquire blocks (but see [Expirable.WithDefault]).
// The number can be up to 2^53 - 1, although Java clients read only 32 bits. The package documentation
// describes the order in which waiters are served.
type Expirable struct {
	counter
	registry *registry
}

// Internal: NewExpirable takes an internal type, so only package holdfast can call it.
// Use Client.ExpirableSemaphore.
func NewExpirable(s *core.Services, name string) *Expirable {
	o := object.New(s, name)
	// The queue key differs from that of a plain Semaphore with the same name, because the first waiter
	// of this queue must also wake when a lease expires.
	permits := permitsKey(o.RedisKey())
	return &Expirable{newCounter(o, permits, permitsScript, permits), registryFor(s)}
}

// permitsKey returns the key of the sorted set of acquired permits.
func permitsKey(key string) string { return keys.Suffixed(key, "timeout") }

// Acquire acquires a permit. It blocks until one is free or ctx is done, and keeps retrying while Redis
// is unavailable. When ctx is done, it returns immediately. With [Wait] it behaves like TryAcquire.
//
// The permit is renewed until it is released, unless [Lease] gives it a fixed lease.
//
// After an error the caller holds no permit. One that Redis may have granted is released in the background.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrInvalid: the name or an option is invalid, or the key holds another kind of value
//   - ErrDenied, ErrClosed
//
// Redisson: acquire(long, TimeUnit). In Redisson, a permit without a lease never expires.
func (e *Expirable) Acquire(ctx context.Context, opts ...Option) (*Permit, error) {
	return firstPermit(e.acquire(ctx, 1, opts, true))
}

// AcquireN is like [Expirable.Acquire], but acquires n permits, all or none. n must be between 1 and 10,000.
// It returns ErrLost if the lease of the first permit expires before the last one is acquired.
//
// Redisson: acquire(int), tryAcquire(int, …).
func (e *Expirable) AcquireN(ctx context.Context, n int, opts ...Option) ([]*Permit, error) {
	return e.acquire(ctx, n, opts, true)
}

// TryAcquire acquires a permit if one is free now, or becomes free within [Wait].
//
// It returns the errors of [Expirable.Acquire], and:
//   - ErrNotAcquired: no permit was free. The *NotAcquiredError has the time until the next permit
//     expires, or Unset if the number of permits was never set.
//   - ErrUnavailable: Redis did not reply within Wait or, without Wait, within the command timeout
//
// Redisson: tryAcquire.
func (e *Expirable) TryAcquire(ctx context.Context, opts ...Option) (*Permit, error) {
	return firstPermit(e.acquire(ctx, 1, opts, false))
}

// Do acquires a permit, calls fn with [Permit.Context], and releases the permit, even if fn panics.
//
// If [Expirable.Acquire] fails, Do returns its error without calling fn. Otherwise it returns fn's error
// joined with the error of the release, which is ErrLost if the permit was lost before fn returned.
// If fn is nil, Do returns ErrInvalid.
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

// joinErrors is like errors.Join, but does not wrap a single error.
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

// SetPermits sets the total number of permits, including those in use, to n, which may be 0. If more than
// n are in use, they stay valid, and the number of free permits is negative until enough are released.
//
// It returns the errors of TrySetPermits.
//
// Redisson: setPermits(int).
func (e *Expirable) SetPermits(ctx context.Context, n int64) error {
	if err := e.validateCount(opSet, n, 0); err != nil {
		return err
	}
	_, err := e.mutate(ctx, opSet, numbered.Operation{Verb: "total", Args: []any{n, e.channel}})
	return err
}

// Permits returns the current total number of permits, including those in use. If the number was never
// set, it returns 0 or the default. Like Available and Acquired, it changes nothing in Redis.
//
// It can return ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed or the context's error.
//
// Redisson: getPermits.
func (e *Expirable) Permits(ctx context.Context) (int64, error) {
	n, err := e.readCounts(ctx)
	return n.free + n.used, err
}

// Available returns the current number of free permits, including those whose lease has expired.
// The result is negative while more permits are in use than the total.
//
// It returns the errors of [Expirable.Permits].
//
// Redisson: availablePermits.
func (e *Expirable) Available(ctx context.Context) (int64, error) {
	n, err := e.readCounts(ctx)
	return n.free, err
}

// Acquired returns the current number of permits in use.
//
// It returns the errors of [Expirable.Permits].
//
// Redisson: acquiredPermits.
func (e *Expirable) Acquired(ctx context.Context) (int64, error) {
	n, err := e.readCounts(ctx)
	return n.used, err
}

// Extend makes the lease of the permit with the given ID last at least d from now. It never shortens a
// lease. A fixed lease is extended too, and the permit may have been acquired by any client.
//
// Errors:
//   - ErrNotHeld: the permit is unknown or has expired. If id is malformed, the error also matches ErrInvalid.
//   - ErrInvalid: d is not positive
//   - ErrUncertain: no reply arrived, and the command may have run
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
//
// Redisson: updateLeaseTime.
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

// LeaseOf returns the remaining lease of the permit with the given ID. The result is negative if the
// permit never expires, like one that Redisson acquired without a lease.
//
// It returns the errors of [Expirable.Permits], and ErrNotHeld if the permit is unknown or has expired.
// If id is malformed, that error also matches ErrInvalid.
//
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

// counts is the decoded reply of permits_look.lua.
type counts struct {
	free, used int64
	ttl        time.Duration
}

// readCounts runs permits_look.lua. argv is empty, or the ID of the permit whose TTL is wanted.
func (e *Expirable) readCounts(ctx context.Context, argv ...any) (n counts, err error) {
	key := e.obj.RedisKey()
	call := script.NewCall(countsScript, []string{key, permitsKey(key)}, argv...)
	reply, err := e.obj.ReadScript(ctx, opRead, time.Now().Add(e.obj.Svc.CommandTimeout), call)
	if err != nil {
		return n, err
	}
	fields, _ := reply.Val.([]any)
	if len(fields) < 4 {
		return n, fmt.Errorf("unexpected reply from permits_look.lua: %v", reply.Val)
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

// subject returns the subject of events about n permits. For a single permit, owner is its ID.
func (e *Expirable) subject(ctx context.Context, n int, owner string) hold.Subject {
	return hold.Subject{Name: e.Name(), Kind: HandleKind, Owner: owner, Permits: int64(n), Context: ctx}
}

// Release releases the permits with the given IDs, all or none. They may have been acquired by any
// client. Those that this client holds end and are no longer renewed. Release sends its commands even
// if ctx is already done.
//
// Errors:
//   - ErrNotHeld: a permit is unknown or has expired, and none was released. If an ID is malformed, the
//     error also matches ErrInvalid.
//   - ErrInvalid: there are more than 10,000 IDs
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first. The release continues in the background.
//   - ErrDenied, ErrClosed
//
// Redisson: release(String), release(List).
func (e *Expirable) Release(ctx context.Context, ids ...string) error {
	_, err := e.releaseIDs(ctx, true, ids)
	return err
}

// TryRelease is like [Expirable.Release], but skips permits that are unknown or have expired instead of
// returning ErrNotHeld. It returns the number of permits released.
//
// Redisson: tryRelease.
func (e *Expirable) TryRelease(ctx context.Context, ids ...string) (int, error) {
	return e.releaseIDs(ctx, false, ids)
}

func (e *Expirable) releaseIDs(ctx context.Context, all bool, texts []string) (int, error) {
	ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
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

// parseIDs parses the IDs of a release and removes duplicates.
func (e *Expirable) parseIDs(texts []string, all bool) ([]id, error) {
	if len(texts) > maxPerCall {
		return nil, e.obj.Invalid(opRelease, "%d permits: the limit is %d per call", len(texts), maxPerCall)
	}
	parse := decodeID // TryRelease never returns ErrNotHeld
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

// releaseExisting releases those of the permits that exist. See releaseDetachable.
func (e *Expirable) releaseExisting(ctx context.Context, ids []id) error {
	_, err := e.releaseDetachable(ctx, false, ids)
	return err
}

// releaseDetachable runs releaseMany. If ctx is canceled, or was already done and no reply arrives within
// the grace period, it returns ErrUncertain, and the release continues in the background.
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

// releaseMany is like release, but splits the permits over as many commands as needed.
func (e *Expirable) releaseMany(ctx context.Context, all bool, ids []id) (int, error) {
	if len(ids) <= maxPerCommand {
		return e.release(ctx, all, ids)
	}
	chunks := slices.Collect(slices.Chunk(ids, maxPerCommand))
	for c := 0; all && c < len(chunks); c++ {
		reply, err := e.obj.Mutate(ctx, opRelease, numbered.Operation{Verb: "missing", Args: withIDs(chunks[c])})
		if errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
			break // the check is inconclusive, so release anyway
		}
		if err != nil {
			return 0, err
		}
		if reply.N > 0 {
			return -(c*maxPerCommand + int(reply.N)), nil
		}
	}
	// Release concurrently, because each command can take up to the command timeout.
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
	return len(ids), nil // they all existed at the check above
}

// release releases permits in one command and returns their number. If all is set and the i-th permit
// (counting from 1) is missing, it releases none and returns -i. Otherwise it skips missing permits.
func (e *Expirable) release(ctx context.Context, all bool, ids []id) (int, error) {
	reply, err := e.obj.Mutate(ctx, opRelease, e.releaseOp(all, ids))
	return e.handleReleaseReply(reply.N), err
}

// releaseOp returns the operation of permits_release.lua.
func (e *Expirable) releaseOp(all bool, ids []id) numbered.Operation {
	op := numbered.Operation{Verb: "release", Args: withIDs(ids, e.channel, all), OnCancel: numbered.Deliver}
	return e.applyDefault(op)
}

// handleReleaseReply decodes a reply of permits_release.lua into the result of release.
// It wakes the local waiters if Redis rejected PUBLISH.
func (e *Expirable) handleReleaseReply(code int64) int {
	if code < 0 {
		return int(code)
	}
	e.wakeLocalWaiters(code%2 == 1)
	return int(code / 2)
}
