package rsemaphore

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

const (
	// maxPerCall is the most permits that one call can acquire or release.
	maxPerCall = 10_000
	// maxPerCommand is the most permits in one command. Each blocks Redis for a few microseconds.
	maxPerCommand = 100
	// neverExpires is the expiry in Redis of a permit without a lease.
	neverExpires = 922337203685477
)

var (
	permitsScript = numbered.NewScript("permits",
		wait.Script+script.Read(lua, "number.lua", "permits_expiry.lua", "expired.lua", "permits_acquire.lua", "permits_release.lua", "permits_settle.lua"),
		script.Read(lua, "add.lua", "set.lua", "permits_counter.lua", "expire.lua", "delete.lua", "permits_default.lua",
			"permits_missing.lua", "permits_extend.lua", "permits_resume.lua", "permits_set.lua"))
	renewScript  = script.Load(lua, "permits_expiry.lua", "permits_renew.lua")
	countsScript = script.Load(lua, "permits_look.lua")
)

// Expirable is a distributed semaphore whose permits have an ID and a lease. It uses the same keys as
// Redisson's RPermitExpirableSemaphore. All Expirable values with the same name, in any process, refer
// to the same semaphore. Its methods are safe for concurrent use.
//
// A permit that is neither released nor renewed becomes free when its lease expires, and a waiter gets it at that
// moment. Leases follow the server's clock. Java clients use their own clocks, so if Java clients share the semaphore,
// all clocks must agree.
//
// Set the number of permits with [Expirable.WithLimit]. If Java clients share the semaphore, store the number in Redis
// with [Expirable.WithDefault] or TrySetPermits. Without any of these, Acquire blocks.
//
// The number can be up to 2^53 - 1, although Java clients read only 32 bits. The package documentation describes the
// order in which waiters are served.
type Expirable struct {
	counter
	registry *registry
}

// NewExpirable creates an Expirable.
//
// Deprecated: For this module only. Use holdfast.Client.ExpirableSemaphore.
func NewExpirable(s *core.Services, name string) *Expirable {
	o := object.New(s, name)
	o.HasLeases = true
	// The queue key differs from that of a plain Semaphore with the same name, because the two
	// run different scripts.
	permits := permitsKey(o.RedisKey())
	return &Expirable{newCounter(o, permits, permitsScript, permits), registryFor(s)}
}

// permitsKey returns the key of the sorted set of acquired permits.
func permitsKey(key string) string { return keys.Suffixed(key, "timeout") }

// SetPermits sets the total number of permits, including those in use, to n, which may be 0. If more than
// n are in use, they stay valid, and the number of free permits is negative until enough are released.
//
// It returns the errors of TrySetPermits.
//
// Redisson: setPermits(int).
func (e *Expirable) SetPermits(ctx context.Context, n int64) error {
	if err := cmp.Or(e.validateCount(opSet, n, 0), e.validateStored(opSet)); err != nil {
		return err
	}
	_, err := e.mutate(ctx, opSet, e.passOn(numbered.Operation{Verb: "total", Args: script.ArgsOf(n, e.channel)}))
	return err
}

// Permits returns the current total number of permits, including those in use. If the number was never
// set, it returns 0 or the default. With a limit, it returns the limit.
// Like Available and Acquired, it changes nothing in Redis.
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

// Extend makes the lease of the permit with the given ID last at least d from now. It never shortens a lease. A fixed
// lease is extended too, and the permit may have been acquired by any client.
//
// Suppose that client A acquires a permit with a fixed lease, and client B extends it. The permit's context in A still
// ends when the lease that A knows of expires. Until then, A's Shutdown waits for the permit; [Permit.Detach] avoids that.
//
// With TLS, the client may take 5 s to retry a command that gets no reply, and Extend can fail before that retry. So
// call Extend while well over 5 s of the lease remain, or use a lease that the client renews.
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
	e.svc.Notify.Setup.CheckUnit("the time of Extend", d)
	return e.extend(ctx, i, lease.Round(d))
}

func (e *Expirable) extend(ctx context.Context, i id, d time.Duration) error {
	op := numbered.Operation{Verb: "extend", Args: script.ArgsOf(string(i), d.Milliseconds(), e.channel), Grants: true, Essential: true}
	own, latest := e.lookup(i), time.Now().Add(e.svc.CommandTimeout) // the operation can't run after latest
	op.OnLateResult = func(reply numbered.Reply) {
		if own != nil {
			own.noteExtended(reply, d, latest)
		}
	}
	reply, err := e.obj.MutateHeld(ctx, "extend a permit of", e.applyDefault(op))
	if !reply.Canceled {
		op.OnLateResult(reply)
	}
	switch g := e.lookup(i); {
	case err != nil:
		return err
	case reply.N == codeMissing && g == nil:
		return e.notHeld(i, errs.NeverHeld)
	case reply.N == codeMissing:
		g.end(g.lossError("was missing when it was extended"))
		return g.err()
	case g != nil && g.lease.Extend(reply.SentAt, d):
		e.svc.Renewer.Watchdog.Reschedule(&g.lease)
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
	expiry     int64 // in Redis, in ms; 0 if the permit is unknown
}

// readCounts runs permits_look.lua. argv is empty, or the ID of the permit whose TTL is wanted.
func (e *Expirable) readCounts(ctx context.Context, argv ...any) (n counts, err error) {
	key := e.obj.RedisKey()
	call := script.NewCall(countsScript, []string{key, permitsKey(key)}, argv...)
	reply, err := e.obj.ReadScript(ctx, opRead, time.Now().Add(e.svc.CommandTimeout), call.ReadOnly())
	if err != nil {
		return n, err
	}
	fields, _ := reply.Val.([]any)
	if len(fields) < 5 {
		return n, fmt.Errorf("unexpected reply from permits_look.lua: %v", reply.Val)
	}
	text, _ := fields[0].(string)
	expired, _ := fields[1].(int64)
	n.used, _ = fields[2].(int64)
	ttl, _ := fields[3].(int64)
	n.ttl = time.Duration(ttl) * time.Millisecond
	n.expiry, _ = fields[4].(int64)
	if text != "" {
		n.free, err = e.obj.ParseNumber(ctx, text)
		n.free += expired
		n.free -= e.discardable(n, expired)
	} else if e.defaultPermits != 0 {
		n.free = e.defaultPermits - n.used
	}
	if e.limit != 0 {
		n.free = e.limit - n.used
	}
	return n, err
}

// subject returns the subject of events about n permits. For a single permit, owner is its ID.
func (e *Expirable) subject(ctx context.Context, n int, owner string) hold.Subject {
	return hold.Subject{Name: e.Name(), Kind: HandleKind, Owner: owner, Permits: int64(n), Context: ctx}
}
