package rlock

import (
	"context"
	"embed"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
)

// LockOption sets how a lock object behaves.
type LockOption func(*config)

type config struct{ nonReentrant bool }

// NonReentrant has a lock refuse a caller from inside its latest hold, with ErrReentry,
// instead of letting it in once more.
func NonReentrant() LockOption { return func(c *config) { c.nonReentrant = true } }

// Lock is the re-entrant lock: Redisson's RLock, on the same keys. Any number of objects
// for one name, in any number of goroutines, are one lock.
type Lock struct{ single }

// NewLock makes a lock on a client's services. Users call Client.Lock.
func NewLock(s *core.Services, name string, opts ...LockOption) *Lock {
	return &Lock{newSingle(s, plainKind, name, opts)}
}

// plainKind is the re-entrant lock.
var plainKind = &lock.Kind{
	ID:      "lock",
	Mode:    lock.Write,
	Channel: channel,
	Acquire: func(s lock.Args) script.Call {
		return script.NewCall(acquireScript, []string{s.Key}, s.HolderID, s.Deadline, s.Lease.Milliseconds(), s.Writes)
	},
	Update: func(s lock.Args) script.Call {
		return script.NewCall(updateScript, []string{s.Key}, s.HolderID, s.Deadline, s.Lease.Milliseconds(), s.Writes)
	},
	Release: func(s lock.Args) script.Call {
		return script.NewCall(releaseScript, []string{s.Key}, s.HolderID, s.Channel, s.ReservedUntil)
	},
	ForceRelease: func(s lock.Args) script.Call {
		return script.NewCall(forceScript, []string{s.Key}, s.Holders[0], s.Channel, s.Deadline)
	},
	Transfer: func(s lock.Args) script.Call {
		return script.NewCall(transferScript, []string{s.Key}, s.HolderID, s.ToHolderID, s.Deadline, s.Lease.Milliseconds(), s.FirstSeq)
	},
	Holders: func(key string) script.Call { return script.NewCall(holdersScript, []string{key}) },
	Renewal: lease.RenewBy(renewScript),
	IsHeld: func(ctx context.Context, rdb redis.Cmdable, key, holder string) (bool, error) {
		if holder != "" {
			return rdb.HExists(ctx, key, holder).Result()
		}
		n, err := rdb.HLen(ctx, key).Result()
		return n > 0, err
	},
}

//go:embed *.lua
var lua embed.FS

var (
	acquireScript  = script.Load(lua, "acquire.lua")
	updateScript   = script.Load(lua, "lib_holder.lua", "update.lua")
	releaseScript  = script.Load(lua, "release.lua")
	forceScript    = script.Load(lua, "lib_holder.lua", "force.lua")
	transferScript = script.Load(lua, "lib_holder.lua", "transfer.lua")
	renewScript    = script.Load(lua, "renew.lua")
	holdersScript  = script.Load(lua, "lib_holder.lua", "holders.lua")
)

// channel is the one that Redisson publishes on.
func channel(key string) string { return keys.Prefixed("redisson_lock__channel", key) }

// OfKind makes a lock of a kind that another package defines: a side of a read-write lock.
func OfKind(s *core.Services, kind *lock.Kind, name string) *Lock {
	return &Lock{newSingle(s, kind, name, nil)}
}

// single is a lock on one name. All such locks embed it: go doc shows its methods as theirs,
// which it wouldn't do if it were exported.
type single struct{ lock *lock.Lock }

var _ Locker = (*single)(nil)

func newSingle(s *core.Services, kind *lock.Kind, name string, opts []LockOption) single {
	return single{lock.New(s, kind, name, hold.Apply(&config{}, opts).nonReentrant)}
}

// Name is the name that the lock was made with.
func (l *single) Name() string { return l.lock.Name() }

// Lock waits until it has the lock or ctx ends. After an error nothing is held. Errors: see
// [Locker.Lock].
func (l *single) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.Lock(ctx, hold.CallSiteAt(1), opts...))
}

// asHold makes a Hold of what internal/lock returns.
func asHold(i hold.Impl, err error) (*Hold, error) {
	if err != nil {
		return nil, err
	}
	return &Hold{i}, nil
}

// TryLock asks once, or for as long as Wait(d) says. It returns ErrNotAcquired if somebody else
// holds the lock, and ErrUnavailable if Redis doesn't answer. Other errors: see [Locker.TryLock].
func (l *single) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.TryLock(ctx, hold.CallSiteAt(1), opts...))
}

// Unlock releases the latest hold that was taken with ctx, also if ctx has ended. It returns
// ErrNotHeld if there is none, and ErrLost if it was lost. Other errors: see [Locker.Unlock].
func (l *single) Unlock(ctx context.Context) error { return l.lock.Unlock(ctx) }

// ForceUnlock opens the lock whoever holds it, and reports whether it was held. Errors: see
// [Locker.ForceUnlock].
func (l *single) ForceUnlock(ctx context.Context) (bool, error) { return l.lock.ForceUnlock(ctx) }

// IsLocked reports whether anybody holds the lock. Errors: see [Locker.IsLocked].
func (l *single) IsLocked(ctx context.Context) (bool, error) { return l.lock.IsLocked(ctx) }

// IsHeld reports whether ctx comes from inside a hold of the lock. Errors: see [Locker.IsHeld].
func (l *single) IsHeld(ctx context.Context) (bool, error) { return l.lock.IsHeld(ctx) }

// HoldCount is how many holds are inside, if ctx comes from one of them, else 0. Errors: see
// [Locker.HoldCount].
func (l *single) HoldCount(ctx context.Context) (int, error) { return l.lock.HoldCount(ctx) }

// TTL is how long the lock stays taken if nobody renews its lease: 0 if it is free, negative if
// it has no expiry. Errors: see [Locker.TTL].
func (l *single) TTL(ctx context.Context) (time.Duration, error) { return l.lock.TTL(ctx) }

// Do runs fn with Hold.Context while it holds the lock, and releases it afterwards. It returns
// ErrLost if the hold ended before fn did. Other errors: see [Locker.Do].
func (l *single) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, opts)
}
