package lock

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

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
	did := func(reply script.Reply) bool {
		code := parse(reply).code
		if reply.Err != nil || code != done && (code != gone || !reply.Resent) { // an earlier copy may have opened it
			return false
		}
		l.Lose(holders, "was forced open")
		return true
	}
	// It goes on behind a caller who leaves: this client's holders have to learn of it. A caller who
	// stays tells them itself, since that may end its own context.
	reply, stayed := task.Leave(l.Tasks, ctx.Done(), func() script.Reply { return l.names.force(context.WithoutCancel(ctx), l.kind, l.RedisKey(), holders) },
		func(reply script.Reply) { did(reply) })
	switch {
	case !stayed:
		return false, l.noAnswer("force unlock", script.Reply{Err: l.Runner.GaveUp(ctx, nil), MaybeRan: true})
	case reply.Err != nil:
		return false, l.noAnswer("force unlock", reply)
	case parse(reply).code == foreign:
		return false, l.Foreign(ctx, nil)
	}
	return did(reply), nil
}

// noAnswer is the error of a request that isn't part of a name's conversation.
func (l *Lock) noAnswer(what string, reply script.Reply) error {
	err := fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(l.Name()), reply.Err)
	if reply.MaybeRan {
		return fmt.Errorf("%w: %w", errs.ErrUncertain, err)
	}
	return err
}

// force opens a name if it is still held by those who were seen there.
func (ns *names) force(ctx context.Context, kind *Kind, key string, holders []string) script.Reply {
	return ns.request(ctx, key, func(until int64) script.Call {
		return kind.Force(State{Key: key, Channel: kind.channel(key), Holders: holders, Until: until})
	})
}

// request sends a request that isn't part of a name's conversation. All its copies end at
// the same time, a command timeout from now by the server's clock: none runs later.
func (ns *names) request(ctx context.Context, key string, call func(until int64) script.Call) script.Reply {
	ends := time.Now().Add(ns.Patience)
	for {
		asked := time.Now()
		reply := ns.Runner.Do(ctx, ends, call(ns.serverTime(key, ends)))
		a := parse(reply)
		if reply.Err != nil || a.code != late {
			return reply
		}
		ns.Clocks.Learn(key, a.now, asked, time.Now())
		if !time.Now().Before(ends) {
			return script.Reply{Err: fmt.Errorf("%w within %v", errs.ErrUnavailable, ns.Patience), MaybeRan: reply.Resent}
		}
	}
}

// Change sends a request of another kind about the lock's keys, and reports whether it
// changed something.
func (l *Lock) Change(ctx context.Context, what string, call func(key string, until int64) script.Call) (bool, error) {
	if err := l.Check(ctx, what); err != nil {
		return false, err
	}
	reply := l.names.request(ctx, l.RedisKey(), func(until int64) script.Call { return call(l.RedisKey(), until) })
	a := parse(reply)
	switch {
	case reply.Err != nil:
		return false, l.noAnswer(what, reply)
	case a.code == badToken:
		return false, l.ErrToken()
	case a.code == others:
		return false, fmt.Errorf("holdfast: %s %s: it is held: %w", what, errs.Quote(l.Name()), &errs.NotAcquiredError{Name: l.Name(), Remaining: a.remaining()})
	}
	return a.code == done, nil
}

// MaxToken is the largest fencing token: a number of a Lua script is exact below 2^53.
const MaxToken = 1<<52 - 1

// ErrToken is the error of a name whose token can't be used.
func (l *Lock) ErrToken() error {
	return errs.Invalid("name %s: the key %s holds no fencing token that could still grow (an integer from 0 to 2^52 - 2); nothing was touched: choose another name, or mend the key",
		errs.Quote(l.Name()), errs.Quote(l.kind.TokenKey(l.RedisKey())))
}

// Lose ends this client's holds if they are among holders, which Redis has no more. why follows the
// name in the error.
func (l *Lock) Lose(holders []string, why string) {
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
func (l *Lock) look(ctx context.Context) ([]string, error) {
	const what = "force unlock"
	reply, err := l.Look(ctx, what, time.Now().Add(l.Patience), l.kind.Look(l.RedisKey()))
	switch {
	case err != nil:
		return nil, err
	case parse(reply).code == foreign:
		return nil, l.Foreign(ctx, nil)
	}
	var holders []string
	list, _ := reply.Val.([]any)
	for _, field := range list[min(2, len(list)):] {
		switch text, ok := field.(string); {
		case ok && !isHolder(text):
			return nil, l.Foreign(ctx, nil)
		case ok:
			holders = append(holders, text)
		}
	}
	return holders, nil
}

// IsLocked reports whether anybody holds the lock.
func (l *Lock) IsLocked(ctx context.Context) (bool, error) {
	return object.Ask(ctx, l.Object, "look at", func(ctx context.Context) (bool, error) {
		if l.kind.IsLocked != nil {
			return l.kind.IsLocked(ctx, l.Runner.Redis(), l.RedisKey())
		}
		n, err := l.Runner.Redis().HLen(ctx, l.RedisKey()).Result()
		return n > 0, err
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
		return 0, l.Check(ctx, "look at")
	}
	there, err := object.Ask(ctx, l.Object, "look at", func(ctx context.Context) (bool, error) {
		if l.kind.IsHeld != nil {
			return l.kind.IsHeld(ctx, l.Runner.Redis(), l.RedisKey(), field)
		}
		return l.Runner.Redis().HExists(ctx, l.RedisKey(), field).Result()
	})
	if err != nil || !there {
		return 0, err
	}
	return count, nil
}

// countWith is how many holds of a mode a call from p shares: those that have entered through
// each other.
func (n *name) countWith(p *owner.Place, mode Mode) (count int) {
	r := n.innermost(p)
	if r == nil {
		return 0
	}
	first := r.first()
	for _, o := range n.in {
		if o.kind.Mode == mode && o.first() == first {
			count++
		}
	}
	return count
}

// first is the hold with which its owner came in.
func (r *record) first() *record {
	for r.outer != nil {
		r = r.outer
	}
	return r
}

// TTL is how long the key lasts: 0 if there is none, negative if it has no expiry.
func (l *Lock) TTL(ctx context.Context) (time.Duration, error) {
	d, err := object.Ask(ctx, l.Object, "look at", func(ctx context.Context) (time.Duration, error) {
		return l.Runner.Redis().PTTL(ctx, l.RedisKey()).Result()
	})
	if d == -2 { // go-redis: no such key
		d = 0
	}
	return d, err
}
