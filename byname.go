package holdfast

import (
	"context"
	"errors"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/feature/byname"
	"github.com/holdfast-go/holdfast/rlock"
)

// ByName returns the client's [NamedLocks], which locks and unlocks by name. Every call returns the same value.
func (c *Client) ByName() *NamedLocks { return &c.byName }

// NamedLocks locks and unlocks by name, for implementing interfaces whose methods can't return or accept a [Hold]. It
// implements the Locker and TryLocker of certmagic. Prefer [Client.Lock] where you can: only a Hold tells running work
// that its lock is lost.
//
// Each name refers to the [Client.RWLock] of that name. As with a sync.RWMutex, the locks are not reentrant, and any
// goroutine may unlock them. They are renewed until they are unlocked; canceling the context of Lock doesn't release
// them.
//
// Even if a lock is lost, other callers of this client can't lock that name until the lost lock has been unlocked. So a
// late Unlock never releases the lock of a later caller.
type NamedLocks struct {
	client *Client
	taken  byname.Table
}

// Lock blocks until it acquires the name exclusively or ctx is done. It returns the errors of Locker.Lock. Like that
// method, it may still use ctx after it has returned.
func (n *NamedLocks) Lock(ctx context.Context, name string) error {
	return n.lock(ctx, name, byname.Exclusive)
}

// RLock is like Lock, but shares the name with other readers.
func (n *NamedLocks) RLock(ctx context.Context, name string) error {
	return n.lock(ctx, name, byname.Shared)
}

// TryLock makes one attempt to acquire the name exclusively, and reports whether it did. A busy name is not an error.
// It returns the other errors of Locker.TryLock.
func (n *NamedLocks) TryLock(ctx context.Context, name string) (bool, error) {
	return n.tryLock(ctx, name, byname.Exclusive)
}

// TryRLock is like TryLock, but shares the name with other readers.
func (n *NamedLocks) TryRLock(ctx context.Context, name string) (bool, error) {
	return n.tryLock(ctx, name, byname.Shared)
}

// Unlock releases a name that Lock or TryLock has acquired, even if ctx is done. Even after an error, this client no
// longer counts the name as locked.
//
// Errors:
//
//   - [ErrNotHeld] if this client hasn't locked the name.
//   - [ErrLost] and [ErrNotHeld] if the lock was lost, so part of the work under it may have been unprotected.
//   - The other errors of Hold.Unlock.
func (n *NamedLocks) Unlock(ctx context.Context, name string) error {
	return n.unlock(ctx, name, byname.Exclusive)
}

// RUnlock is like Unlock, and undoes one call of RLock or TryRLock.
func (n *NamedLocks) RUnlock(ctx context.Context, name string) error {
	return n.unlock(ctx, name, byname.Shared)
}

func (n *NamedLocks) lock(ctx context.Context, name string, a byname.Access) error {
	site, waits := hold.CallSiteAt(2), n.client.services.Waits
	for {
		freed, err := n.acquire(ctx, name, a, site.AddTo(nil))
		if freed == nil {
			return err
		}
		waits.Block(ctx, freed, nil) // the next attempt returns any error
	}
}

func (n *NamedLocks) tryLock(ctx context.Context, name string, a byname.Access) (bool, error) {
	freed, err := n.acquire(ctx, name, a, hold.CallSiteAt(2).AddTo([]rlock.Option{Wait(0)}))
	if errors.Is(err, ErrNotAcquired) {
		return false, nil
	}
	return freed == nil && err == nil, err
}

// acquire acquires the name in Redis and records the hold. If the name is still taken by a lost hold, it releases the
// new one and returns a channel that is closed when that changes.
//
// Redis comes first so that waiters use the lock's own queue, and appear in reports.
func (n *NamedLocks) acquire(ctx context.Context, name string, a byname.Access, opts []rlock.Option) (freed <-chan struct{}, err error) {
	if err := checkContext(ctx, "ByName"); err != nil {
		return nil, err
	}
	rw := n.client.RWLock(name)
	side := rw.Write
	if a == byname.Shared {
		side = rw.Read
	}
	h, err := side().Lock(owner.With(ctx, nil), opts...) // without the holds of ctx, which it would re-enter
	if err != nil {
		return nil, err
	}
	if freed = n.taken.Add(rw.Name(), a, h); freed != nil {
		n.client.services.ReleaseOrLog(ctx, h)
	}
	return freed, nil
}

func (n *NamedLocks) unlock(ctx context.Context, name string, a byname.Access) error {
	h := n.taken.Remove(name, a)
	if h == nil {
		return &errs.NotHeldError{Name: strings.Clone(name), Reason: errs.NeverHeld}
	}
	return h.Unlock(ctx)
}
