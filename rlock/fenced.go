package rlock

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
)

// FencedLock is the re-entrant lock whose holds have a fencing token: Redisson's RFencedLock,
// on the same keys. Hold.Token returns it. It is larger than that of every earlier hold of
// this name, whatever became of the lock's key meanwhile.
//
// A resource that remembers the largest token it has seen, and refuses smaller ones, is safe
// from a holder that lost the lock without noticing: see module fence, and
// https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/ on why a lease alone
// can't be.
//
// If you enter the lock again you keep the token, as long as one of the holds inside is fenced.
// (Redisson raises it at every re-entry, so that a holder there fences off its own outer hold.)
// Another kind of lock of the same name excludes this one, but its holds have no token.
//
// The last token stands in a key of its own that never expires. It is gone if Redis loses its
// data: use holdfast.WithClockTokens, or see RaiseToken. Tokens end at 2^52 - 1. Lock and TryLock return ErrInvalid after the
// last one, and if the key of the token holds something else.
type FencedLock struct{ single }

// NewFencedLock makes a lock on a client's services. Users call
// Client.FencedLock.
func NewFencedLock(s *core.Services, name string, opts ...LockOption) *FencedLock {
	return &FencedLock{newSingle(s, FencedKind(s), name, opts)}
}

// fencedKind is the lock whose holds have a fencing token.
var fencedKind = func() *lock.Kind {
	k := *plainKind
	k.ID = "fenced"
	k.TokenKey = tokenKey
	k.Acquire = func(s lock.Args) script.Call {
		return script.NewCall(acquireFencedScript, []string{s.Key, tokenKey(s.Key)}, s.HolderID, s.Deadline, s.Lease.Milliseconds(), s.Writes)
	}
	return &k
}()

// clockFencedKind is fencedKind for a client with holdfast.WithClockTokens.
var clockFencedKind = func() *lock.Kind {
	k := *fencedKind
	k.Acquire = func(s lock.Args) script.Call {
		return script.NewCall(acquireFencedScript, []string{s.Key, tokenKey(s.Key)}, s.HolderID, s.Deadline, s.Lease.Milliseconds(), s.Writes, "clock")
	}
	return &k
}()

// FencedKind returns the kind of fenced lock that a client's options select. It is for package
// relection; users call Client.FencedLock.
func FencedKind(s *core.Services) *lock.Kind {
	if s.ClockTokens {
		return clockFencedKind
	}
	return fencedKind
}

// tokenKey is where Redisson keeps the last fencing token.
func tokenKey(key string) string { return keys.Prefixed("redisson_lock_token", key) }

// CurrentToken is the last token that was given: 0 if none was, or if it was
// lost. Errors: ErrInvalid if the key of the token holds something else;
// ErrUnavailable, ErrDenied, ErrClosed, the context's.
func (l *FencedLock) CurrentToken(ctx context.Context) (int64, error) {
	n, err := l.lock.Object().WithKey(tokenKey(l.lock.Object().RedisKey()), "no fencing token that could still grow").Number(ctx, "read the token of")
	if n < 0 {
		return 0, l.lock.BadTokenError()
	}
	return n, err
}

// RaiseToken sees to it that every token given from now on is larger than n; it
// never lowers one. That is what to do after Redis has lost data, before the lock
// is used again: n is the largest token that any fenced resource has seen, or
// more. Clients with holdfast.WithClockTokens don't need it.
// Errors: ErrInvalid for an n that is negative or larger than 2^52 - 2, or
// if the key of the token holds something else; ErrUncertain if no answer came;
// ErrUnavailable, ErrDenied, ErrClosed, the context's.
func (l *FencedLock) RaiseToken(ctx context.Context, n int64) error {
	if n < 0 || n >= lock.MaxToken {
		return errs.Invalid("raise the token of %s to %d: the value must be between 0 and 2^52 - 2", errs.Quote(l.Name()), n)
	}
	_, err := l.lock.Mutate(ctx, "raise the token of", func(key string, until int64) script.Call {
		return script.NewCall(raiseTokenScript, []string{key, tokenKey(key)}, until, n)
	})
	return err
}

// DeleteToken removes the token of a name that is used no more, and reports
// whether there was one: otherwise the key stays for ever. Nobody may use the
// name any more, nor what was fenced by it: its next token would be 1
// (or the time, with holdfast.WithClockTokens). Errors:
// ErrNotAcquired (a *NotAcquiredError) while somebody holds the lock; ErrInvalid
// if the key of the token holds something else, which is left alone;
// ErrUncertain if no answer came; ErrUnavailable, ErrDenied, ErrClosed, the
// context's.
func (l *FencedLock) DeleteToken(ctx context.Context) (bool, error) {
	return l.lock.Mutate(ctx, "delete the token of", func(key string, until int64) script.Call {
		return script.NewCall(deleteTokenScript, []string{key, tokenKey(key)}, until)
	})
}

var (
	acquireFencedScript = script.Load(lua, "lib_holder.lua", "lib_token.lua", "acquire_fenced.lua")
	raiseTokenScript    = script.Load(lua, "lib_holder.lua", "lib_token.lua", "raise_token.lua")
	deleteTokenScript   = script.Load(lua, "lib_holder.lua", "lib_token.lua", "delete_token.lua")
)
