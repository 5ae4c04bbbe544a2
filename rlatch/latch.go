package rlatch

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"strings"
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

// Option configures one call of [Latch.TryAwait]. Only holdfast.Wait is valid.
type Option = hold.Option

// maxCount is the largest count. Lua and Java both represent all integers up to it exactly.
const maxCount = 1 << 53

// Latch is a distributed count-down latch. It uses the same keys as Redisson's RCountDownLatch.
// All Latch values with the same name, in any process, refer to the same latch.
// Its methods are safe for concurrent use.
type Latch struct {
	obj       *object.Object
	channel   string
	openedKey string // stores when the latch last opened
}

// NewLatch creates a Latch.
//
// Deprecated: For this module only. Use holdfast.Client.Latch.
func NewLatch(s *core.Services, name string) *Latch {
	o := object.New(s, name)
	key := o.RedisKey()
	l := &Latch{
		obj:       o,
		channel:   "redisson_countdownlatch__channel__{" + key + "}",
		openedKey: keys.Private(key, "opened"),
	}
	o.SetOperations(latchScript, "a string that is not a count", l.openedKey)
	if s.Runner.MayShard && strings.Contains(key, "{") {
		cause, remedy := "a latch name cannot contain braces", "remove them"
		if strings.Count(key, "{") > strings.Count(name, "{") {
			cause = "a latch cannot have the client's prefix or name mapper, which puts braces into its key " + errs.Quote(key)
			remedy = "get latches from a client whose prefix has no braces"
		}
		o.SetInvalid(errs.Invalid("name %s: on a cluster, %s: its channel %s and its key would be in different slots; %s, "+
			"or give every client of the latch WithShardedPubSub(Off)", errs.Quote(name), cause, errs.Quote(l.channel), remedy))
	}
	return l
}

//go:embed *.lua
var lua embed.FS

var (
	awaitScript = script.Load(lua, "await.lua")
	latchScript = numbered.NewScript("count.lua", script.Read(lua, "count.lua", "countdown.lua", "delete.lua", "set.lua"), "")
)

// Replies of the scripts.
const (
	codeZeroPublishDenied = 3  // countdown: reached zero, but Redis rejected PUBLISH
	codePublishDenied     = 2  // set, delete: succeeded, but Redis rejected PUBLISH
	codeOpen              = 0  // await
	codeBadValue          = 1  // await: a string that is not a count
	codeGone              = 2  // await: the count and openedKey are both missing
	codeClosedBase        = 10 // await: closed; the reply is this plus the value of openedKey
)

// Name returns the name of the latch.
func (l *Latch) Name() string { return l.obj.Name() }

// TrySetCount atomically sets the count to n, unless the latch already has a count, and reports whether
// it did. A count of zero leaves the latch open.
//
// Don't use the result to choose the one caller that fetches a value for all: a canceled call can leave a count that
// nobody counts down. Use holdfast.Ensure for that.
//
// Errors:
//   - ErrInvalid: n is negative or above 2^53, the name is invalid, or the key holds another kind of value
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first. The count may have been set.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
func (l *Latch) TrySetCount(ctx context.Context, n int64) (bool, error) {
	const opName = "set count of latch"
	if n < 0 || n > maxCount {
		return false, l.obj.Invalid(opName, "%d is not between 0 and 2^53", n)
	}
	return l.mutate(ctx, opName, numbered.Operation{Verb: "set", Args: script.ArgsOf(n, l.channel)}, codePublishDenied)
}

// CountDown decrements the count, and wakes all waiters when it reaches zero. On an open latch it does
// nothing. It sends one command, even if ctx is already done. The client's own retries of that command count once, but
// each call counts. So if a queue can deliver a task twice, count down inside Client.Idempotent.
//
// Errors:
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first. The command is retried in the
//     background. It is dropped if Redis denies a retry, or if the client is closed first. It is also dropped if an
//     attempt may have reached Redis, and no reply follows within ten minutes. The client then [logs]
//     "a release may not have reached Redis".
//   - ErrInvalid: the name is invalid, or the key holds another kind of value
//   - ErrDenied, ErrClosed
//
// [logs]: https://github.com/holdfast-go/holdfast/blob/main/docs/logs.md#other-errors
func (l *Latch) CountDown(ctx context.Context) error {
	op := numbered.Operation{Verb: "countdown", Args: script.ArgsOf(l.channel), OnCancel: numbered.Deliver}
	_, err := l.mutate(ctx, "count down latch", op, codeZeroPublishDenied)
	return err
}

// Delete opens the latch regardless of its count, and reports whether it had one. Waiters return nil,
// as they do when the count reaches zero. Waiters in Java do not return: Redisson takes the notification
// to mean a new count, and checks again only at the next notification.
//
// It returns the errors of [Latch.TrySetCount].
func (l *Latch) Delete(ctx context.Context) (bool, error) {
	return l.mutate(ctx, "delete latch", numbered.Operation{Verb: "delete", Args: script.ArgsOf(l.channel), Essential: true}, codePublishDenied)
}

