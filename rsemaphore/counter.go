package rsemaphore

import (
	"cmp"
	"context"
	"embed"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

//go:embed *.lua
var lua embed.FS

// Replies of the operations that change the number of permits.
const (
	codeMissing       = 0
	codePublishDenied = 2 // succeeded, but Redis rejected PUBLISH
	codeOverflow      = 3
)

// maxPermits is the largest number of permits. Lua represents all integers up to it exactly.
const maxPermits = 1<<53 - 1

// Operation names for error texts.
const (
	opAcquire = "acquire of"
	opRelease = "release of"
	opSet     = "set the permits of"
	opAdd     = "add permits to"
	opResume  = "resume a permit of"
	opRead    = "read"
)

// counter is what both semaphores share: a key with the number of free permits, and a channel for its
// changes. Both embed it, so that its exported methods become theirs.
type counter struct {
	obj      *object.Object
	svc      *core.Services
	channel  string
	queueKey string // identifies the local queues of this client's waiters

	defaultPermits int64 // see WithDefault; 0 if there is none
	limit          int64 // see WithLimit; 0 if there is none
}

// newCounter returns a counter that runs the operations of ops on o. extraKeys are appended to their KEYS.
func newCounter(o *object.Object, queueKey string, ops *script.Script, extraKeys ...string) counter {
	o.SetOperations(ops, "a string that is not a number of permits", extraKeys...)
	return counter{obj: o, svc: o.Svc, channel: keys.Prefixed("redisson_sc", o.RedisKey()), queueKey: queueKey}
}

// Name returns the name of the semaphore.
func (s counter) Name() string { return s.obj.Name() }

// TrySetPermits sets the number of permits to n, unless it is already set, and reports whether it did.
// n may be 0. A semaphore with no free permits still counts as set. When ctx is done, TrySetPermits
// returns immediately.
//
// Errors:
//   - ErrInvalid: n or the name is invalid, or the key holds another kind of value, which is left unchanged;
//     or the semaphore is the result of [Expirable.WithLimit]
//   - ErrUncertain: no reply arrived, and the command may have run
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
//
// Redisson: trySetPermits(int).
func (s counter) TrySetPermits(ctx context.Context, n int64) (bool, error) {
	return s.trySet(ctx, n, 0)
}

func (s counter) trySet(ctx context.Context, n, ttl int64) (bool, error) {
	if err := cmp.Or(s.validateCount(opSet, n, 0), s.validateStored(opSet)); err != nil {
		return false, err
	}
	return s.mutate(ctx, opSet, s.passOn(numbered.Operation{Verb: "set", Args: script.ArgsOf(n, s.channel, ttl)}))
}

// AddPermits changes the number of permits by n, which may be negative. If the number of free permits
// falls below 0, releases must make up the deficit before any acquisition succeeds.
//
// It returns the errors of TrySetPermits.
//
// Redisson: addPermits(int).
func (s counter) AddPermits(ctx context.Context, n int64) error {
	if err := cmp.Or(s.validateCount(opAdd, n, -maxPermits-1), s.validateStored(opAdd)); err != nil {
		return err
	}
	_, err := s.mutateAdd(ctx, opAdd, n, s.passOn(s.applyDefault(s.addOp(n, false, numbered.Drop))))
	return err
}

// Exists reports whether the number of permits is set.
//
// It can return ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed or the context's error.
func (s counter) Exists(ctx context.Context) (bool, error) { return s.obj.KeyExists(ctx, opRead) }

// Expire makes the semaphore expire after d, and reports whether it exists. d must be positive and is rounded up to
// whole milliseconds. The acquired permits of an Expirable expire with it, and their holders find out at the next
// renewal. A permit with a fixed lease isn't renewed, so its holder finds out only at Release, and another caller may
// acquire a permit while that holder is still working. To keep unused semaphores from staying in Redis, use
// [Expirable.WithLimit] instead of Expire.
//
// It returns the errors of TrySetPermits.
func (s counter) Expire(ctx context.Context, d time.Duration) (bool, error) {
	ttl, err := s.validateTTL("expire", d)
	if err != nil {
		return false, err
	}
	return s.mutate(ctx, "expire", numbered.Operation{Verb: "expire", Args: script.ArgsOf(ttl), Essential: true})
}

// Delete removes the semaphore and reports whether it existed. The acquired permits of an Expirable are removed with
// it, and their holders find out at the next renewal. The holder of a permit with a fixed lease finds out only at
// Release. Waiters keep waiting until the number of permits is set again, unless they use WithLimit or WithDefault.
//
// Delete a semaphore only when it is not in use. Otherwise permits of a plain Semaphore can be released after the
// deletion, including the permits of a canceled Acquire. If the semaphore is set up again, those permits are added to
// its free permits.
//
// It returns the errors of TrySetPermits.
func (s counter) Delete(ctx context.Context) (bool, error) {
	op := numbered.Operation{Verb: "delete", Essential: true}
	if s.limit != 0 { // all its permits become free
		op = s.passOn(op)
	}
	return s.mutate(ctx, "delete", op)
}

// addOp returns the operation that adds n free permits. With ifExists it does not create the key.
func (s counter) addOp(n int64, ifExists bool, onCancel numbered.OnCancel) numbered.Operation {
	return numbered.Operation{Verb: "add", Args: script.ArgsOf(n, s.channel, ifExists), OnCancel: onCancel}
}

// mutate runs an operation on the number or its key, and reports whether the operation applied.
func (s counter) mutate(ctx context.Context, opName string, op numbered.Operation) (bool, error) {
	reply, err := s.obj.Mutate(ctx, opName, op)
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != codeMissing, err
}

// mutateAdd is like mutate for an operation that adds n permits, which can overflow.
func (s counter) mutateAdd(ctx context.Context, opName string, n int64, op numbered.Operation) (bool, error) {
	reply, err := s.obj.Mutate(ctx, opName, op)
	if reply.N == codeOverflow {
		return false, s.obj.Invalid(opName, "adding %d permits would overflow 53 bits; nothing was changed", n)
	}
	s.wakeLocalWaiters(reply.N == codePublishDenied)
	return reply.N != codeMissing, err
}

// wakeLocalWaiters wakes this client's waiters if Redis rejected PUBLISH, because no notification will.
func (s counter) wakeLocalWaiters(publishDenied bool) {
	if publishDenied {
		s.svc.OnPublishDenied(s.obj.RedisKey())
		s.svc.Waits.WakeAll(s.queueKey)
	}
}

// passOn returns op, which can free permits, such that its command passes them on to whoever waits.
func (s counter) passOn(op numbered.Operation) numbered.Operation {
	op.OnSend = func() { s.obj.Releasing(s.queueKey, s.clients()) }
	return op
}

// clients names the queue of clients.
func (s counter) clients() sched.Name {
	return sched.Name{Key: s.obj.RedisKey(), Channel: s.channel, Limit: s.limit}
}

// request describes how a call waits for n permits. A blocking call waits even without the Wait option.
func (s counter) request(n int64, options hold.Options, blocking bool) wait.Request {
	r := wait.Request{
		Key:      s.queueKey,
		Clients:  s.clients(),
		Wanted:   n,
		Blocking: blocking && !options.WaitSet,
		Wait:     options.Wait,
	}
	if s.defaultPermits != 0 {
		// These waiters cannot queue behind the others, which never create a missing key.
		r.Variant = "default"
		r.Args = strconv.FormatInt(s.defaultPermits, 10)
		r.Clients.Variant = ":default"
	}
	if s.limit != 0 {
		// These waiters must not queue behind those with a smaller limit.
		r.Variant = ":" + strconv.FormatInt(s.limit, 10)
		r.Clients.Variant = r.Variant
	}
	return r
}

// validateCount returns ErrInvalid if n does not fit into 53 bits, or is below a non-negative minimum.
func (s counter) validateCount(opName string, n, minimum int64) error {
	switch {
	case n < minimum && minimum >= 0:
		return s.obj.Invalid(opName, "%d permits: the number must be at least %d", n, minimum)
	case n > maxPermits || n < -maxPermits:
		return s.obj.Invalid(opName, "%d permits: the number doesn't fit into 53 bits", n)
	}
	return nil
}

// validateTTL returns d in whole milliseconds, or ErrInvalid if d is not positive or lacks its unit.
func (s counter) validateTTL(opName string, d time.Duration) (int64, error) {
	if d <= 0 {
		return 0, s.obj.Invalid(opName, "TTL %v is not positive; use Delete to remove the semaphore", d)
	}
	if problem := slip.MissingUnit(d); problem != "" {
		return 0, s.obj.Invalid(opName, "TTL %s", problem)
	}
	s.svc.Notify.Setup.CheckUnit("the TTL of a semaphore", d)
	return lease.Round(d).Milliseconds(), nil
}

// explain completes the error of an acquisition.
func (c *counter) explain(err error, options hold.Options) error {
	if options.Wait > 0 {
		err = c.obj.ExplainBusy(opAcquire, err, func() bool { return c.svc.Permits.Has(c.obj.RedisKey()) })
	}
	return options.Explain(err)
}
