package relection

import (
	"cmp"
	"context"
	"embed"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

//go:embed *.lua
var lua embed.FS

var (
	proclaimScript = script.Load(lua, "proclaim.lua")
	leaderScript   = script.Load(lua, "leader.lua")
)

// Leader is who leads. The zero value stands for nobody.
type Leader struct {
	// Label is by what name people know its client: see holdfast.WithLabel. Client is the whole
	// id: see Client.ID.
	Label, Client string
	// Value is what it proclaimed last, empty until then: see Term.Proclaim.
	Value string
	// Token is the fencing token of its term.
	Token int64
}

// Exists reports whether somebody leads.
func (l Leader) Exists() bool { return l.Token > 0 }

// Leader returns who leads now. Errors: ErrNoLeader if nobody does; ErrInvalid for a bad name, or
// if it holds something else; ErrUnavailable if no answer came within the command timeout;
// ErrDenied; ErrClosed; the context's.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	v := view{election: e}
	states, _, err := v.look(ctx)
	if err != nil {
		return Leader{}, err
	}
	l := states[len(states)-1]
	if !l.Exists() {
		return Leader{}, fmt.Errorf("%w: %s", errs.ErrNoLeader, errs.Quote(e.Name()))
	}
	return l, nil
}

// Watch returns who leads now, and then each change in its order: a new term, a new value, and
// nobody, a Leader for which Exists is false. Between two terms nobody leads, however short that
// is. A leader that dies is gone when its lease is over. Of more than 50 changes at once the
// latest are told. A value that is proclaimed at once may come together with the term's beginning.
//
// It ends with an error: ErrInvalid, ErrDenied, ErrClosed, the context's. While Redis doesn't
// answer it says so once, with ErrUnavailable, and goes on. When Redis answers again it returns the
// present state, also if that is the same as before.
func (e *Election) Watch(ctx context.Context) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		if ctx == nil {
			yield(Leader{}, hold.ErrNilContext("watch", e.Name()))
			return
		}
		news := e.lock.Loop.Listen(e.news(), keys.Prefixed("redisson_lock__channel", e.lock.RedisKey()))
		defer news.Close()
		v, silent := view{election: e}, false
		for {
			states, left, err := v.look(ctx)
			switch {
			case err != nil && (ctx.Err() != nil || !script.Temporary(err)):
				yield(Leader{}, err)
				return
			case err != nil && !silent && !yield(Leader{}, err):
				return
			case err == nil && silent && len(states) == 0: // the outage is over
				states = append(states, v.last)
			}
			silent = err != nil
			for _, l := range states {
				if !yield(l, nil) {
					return
				}
			}
			timer := time.NewTimer(min(left+time.Millisecond, e.lock.Loop.Poll))
			select {
			case <-news.Wake:
			case <-timer.C:
			case <-ctx.Done(): // look says so
			case <-e.lock.Loop.Closed:
				timer.Stop()
				yield(Leader{}, fmt.Errorf("%w: watching %s", errs.ErrClosed, errs.Quote(e.Name())))
				return
			}
			timer.Stop()
		}
	}
}

// view is what somebody has seen of an election.
type view struct {
	election *Election
	began    bool
	last     Leader // the state that was told last
	holder   string // who led then, as it stands in Redis: no holder comes back, but tokens may
	known    change // the latest that was seen
}

// change is one of those that leader.lua tells.
type change struct{ holder, token, step string }

// look returns what has changed since the last look, at first the present state, and how long the
// leader stays if it isn't heard of: until then there is no need to look again.
func (v *view) look(ctx context.Context) (states []Leader, left time.Duration, err error) {
	const what = "look at the leader of"
	e := v.election
	call := script.NewCall(leaderScript, []string{e.lock.RedisKey(), e.news(), keys.Prefixed("redisson_lock_token", e.lock.RedisKey())}, v.known.holder, cmp.Or(v.known.token, "0"), cmp.Or(v.known.step, "0"))
	reply, err := e.lock.Look(ctx, what, time.Now().Add(e.lock.Patience), call)
	if err != nil {
		return nil, e.lock.Loop.Poll, err
	}
	said, _ := reply.Val.([]any)
	text := make([]string, len(said))
	for i, part := range said {
		text[i], _ = part.(string)
	}
	if len(said) < 3 {
		return nil, 0, fmt.Errorf("%w: leader.lua answered %v", errs.ErrUnavailable, said)
	}
	ms, _ := said[0].(int64)
	holder, now := text[1], newLeader(text[1], text[2], "")
	tell := func(by string, l Leader) {
		if by != v.holder && v.last.Exists() && l.Exists() { // in between nobody led
			states = append(states, Leader{})
		}
		if l != v.last || !v.began {
			states = append(states, l)
		}
		v.last, v.holder, v.began = l, by, true
	}
	for i := 3; i+3 < len(text); i += 4 {
		by, l := text[i], newLeader(text[i], text[i+1], text[i+3])
		v.known = change{by, text[i+1], text[i+2]}
		if by == holder {
			now = l
		}
		if v.began {
			tell(by, l)
		}
	}
	if now.Exists() && holder == v.holder {
		now = v.last // its latest value was told before
	}
	tell(holder, now)
	if ms < 0 { // nobody leads, or without an end
		return states, e.lock.Loop.Poll, nil
	}
	return states, time.Duration(ms) * time.Millisecond, nil
}

// newLeader makes a Leader of a holder as it stands in Redis; one that has stepped down, or none,
// is nobody.
func newLeader(holder, token, value string) Leader {
	client, _, ok := strings.Cut(holder, ":")
	n, _ := strconv.ParseInt(token, 10, 64)
	if !ok || n <= 0 || strings.HasPrefix(holder, "done.") {
		return Leader{}
	}
	label, _, _ := strings.Cut(client, "/")
	return Leader{Label: label, Client: client, Value: value, Token: n}
}