// mutate runs op and reports whether it changed anything. deniedCode is op's reply when Redis rejects PUBLISH.
func (l *Latch) mutate(ctx context.Context, opName string, op numbered.Operation, deniedCode int64) (bool, error) {
	reply, err := l.obj.Mutate(ctx, opName, op)
	if reply.N == deniedCode {
		l.obj.Svc.OnPublishDenied(l.obj.RedisKey())
	}
	return reply.N != 0, err
}

// Count returns the current count, which is 0 for an open latch. It reads from the primary, even if a
// cluster client is configured to read from replicas.
//
// Errors:
//   - ErrInvalid: the name is invalid, or the key holds another kind of value
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
func (l *Latch) Count(ctx context.Context) (int64, error) {
	count, err := l.obj.Number(ctx, "read latch", 0)
	return max(count, 0), err
}

// Await blocks until the latch is open or ctx is done, and keeps retrying while Redis is unavailable.
// It returns nil immediately if the latch has no count, and otherwise when the count reaches zero or
// the latch is deleted.
//
// It returns nil even if the latch has been set again in the meantime. There is one exception: if the
// reply to its first check is lost, it misses a round that ends before the second check.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrLost: Redis has lost the latch during the wait. That can't be told if the caller's last check is over two minutes
//     old, or if its helper key survives, as from a snapshot of an earlier round. Await then returns nil.
//     If Redis evicts the latch's helper key, and Redisson or an older
//     release then counts down to zero, the error is false
//   - ErrInvalid: the name is invalid, or the key holds another kind of value
//   - ErrDenied, ErrClosed
func (l *Latch) Await(ctx context.Context) error {
	return l.await(ctx, wait.Spec{Blocking: true})
}

// TryAwait checks once whether the latch is open. With holdfast.Wait(d), it waits up to d for it to open.
//
// It returns the errors of [Latch.Await], and:
//   - ErrNotAcquired: the latch did not open in time
//   - ErrUnavailable: Redis did not reply within Wait or, without Wait, within the command timeout
//   - ErrInvalid: opts contains an option other than Wait
func (l *Latch) TryAwait(ctx context.Context, opts ...Option) error {
	options, err := hold.ParseNonLockOptions("await latch", l.obj.Name(), opts, false)
	if err != nil {
		return err
	}
	err = l.await(ctx, wait.Spec{Wait: options.Wait})
	if errors.Is(err, errs.ErrNotAcquired) {
		return options.Explain(fmt.Errorf("%w: latch %s is not open yet", errs.ErrNotAcquired, errs.Quote(l.obj.Name())))
	}
	return err
}

func (l *Latch) await(ctx context.Context, spec wait.Spec) error {
	const opName = "await latch"
	var seen []any          // the value of openedKey at the first check
	var checkedAt time.Time // when the last check that found the latch closed was sent
	spec.Channel = l.channel
	spec.Try = func(ctx context.Context, deadline time.Time) (wait.Outcome, error) {
		deadline = cmp.Or(deadline, time.Now().Add(l.obj.Svc.CommandTimeout))
		reply, err := l.obj.ReadScript(ctx, opName, deadline, l.awaitCall(seen...))
		switch {
		case err != nil:
			return wait.Outcome{}, err
		case reply.Int() == codeBadValue:
			return wait.Outcome{}, l.obj.BadValueError(ctx)
		case reply.Int() == codeGone && time.Since(checkedAt) < leastOpenedTTL-lease.Margin(leastOpenedTTL):
			return wait.Outcome{}, fmt.Errorf("%w: latch %s: Redis has lost the count, and there is no sign that it reached zero; "+
				"check whether the work has finished, and set the count again", errs.ErrLost, errs.Quote(l.obj.Name()))
		case seen == nil:
			seen = []any{reply.Int() - codeClosedBase}
		}
		checkedAt = reply.SentAt
		return wait.Outcome{Granted: reply.Int() < codeClosedBase, TTL: -1}, nil
	}
	return l.obj.Await(ctx, opName, object.Caller{Kind: "latch", Role: hold.Standing, Site: hold.CallSiteAt(2)}, spec)
}

// leastOpenedTTL is the shortest TTL that any client gives openedKey. count.lua has it too.
const leastOpenedTTL = 2 * time.Minute

// awaitCall returns the call of await.lua. seen is empty at the first check.
func (l *Latch) awaitCall(seen ...any) script.Call {
	ttl := max(leastOpenedTTL, 3*l.obj.Svc.Waits.Poll) // of openedKey; must outlast a waiter's sleep
	argv := append([]any{ttl.Milliseconds()}, seen...)
	return script.NewCall(awaitScript, []string{l.obj.RedisKey(), l.openedKey}, argv...)
}
