package rlock

import (
	"context"
	"embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// Lock is a reentrant lock. It is compatible with Redisson's RLock and uses the same keys.
//
// A Lock is safe for concurrent use. All Lock values with the same name refer to the same lock.
type Lock struct{ single }

// Lock creates a Lock.
func (f Factory) Lock(name string, opts ...CreateOption) *Lock {
	return &Lock{newSingle(f.Services, plainKindFor(f.Services), name, opts)}
}

// PlainLock returns a lock for the patterns of package holdfast.
func (f Factory) PlainLock(name string) *lock.Lock {
	return lock.New(f.Services, plainKindFor(f.Services), name, false)
}

// plainKind describes a Lock. The other kinds of this package are modified copies of it.
var plainKind = plainKindOf(plainScripts{acquireScript, updateScript, releaseScript, forceScript, transferScript, holdersScript})

type plainScripts struct{ acquire, update, release, force, transfer, holders *script.Script }

func plainKindOf(s plainScripts) *lock.Kind {
	return &lock.Kind{
		ID:      "lock",
		Mode:    lock.Write,
		Channel: channel,
		Acquire: func(a lock.Args) script.Call {
			return a.Clients.NewCall(s.acquire, []string{a.Key}, a.HolderID, a.Deadline, a.Lease.Milliseconds(), a.Writes)
		},
		Update: func(a lock.Args) script.Call {
			return script.NewCall(s.update, []string{a.Key}, a.HolderID, a.Deadline, a.Lease.Milliseconds(), a.Writes)
		},
		Release: func(a lock.Args) script.Call {
			return a.Clients.NewCall(s.release, []string{a.Key}, a.HolderID, a.Channel, a.ReservedUntil, a.MaxLease.Milliseconds())
		},
		ForceRelease: func(a lock.Args) script.Call {
			return script.NewCall(s.force, []string{a.Key}, a.Holders[0], a.Channel, a.Deadline)
		},
		Transfer: func(a lock.Args) script.Call {
			return script.NewCall(s.transfer, []string{a.Key},
				a.HolderID, a.ToHolderID, a.Deadline, a.Lease.Milliseconds(), a.FirstSeq)
		},
		Holders: func(key string) script.Call { return script.NewCall(s.holders, []string{key}) },
		Renewal: lease.RenewBy(renewScript),
		HeldQuery: func(key, holder string) script.Query {
			if holder != "" {
				return script.NewQuery(script.HExists, key, holder)
			}
			return script.NewQuery(script.HLen, key)
		},
	}
}

//go:embed *.lua
var lua embed.FS

var (
	acquireScript  = lock.LoadQueued(lua, "acquire.lua")
	updateScript   = script.Load(lua, "lib_holder.lua", "update.lua")
	releaseScript  = loadRelease("release.lua")
	forceScript    = script.Load(lua, "lib_holder.lua", "force.lua")
	transferScript = script.Load(lua, "lib_holder.lua", "transfer.lua")
	renewScript    = script.Load(lua, "renew.lua")
	holdersScript  = script.Load(lua, "lib_holder.lua", "holders.lua")
)

// channel returns the channel on which releases are published. Redisson uses the same one.
func channel(key string) string { return keys.Prefixed("redisson_lock__channel", key) }

// OfKind creates one side of a read-write lock.
func (f Factory) OfKind(kind *lock.Kind, name string) *Lock {
	return &Lock{newSingle(f.Services, kind, name, nil)}
}

// single implements Locker for a lock with one name. The public lock types embed it. It is unexported
// so that go doc lists its methods as theirs.
type single struct{ lock lock.Lock }

var _ Locker = (*single)(nil)

func newSingle(s *core.Services, kind *lock.Kind, name string, opts []CreateOption) single {
	return single{lock.Make(s, kind, name, hold.Collect(opts).nonReentrant)}
}

// Name returns the name of the lock.
func (l *single) Name() string { return l.lock.Name() }

// Lock blocks until it acquires the lock or ctx is done. After an error the caller holds nothing.
// See [Locker.Lock] for the errors.
func (l *single) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.Lock(ctx, hold.CallSiteAt(1), opts...))
}

// TryLock makes one attempt to acquire the lock. With the option Wait(d), it waits for up to d. It
// returns ErrNotAcquired if the lock is busy, and ErrUnavailable if Redis doesn't reply. See
// [Locker.TryLock] for other errors.
func (l *single) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.TryLock(ctx, hold.CallSiteAt(1), opts...))
}

// Unlock releases the hold that ctx identifies, even if ctx is already done. To identify a hold, ctx must derive from a
// hold's context or have an explicit owner, so prefer [Hold.Unlock]. Unlock returns ErrNoOwner or ErrNotHeld if there
// is no such hold, and ErrLost if the hold was lost. See [Locker.Unlock] for details.
func (l *single) Unlock(ctx context.Context) error {
	err := l.lock.Unlock(ctx)
	if err != nil {
		l.lock.WarnOfUnlock(ctx, err, hold.CallSiteAt(1))
	}
	return err
}

// ForceUnlock releases the lock regardless of who holds it. See [Locker.ForceUnlock] for its result and errors.
func (l *single) ForceUnlock(ctx context.Context) (bool, error) { return l.lock.ForceUnlock(ctx) }

// IsLocked reports whether the lock is held or reserved. Without a reply from Redis, it returns an error together with
// a result from the client's own state; see [Locker.IsLocked].
func (l *single) IsLocked(ctx context.Context) (bool, error) { return l.lock.IsLocked(ctx) }

// IsHeld reports whether ctx derives from a hold of the lock, or has an explicit owner that holds it. Without a reply
// from Redis, it returns an error together with a result from the client's own state; see [Locker.IsHeld].
func (l *single) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.lock.HoldCount(ctx, hold.CallSiteAt(1))
	return n > 0, err
}

// HoldCount returns the number of holds, including re-entries, if IsHeld would report true. Otherwise it returns 0.
// Without a reply from Redis, it returns an error together with the count from the client's own state; see
// [Locker.IsHeld].
func (l *single) HoldCount(ctx context.Context) (int, error) {
	return l.lock.HoldCount(ctx, hold.CallSiteAt(1))
}

// TTL returns the time until the lock expires unless it is renewed. The result is 0 if the lock is
// free, and negative if it has no expiry. See [Locker.TTL] for the errors.
func (l *single) TTL(ctx context.Context) (time.Duration, error) { return l.lock.TTL(ctx) }

// Do acquires the lock, calls fn with the hold's Context, and releases the lock. It returns ErrLost if
// the hold was lost before fn returned. See [Locker.Do] for other errors.
func (l *single) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, func(site hold.CallSite) (*Hold, error) { return asHold(l.lock.Lock(ctx, site, opts...)) })
}

// loadRelease is lock.LoadQueued for the release of a plain lock.
func loadRelease(names ...string) *script.Script {
	return script.New("release.lua", lock.QueueScript+lock.DataScript+script.Read(lua, names...))
}
