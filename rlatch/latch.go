package rlatch

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Option sets how one TryAwait waits: Wait.
type Option = hold.Option

// maxCount is the largest count: up to here Lua and Java agree on numbers.
const maxCount = 1 << 53

// Latch is a count-down latch: Redisson's RCountDownLatch, on the same keys. It
// has no state of its own: any number of objects for one name, in any number of
// goroutines and processes, are one latch.
type Latch struct {
	obj       *object.Object
	channel   string
	openedKey string // the key that says when it was opened last
}

// NewLatch makes a latch on a client's services. Users call Client.Latch.
func NewLatch(s *core.Services, name string) *Latch {
	o := object.New(s, name)
	key := o.RedisKey()
	l := &Latch{obj: o, channel: "redisson_countdownlatch__channel__{" + key + "}", openedKey: keys.Private(key, "opened")}
	o.SetOperations(latchScript, "a string that is not a count", l.openedKey)
	if s.Runner.MayShard && strings.Contains(key, "{") {
		o.SetInvalid(errs.Invalid("name %s: on a cluster, a latch name cannot contain braces, because its channel %s and its key would be in different slots", errs.Quote(name), errs.Quote(l.channel)))
	}
	return l
}

//go:embed *.lua
var lua embed.FS

var (
	awaitScript = script.Load(lua, "await.lua")
	latchScript = numbered.NewScript("count.lua", script.Read(lua, "count.lua", "countdown.lua", "delete.lua", "set.lua"))
)

// Answers of the scripts.
const (
	codeZeroPublishDenied = 3  // countdown: reached zero, but PUBLISH was refused
	codePublishDenied     = 2  // set, delete: done, but PUBLISH was refused
	codeOpen              = 0  // await
	codeBadValue          = 1  // await: a string that is not a count
	codeClosedBase        = 10 // await: so much is added to what stands in opened
)

// Name is the name that the latch was made with.
func (l *Latch) Name() string { return l.obj.Name() }

// TrySetCount gives an open latch the count n and reports whether it did: not if
// it has a count already. Zero leaves the latch open. All at once, by Redis. Errors:
// ErrInvalid for n below zero or above 2^53, a bad name, or if the name holds
// something else; ErrUncertain if no answer came, or ctx ended before it: the
// count may be set or not; ErrUnavailable; ErrDenied; ErrClosed; the context's.
func (l *Latch) TrySetCount(ctx context.Context, n int64) (bool, error) {
	const what = "set count of latch"
	if n < 0 || n > maxCount {
		return false, l.obj.Invalid(what, "%d is not between 0 and 2^53", n)
	}
	return l.mutate(ctx, what, numbered.Operation{Verb: "set", Args: []any{n, l.channel}}, codePublishDenied)
}

// CountDown takes one off the count, and at zero lets all waiters go. An open
// latch stays open: the count never goes below zero. It is one command, and takes
// exactly one off, however often it had to be sent. It does so even if ctx has ended.
// Errors: ErrUncertain if no answer came, or ctx ended before it: it goes on in the
// background until it has counted or the client is closed; ErrInvalid if the name is bad or holds something else; ErrDenied; ErrClosed.
func (l *Latch) CountDown(ctx context.Context) error {
	_, err := l.mutate(ctx, "count down latch", numbered.Operation{Verb: "countdown", Args: []any{l.channel}, OnCancel: numbered.Deliver}, codeZeroPublishDenied)
	return err
}

// Delete opens the latch whatever its count, and reports whether it had one.
// Waiters are let go with nil, as at zero: no latch is an open latch. (Waiters in
// Java are not: Redisson takes the notification for that of a new count, and looks
// only at the next one.) Errors: as TrySetCount.
func (l *Latch) Delete(ctx context.Context) (bool, error) {
	return l.mutate(ctx, "delete latch", numbered.Operation{Verb: "delete", Args: []any{l.channel}}, codePublishDenied)
}

// mutate has an operation done, and reports whether it changed anything. mute is its answer
// if nobody could be told.
func (l *Latch) mutate(ctx context.Context, opName string, op numbered.Operation, deniedCode int64) (bool, error) {
	reply, err := l.obj.Mutate(ctx, opName, op)
	if reply.N == deniedCode {
		l.obj.Svc.WarnPublishDenied(l.obj.RedisKey())
	}
	return reply.N != 0, err
}

// Count is the present count: 0 for an open latch. It is what Redis says at that
// moment; where the go-redis client sends reads to replicas, what a replica says.
// Errors: ErrInvalid if the name is bad or holds something else; ErrUnavailable;
// ErrDenied; ErrClosed; the context's.
func (l *Latch) Count(ctx context.Context) (int64, error) {
	count, err := l.obj.Number(ctx, "read latch")
	return max(count, 0), err
}

// Await waits until the latch is open or ctx ends, also while Redis doesn't
// answer. It returns nil when the count has reached zero since it was called, even
// if the latch has been set again meanwhile (except for an opening that falls between
// its first look, if the reply to that is lost, and the next); at once if there is no
// count; and when the latch is deleted. Errors: the context's, with what Redis said last; ErrInvalid
// if the name is bad or holds something else; ErrDenied; ErrClosed.
func (l *Latch) Await(ctx context.Context) error {
	return l.await(ctx, wait.Spec{Blocking: true})
}

// TryAwait looks once whether the latch is open, or waits for as long as
// holdfast.Wait(d) says. Errors: as Await, and ErrNotAcquired if it isn't open by then;
// ErrUnavailable if Redis gave no answer within the time to wait, or within the
// command timeout without one; ErrInvalid for other options than Wait.
func (l *Latch) TryAwait(ctx context.Context, opts ...Option) error {
	options, err := hold.ParseNonLockOptions("await latch", l.obj.Name(), opts, false)
	if err != nil {
		return err
	}
	err = l.await(ctx, wait.Spec{Wait: options.Wait})
	if errors.Is(err, errs.ErrNotAcquired) {
		return fmt.Errorf("%w: latch %s is not open yet", errs.ErrNotAcquired, errs.Quote(l.obj.Name()))
	}
	return err
}

func (l *Latch) await(ctx context.Context, spec wait.Spec) error {
	const what = "await latch"
	var seen []any // what the first look found
	spec.Channel = l.channel
	spec.Try = func(ctx context.Context, deadline time.Time) (wait.Outcome, error) {
		reply, err := l.obj.ReadScript(ctx, what, cmp.Or(deadline, time.Now().Add(l.obj.Svc.CommandTimeout)), l.awaitCall(seen...))
		switch {
		case err != nil:
			return wait.Outcome{}, err
		case reply.Int() == codeBadValue:
			return wait.Outcome{}, l.obj.BadValueError(ctx)
		case seen == nil:
			seen = []any{reply.Int() - codeClosedBase}
		}
		return wait.Outcome{Granted: reply.Int() == codeOpen, TTL: -1}, nil
	}
	return l.obj.Await(ctx, what, spec)
}

// awaitCall makes the call of await.lua. seen is empty at the first look.
func (l *Latch) awaitCall(seen ...any) script.Call {
	ttl := max(2*time.Minute, 3*l.obj.Svc.Waits.Poll) // of the key opened: longer than waiters sleep
	return script.NewCall(awaitScript, []string{l.obj.RedisKey(), l.openedKey}, append([]any{ttl.Milliseconds()}, seen...)...)
}
