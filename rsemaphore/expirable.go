package rsemaphore

import (
	"context"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/event"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/wait"
)

const (
	// maxAtOnce is how many permits one call may name.
	maxAtOnce = 10_000
	// perCommand is how many of them travel in one command: Redis does nothing else for
	// some microseconds each.
	perCommand = 100
)

// Expirable is a semaphore whose permits have an id and a lease: Redisson's
// RPermitExpirableSemaphore, on the same keys. What nobody releases or renews is free
// again when its lease ends, by the server's clock: a caller that waits for it is served at that
// moment. It has no state of its own: any number of objects for one name, in any number
// of processes, are one semaphore. (Java clients judge leases by their own clocks:
// beside them clocks must agree.)
//
// A semaphore that was never set has no permits; Acquire on it waits. Numbers up to
// 2^53 fit (Java clients read 32 bits). All methods may be called from any goroutine.
// The package comment says who is served when several wait.
type Expirable struct {
	common
	ledger *ledger
}

// NewExpirable makes a semaphore on a client's services. Users call
// Client.ExpirableSemaphore.
func NewExpirable(s *hold.Services, name string) *Expirable {
	key, _ := s.Key(name) // a bad name is told by the first call
	// A line beside that of plain permits under the name: its first knows of leases.
	line := permitsKey(key)
	c := newCounter(s, name, permitsScript, line)
	c.line = line
	return &Expirable{common{c}, ledgerOf(s)}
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
	return first(e.acquire(ctx, 1, opts, true))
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
	return first(e.acquire(ctx, 1, opts, false))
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
	defer func() { err = joined(err, p.Release(ctx)) }()
	return fn(p.Context())
}

func first(ps []*Permit, err error) (*Permit, error) {
	if err != nil {
		return nil, err
	}
	return ps[0], nil
}

func (e *Expirable) acquire(ctx context.Context, n int, opts []Option, forever bool) (permits []*Permit, err error) {
	c := e.c
	if n < 1 || n > maxAtOnce {
		return nil, errs.Invalid("acquire of %s: %d permits: give a number from 1 to %d", errs.Quote(c.Name()), n, maxAtOnce)
	}
	o, err := hold.CollectFor("acquire of", c.Name(), opts, true)
	if err != nil {
		return nil, err
	}
	if err := c.Check(ctx, "acquire of"); err != nil {
		return nil, err
	}
	ended := c.Acquiring(e.about(ctx, n, ""))
	defer func() { ended(err, stories(permits)...) }()
	a := &acquisition{Expirable: e, lease: c.Lease}
	if o.LeaseSet {
		a.lease = o.Lease
	}
	spec := wait.Spec{
		Line: c.line, Wanted: int64(n), Channel: c.channel,
		Forever: forever && !o.WaitSet, Wait: o.Wait,
	}
	c.Begin() // Shutdown waits until what was taken is recorded, or released
	defer c.End()
	if err := a.take(ctx, spec); err != nil {
		return nil, err
	}
	permits, ok := e.ledger.add(ctx, e, a.got, a.asked, a.lease, !o.LeaseSet)
	if !ok {
		return nil, joined(fmt.Errorf("%w: acquire of %s", errs.ErrClosed, errs.Quote(c.Name())), e.releaseOrLeave(ctx, a.got))
	}
	return permits, nil
}

// SetPermits sets the total number of permits, 0 or more, those in use included.
// If more are in use, they stay so, and the number of free ones is negative until
// enough have come back. Errors: as TrySetPermits. Redisson: setPermits(int).
func (e *Expirable) SetPermits(ctx context.Context, n int64) error {
	if err := e.c.count("set the permits of", n, 0); err != nil {
		return err
	}
	_, err := e.c.change(ctx, "set the permits of", numbered.Dropped, "total", n, e.c.channel)
	return err
}

// Permits is the total number of permits at that moment, those in use included: 0
// if it was never set. It and the two below change nothing. Errors:
// ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's. Redisson:
// getPermits.
func (e *Expirable) Permits(ctx context.Context) (int64, error) {
	n, err := e.look(ctx, nil)
	return n.free + n.used, err
}

// Available is the number of free permits at that moment, those included whose
// lease has ended. It is negative while more are in use than there should be.
// Errors: as Permits. Redisson: availablePermits.
func (e *Expirable) Available(ctx context.Context) (int64, error) {
	n, err := e.look(ctx, nil)
	return n.free, err
}

// Acquired is the number of permits in use at that moment. Errors: as Permits.
// Redisson: acquiredPermits.
func (e *Expirable) Acquired(ctx context.Context) (int64, error) {
	n, err := e.look(ctx, nil)
	return n.used, err
}

// about is what events about n permits are about; owner is the id of a single one.
func (e *Expirable) about(ctx context.Context, n int, owner string) event.Subject {
	return event.Subject{Name: e.c.Name(), Kind: HandleKind, Owner: owner, Permits: int64(n), Context: ctx}
}

func stories(ps []*Permit) []*hold.Story {
	all := make([]*hold.Story, len(ps))
	for i, p := range ps {
		all[i] = p.record.story
	}
	return all
}
