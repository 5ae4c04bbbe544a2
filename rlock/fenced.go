package rlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// FencedLock is a reentrant lock whose holds have a fencing token, like Redisson's RFencedLock. [Hold.Token] is larger
// than all earlier tokens for the same name, so a resource can reject the writes of an earlier holder; see module
// fence.
//
// If one of the existing holds has a token, a re-entry gets that same token. A FencedLock and another kind of lock with
// the same name exclude each other, but the holds of the other kind have no token.
//
// A token is the server's time in microseconds, or the previous token plus one if that is larger. It has 16 digits, so
// store it in 64 bits; a JSON number holds it exactly, but Lua's cjson rounds it. Tokens keep growing when Redis loses data, if the clocks
// of the servers differ by less than the duration of the failover or restart. Redisson only increments the last token,
// so if it shares the name, call [FencedLock.RaiseToken] after a loss.
//
// The last token is in a key that never expires, unless the client has holdfast.WithTokenTTL. Once the token 2^52 - 1
// has been issued, Lock and TryLock return ErrInvalid. The clock reaches that token in the year 2112.
type FencedLock struct{ single }

// FencedLock creates a FencedLock.
func (f Factory) FencedLock(name string, opts ...CreateOption) *FencedLock {
	return &FencedLock{newSingle(f.Services, f.FencedKind(""), name, opts)}
}

// fencedKind describes a FencedLock.
var fencedKind = func() *lock.Kind {
	k := *plainKind
	k.ID = "fenced"
	k.TokenKey = tokenKey
	k.Acquire = acquireFenced(0)
	return &k
}()

// acquireFenced returns the acquire of a fenced lock whose token key outlives the lock by keep, or forever if keep is 0.
func acquireFenced(keep time.Duration) func(lock.Args) script.Call {
	return func(a lock.Args) script.Call {
		return a.Clients.NewCall(acquireFencedScript, []string{a.Key, tokenKey(a.Key)},
			a.HolderID, a.Deadline, a.Lease.Milliseconds(), a.Writes, keep.Milliseconds(), a.CurrentHolderID != "")
	}
}

// FencedKind returns the kind of fenced lock that a client's options select. The parameter changes is the label of an
// election's private key, which expires with the token. For a FencedLock, changes is empty.
func (f Factory) FencedKind(changes string) *lock.Kind {
	if f.Services.TokenTTL > 0 {
		return tokenExpiry{f.Services.TokenTTL, changes}.kind()
	}
	return fencedKind
}

// tokenKey returns the key of the last fencing token. Redisson uses the same one.
func tokenKey(key string) string { return keys.Prefixed("redisson_lock_token", key) }

// CurrentToken returns the last token that was issued. It returns 0 if none was issued, if Redis
// has lost it, or if it has expired (see holdfast.WithTokenTTL).
//
// Errors:
//   - ErrInvalid if the token key holds another kind of value.
//   - ErrUnavailable, ErrDenied, ErrClosed, the context's error.
func (l *FencedLock) CurrentToken(ctx context.Context) (int64, error) {
	obj := l.lock.Object()
	token := obj.WithKey(tokenKey(obj.RedisKey()), "no fencing token that could still grow")
	n, err := token.Number(ctx, "read the token of", 0)
	if n < 0 {
		return 0, l.lock.BadTokenError()
	}
	return n, err
}

// RaiseToken makes all future tokens larger than n. It never lowers the current token.
//
// Call it if a resource has seen a larger token than Redis will issue: after a data loss if Redisson shares the name, or
// after the server's clock was wrong. Pass at least the largest token that any protected resource has seen.
//
// Errors:
//   - ErrInvalid if n is negative or above 2^52 - 2, or if the token key holds another kind of value.
//   - ErrUncertain if Redis doesn't reply.
//   - ErrUnavailable, ErrDenied, ErrClosed, the context's error.
func (l *FencedLock) RaiseToken(ctx context.Context, n int64) error {
	if n < 0 || n >= lock.MaxToken {
		return errs.Invalid("raise the token of %s to %d: the value must be between 0 and 2^52 - 2", errs.Quote(l.Name()), n)
	}
	_, err := l.lock.Mutate(ctx, "raise the token of", func(key string, deadline int64) script.Call {
		return script.NewCall(raiseTokenScript, []string{key, tokenKey(key)}, deadline, n, l.lock.Object().Svc.TokenTTL.Milliseconds())
	})
	return err
}

// DeleteToken deletes the token key, which stays in Redis forever without holdfast.WithTokenTTL. It
// reports whether the key existed.
//
// Call it when the name is retired. If the name is used again, its next token is the server's time, but Redisson starts
// again from 1.
//
// Errors:
//   - ErrNotAcquired if the lock is held. The error is a *NotAcquiredError.
//   - ErrInvalid if the token key holds another kind of value. The key is left unchanged.
//   - ErrUncertain if Redis doesn't reply.
//   - ErrUnavailable, ErrDenied, ErrClosed, the context's error.
func (l *FencedLock) DeleteToken(ctx context.Context) (bool, error) {
	return l.lock.Mutate(ctx, "delete the token of", func(key string, deadline int64) script.Call {
		return script.NewCall(deleteTokenScript, []string{key, tokenKey(key)}, deadline)
	})
}

var (
	acquireFencedScript = lock.LoadQueued(lua, "lib_holder.lua", "lib_token.lua", "acquire_fenced.lua")
	raiseTokenScript    = script.Load(lua, "lib_holder.lua", "lib_token.lua", "raise_token.lua")
	deleteTokenScript   = script.Load(lua, "lib_holder.lua", "lib_token.lua", "delete_token.lua")
)
