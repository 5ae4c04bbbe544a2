package lock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// ForceUnlock looks who is in, and then opens the lock for them alone, so that a copy of the
// command which comes late doesn't open it for the next one.
func (l *Lock) ForceUnlock(ctx context.Context) (bool, error) {
	holders, err := l.look(ctx)
	if err != nil || len(holders) == 0 {
		return false, err
	}
	force := func(key string, until int64) script.Call {
		return l.kind.ForceRelease(Args{Key: key, Channel: l.kind.Channel(key), Holders: holders, Deadline: until})
	}
	did := func(reply script.Reply) bool {
		code := parse(reply).code
		if reply.Err != nil || code != codeOK && (code != codeNotHeld || !reply.Resent) { // an earlier copy may have opened it
			return false
		}
		l.MarkLost(holders, "was forced open")
		return true
	}
	// It goes on behind a caller who leaves: this client's holders have to learn of it. A caller who
	// stays tells them itself, since that may end its own context.
	reply, stayed := task.RunDetachable(l.Svc.Tasks, ctx.Done(), func() script.Reply { return l.request(context.WithoutCancel(ctx), force) }, func(reply script.Reply) { did(reply) })
	switch {
	case !stayed:
		return false, errs.Failed("force unlock", l.Name(), l.Svc.Runner.CanceledError(ctx, nil), true)
	case reply.Err != nil:
		return false, errs.Failed("force unlock", l.Name(), reply.Err, reply.MaybeRan)
	case parse(reply).code == foreign:
		return false, l.WrongTypeError(ctx, nil)
	}
	return did(reply), nil
}

// request sends a request that isn't part of a name's conversation. All its copies end at
// the same time, a command timeout from now by the server's clock: none runs later.
func (l *Lock) request(ctx context.Context, call func(key string, until int64) script.Call) script.Reply {
	key, ends := l.RedisKey(), time.Now().Add(l.Svc.CommandTimeout)
	for {
		asked := time.Now()
		until, _ := l.Svc.Runner.Clocks.At(key, ends)
		reply := l.Svc.Runner.Do(ctx, ends, call(key, until))
		a := parse(reply)
		if reply.Err != nil || a.code != late {
			return reply
		}
		l.Svc.Runner.Clocks.Observe(key, a.now, asked, time.Now())
		if !time.Now().Before(ends) {
			return script.Reply{Err: fmt.Errorf("%w within %v", errs.ErrUnavailable, l.Svc.CommandTimeout), MaybeRan: reply.Resent}
		}
	}
}

// Mutate sends a request of another kind about the lock's keys, and reports whether it
// changed something.
func (l *Lock) Mutate(ctx context.Context, what string, call func(key string, until int64) script.Call) (bool, error) {
	if err := l.ValidateOpen(ctx, what); err != nil {
		return false, err
	}
	reply := l.request(ctx, call)
	switch a := parse(reply); {
	case reply.Err != nil:
		return false, errs.Failed(what, l.Name(), reply.Err, reply.MaybeRan)
	case a.code == badToken:
		return false, l.BadTokenError()
	case a.code == codeBusy:
		return false, fmt.Errorf("holdfast: %s %s: it is held: %w", what, errs.Quote(l.Name()), &errs.NotAcquiredError{Name: l.Name(), Remaining: a.remaining()})
	default:
		return a.code == codeOK, nil
	}
}

// MaxToken is the largest fencing token: a number of a Lua script is exact below 2^53.
const MaxToken = 1<<52 - 1

// BadTokenError is the error of a name whose token can't be used.
func (l *Lock) BadTokenError() error {
	return errs.Invalid("name %s: the key %s holds no fencing token that could still grow (an integer from 0 to 2^52 - 2); nothing was touched: choose another name, or mend the key",
		errs.Quote(l.Name()), errs.Quote(l.kind.TokenKey(l.RedisKey())))
}

// MarkLost ends this client's holds if they are among holders, which Redis has no more. why follows the
// name in the error.
func (l *Lock) MarkLost(holders []string, why string) {
	n := l.use()
	defer n.endUse()
	n.mu.Lock()
	defer n.unlock()
	if len(n.in) > 0 && slices.ContainsFunc(holders, func(h string) bool { return strings.HasPrefix(h, n.field) }) {
		n.lost(fmt.Errorf("%w: %s %s", errs.ErrLost, errs.Quote(l.Name()), why))
	}
	n.needConversation()
	n.askAt = time.Time{}
	n.changed()
}

// look returns who is in, as Redis names them.
func (l *Lock) look(ctx context.Context) (holders []string, err error) {
	reply, err := l.ReadScript(ctx, "force unlock", time.Now().Add(l.Svc.CommandTimeout), l.kind.Holders(l.RedisKey()))
	list, _ := reply.Val.([]any)
	for _, field := range list {
		if text, ok := field.(string); ok {
			holders = append(holders, text)
		}
	}
	if err == nil && (parse(reply).code == foreign || slices.ContainsFunc(holders, func(h string) bool { return !isHolder(h) })) {
		return nil, l.WrongTypeError(ctx, nil)
	}
	return holders, err
}

