package lock

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// IsLocked reports whether anybody holds the lock. Without an answer, it reports whether this client holds the lock,
// together with the error.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) {
	locked, err := l.isHeldAs(ctx, l.kind, "")
	if isUnanswered(err) {
		return l.isLockedLocally(), err
	}
	return locked, err
}

// isUnanswered reports whether a query failed without showing anything about the lock. ErrInvalid shows that the key
// has another type, or that the call was invalid.
func isUnanswered(err error) bool { return err != nil && !errors.Is(err, errs.ErrInvalid) }

// isLockedLocally reports whether the live holds of this client put the lock in the mode of l. As in Redis, a writer
// that also reads leaves it in write mode.
func (l *Lock) isLockedLocally() bool {
	e := l.lockEntry()
	defer e.unlockAndUnref()
	e.expireLocked(time.Now())
	live := e.grants.live
	return live[l.kind.Mode] > 0 && (l.kind.Mode == Write || live[Write] == 0)
}

// isHeldAs reports whether holderID holds the lock in Redis, in the mode of kind. An empty holderID matches any holder.
func (l *Lock) isHeldAs(ctx context.Context, kind *Kind, holderID string) (bool, error) {
	if kind.SharesWithStrings {
		holders, isString, err := l.holders(ctx, "query")
		if holderID == "" {
			return isString || len(holders) > 0, err
		}
		return slices.Contains(holders, holderID), err
	}
	value, err := l.obj.Read(ctx, "query", kind.HeldQuery(l.obj.RedisKey(), holderID))
	return value.N > 0 || value.Text == kind.ID, err
}

// HoldCount returns the number of nested holds that ctx belongs to. It counts them in memory, and checks in
// Redis that the lock is still held. Without an answer, it returns the count together with the error. site is the
// user's line.
func (l *Lock) HoldCount(ctx context.Context, site hold.CallSite) (int, error) {
	scope, err := l.scopeOf(ctx, "query")
	if errors.Is(err, errs.ErrNoOwner) {
		l.warnIsHeldOverlooks(owner.ScopeOf(ctx), site)
	}
	if err != nil {
		return 0, err
	}
	local := l.localHolds(scope)
	if local.count == 0 {
		l.warnIsHeldOverlooks(scope, site)
		return 0, l.obj.ValidateOpen(ctx, "query")
	}
	switch held, err := l.confirm(ctx, local); {
	case held:
		return local.count, nil
	case isUnanswered(err):
		return l.localHolds(scope).count, err // the lease may have ended meanwhile
	default:
		return 0, err
	}
}

// localHolds is what this client knows of the live holds that a scope belongs to.
type localHolds struct {
	count    int
	holderID string
	mayWrite bool // Redis may have the holder as a writer
}

func (l *Lock) localHolds(scope *owner.Scope) localHolds {
	e := l.lockEntry()
	defer e.unlockAndUnref()
	e.expireLocked(time.Now())
	return localHolds{e.holdCountLocked(scope, l.kind.Mode), e.claim.holderID, e.grants.live[Write] > 0 || e.claim.synced[Write] != 0}
}

// confirm reports whether Redis has the holder of local. A read inside a write may reach Redis as late as the end of the
// write, so the write is asked for first.
func (l *Lock) confirm(ctx context.Context, local localHolds) (bool, error) {
	if writer := l.kind.Writer; writer != nil && local.mayWrite {
		if held, err := l.isHeldAs(ctx, writer, local.holderID); held || err != nil {
			return held, err
		}
	}
	return l.isHeldAs(ctx, l.kind, local.holderID)
}

// TTL returns the key's time to live: 0 if it doesn't exist, negative if it has no expiry.
func (l *Lock) TTL(ctx context.Context) (time.Duration, error) {
	const noExpiry, noSuchKey = -1, -2
	switch ttl, err := l.obj.Read(ctx, "query", script.NewQuery(script.PTTL, l.obj.RedisKey())); ttl.N {
	case noSuchKey:
		return 0, err
	case noExpiry:
		return -1, err
	default:
		return time.Duration(ttl.N) * time.Millisecond, err
	}
}

// Channel returns the channel on which releases are published.
func (l *Lock) Channel() string { return l.kind.Channel(l.obj.RedisKey()) }

// HeldLocally reports whether this client has a hold of this kind in the given role, and Shutdown hasn't canceled its
// functions. It sends nothing.
func (l *Lock) HeldLocally(role hold.Role) bool {
	e := l.lockEntry()
	defer e.unlockAndUnref()
	e.expireLocked(time.Now())
	return !task.IsClosed(e.svc.Drain.Canceled) && slices.ContainsFunc(e.grants.list(), func(g *grant) bool { return g.kind == l.kind && g.role == role })
}

// Site identifies a lock across clients. Multi locks and quorums use it to find duplicate and invalid members.
type Site struct {
	Client string // ID of its client
	Server string // its address, which is the same in every process
	DB     int
	Key    string
	Kind   string
	Lease  time.Duration // of its client's auto-renewed holds
	Err    error         // why it can't be used
}

// Site returns the site of l.
func (l *Lock) Site() Site {
	site := Site{
		Client: l.svc.ClientID,
		Server: "client " + l.svc.ClientID,
		Key:    l.obj.RedisKey(),
		Kind:   l.kind.ID,
		Lease:  l.svc.Lease,
		Err:    l.obj.Validate(context.Background(), "lock"),
	}
	if setup := l.svc.Runner.Setup; setup.Addr != "" || setup.IsCluster {
		site.Server, site.DB = setup.Addr, setup.DB
	}
	return site
}

// HeldLock describes one hold of this process.
type HeldLock struct {
	Name  string
	Kind  string
	Owner string    // the holder ID
	Since time.Time // of the grant
	Where string    // file and line of the call that acquired it
}

// Holds returns the live holds of a client, oldest first.
func Holds(svc *core.Services) (holds []HeldLock) {
	for _, e := range tableFor(svc).snapshot() {
		e.lock()
		for g := range e.grants.all() {
			if g.state != grantPending {
				holds = append(holds, HeldLock{Name: e.name, Kind: g.kind.ID, Owner: g.holderID, Since: g.since, Where: g.callSite.String()})
			}
		}
		e.unlock()
	}
	slices.SortFunc(holds, func(a, b HeldLock) int { return a.Since.Compare(b.Since) })
	return holds
}

// HolderID returns the holder ID, without its client ID, of the innermost hold from which ctx derives. It
// reports whether there is such a hold.
func HolderID(ctx context.Context) (string, bool) {
	holds := owner.ScopeOf(ctx).Holds
	if len(holds) == 0 {
		return "", false
	}
	_, id, _ := strings.Cut(holds[0].(*grant).holderID, ":")
	return id, true
}