// IsLocked reports whether anybody holds the lock.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) { return l.isHeldBy(ctx, "") }

// isHeldBy asks Redis whether a holder has the lock; "": anybody.
func (l *Lock) isHeldBy(ctx context.Context, holder string) (bool, error) {
	return object.Read(ctx, l.Object, "look at", func(ctx context.Context) (bool, error) {
		return l.kind.IsHeld(ctx, l.Svc.Runner.Redis(), l.RedisKey(), holder)
	})
}

// IsHeld reports whether ctx comes from inside a hold.
func (l *Lock) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.HoldCount(ctx)
	return n > 0, err
}

// HoldCount is how many holds are inside, if ctx comes from one of them. Memory knows their
// number, and Redis whether they are still good.
func (l *Lock) HoldCount(ctx context.Context) (int, error) {
	place, err := l.placeOf(ctx)
	if err != nil {
		return 0, err
	}
	n := l.use()
	defer n.endUse()
	n.mu.Lock()
	count, field := n.countWith(place, l.kind.Mode), n.field
	n.mu.Unlock()
	if count == 0 {
		return 0, l.ValidateOpen(ctx, "look at")
	}
	if there, err := l.isHeldBy(ctx, field); err != nil || !there {
		return 0, err
	}
	return count, nil
}

// countWith is how many holds of a mode a call from p shares: those that have entered through
// each other.
func (n *name) countWith(p *owner.Scope, mode Mode) (count int) {
	first := n.innermost(p).first()
	for _, o := range n.in {
		if o.kind.Mode == mode && o.first() == first {
			count++
		}
	}
	return count
}

// first is the hold with which its owner came in; nil for none.
func (r *record) first() *record {
	for r != nil && r.outer != nil {
		r = r.outer
	}
	return r
}

// TTL is how long the key lasts: 0 if there is none, negative if it has no expiry.
func (l *Lock) TTL(ctx context.Context) (time.Duration, error) {
	d, err := object.Read(ctx, l.Object, "look at", func(ctx context.Context) (time.Duration, error) {
		return l.Svc.Runner.Redis().PTTL(ctx, l.RedisKey()).Result()
	})
	if d == -2 { // go-redis: no such key
		d = 0
	}
	return d, err
}

// Site tells where a lock is. Locks that are taken together need it: to take one that was
// given twice only once, and to refuse those that can't work.
type Site struct {
	Client string // the id of its client
	Server string // its address: the same in every process that uses the same one
	DB     int
	Key    string
	Kind   string
	Lease  time.Duration // of its client, for holds that are renewed
	Err    error         // why it can't be used
}

// Site returns where l is.
func (l *Lock) Site() Site {
	site := Site{Client: l.Svc.ClientID, Server: "client " + l.Svc.ClientID, Key: l.RedisKey(), Kind: l.kind.ID, Lease: l.Svc.Lease, Err: l.Validate(context.Background(), "lock")}
	switch c := l.Svc.Runner.Redis().(type) {
	case *redis.Client:
		// A failover client shows no address: its sentinels decide.
		if o := c.Options(); o.Addr != "" && o.Addr != "FailoverClient" {
			site.Server, site.DB = o.Addr, o.DB
		}
	case *redis.ClusterClient:
		site.Server = strings.Join(slices.Sorted(slices.Values(c.Options().Addrs)), ",")
	}
	return site
}

// HeldLock is a hold of this process, for lists.
type HeldLock struct {
	Name  string
	Kind  string
	Owner string    // the holder in Redis
	Since time.Time // of the grant
	Where string    // file and line of the call that took it
}

// Holds are all present holds of a client, the oldest first.
func Holds(s *core.Services) (all []HeldLock) {
	for _, n := range namesOf(s).all() {
		n.mu.Lock()
		for _, r := range n.in {
			if !r.pending {
				all = append(all, HeldLock{Name: n.title, Kind: r.kind.ID, Owner: r.field, Since: r.since, Where: r.where.String()})
			}
		}
		n.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b HeldLock) int { return a.Since.Compare(b.Since) })
	return all
}

// HeldLocally reports, without asking Redis, whether somebody of this client holds the name as this kind
// of lock, and wasn't asked to release it.
func (l *Lock) HeldLocally() bool {
	n := l.use()
	defer n.endUse()
	n.lock()
	defer n.unlock()
	return slices.ContainsFunc(n.in, func(r *record) bool { return r.kind == l.kind && !r.closing })
}

// HolderID is the part behind the client's id of who holds the innermost lock that ctx comes
// from, and whether it comes from one.
func HolderID(ctx context.Context) (string, bool) {
	inside := owner.ScopeOf(ctx).Holds
	if len(inside) == 0 {
		return "", false
	}
	_, id, _ := strings.Cut(inside[0].(*record).field, ":")
	return id, true
}
