package relection

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/object"
)

const changesLabel = "leader"

// changesKey returns the key of the list of recent changes. The channel that announces them has the same name.
func (e *Election) changesKey() string { return keys.Private(e.lock.Object().RedisKey(), changesLabel) }

// Leader describes the leader of an election. The zero value means that there is no leader.
type Leader struct {
	// Label is the human-readable name of the leader's client (see holdfast.WithLabel), and Client is its full ID
	// (see holdfast.Client.ID).
	Label, Client string
	// Value is the last value passed to [Term.Proclaim] in this term, or empty if there is none.
	Value string
	// Token is the fencing token of its term.
	Token int64
}

// Leader returns the current leader.
//
// Errors:
//
//   - ErrNoLeader if there is no leader.
//   - ErrInvalid if the name is invalid or its key holds other data.
//   - ErrUnavailable if Redis doesn't reply within the command timeout.
//   - ErrDenied, ErrClosed, or the context's error.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	v := view{election: e}
	if _, _, err := v.Poll(ctx); err != nil {
		return Leader{}, err
	}
	if !v.last.Exists() {
		return Leader{}, fmt.Errorf("%w: %s", errs.ErrNoLeader, errs.Quote(e.Name()))
	}
	return v.last, nil
}

// Exists reports whether there is a leader.
func (l Leader) Exists() bool { return l.Token > 0 }

// Watch yields the current leader, and then blocks and yields each change in order. A change is a new term, a new
// value, or the end of a term, which is yielded as the zero Leader.
//
// The zero Leader always appears between two terms, however short the gap. The term of a leader that dies ends when
// its lease expires. A value proclaimed right after the election may arrive together with the start of the term.
// If more than 50 changes happen between two reads, only the last 50 are yielded.
//
// When Redis becomes unavailable, Watch yields ErrUnavailable once and keeps retrying. After the outage it yields the
// current state, even if that is unchanged. It treats ErrDenied in the same way, except at the first read.
// ErrDenied at the first read, ErrInvalid, ErrClosed and the context's error end the iteration.
func (e *Election) Watch(ctx context.Context) iter.Seq2[Leader, error] {
	newView := func() object.View[Leader] { return &view{election: e} }
	return object.Watch(ctx, e.lock.Object(), newView)
}

// view is what one observer has seen of an election. It implements object.View.
type view struct {
	election   *Election
	began      bool
	last       Leader // the state that was reported last
	holder     string // its holder ID; holder IDs never repeat, but tokens can
	lastChange change // the latest change seen
}

// change identifies an element of the list of changes that leader.lua returns.
type change struct{ holder, token, step string }

func (v *view) Channels() []string {
	return []string{v.election.changesKey(), v.election.lock.Channel()}
}

func (v *view) Last() Leader { return v.last }

// Poll returns the leader's remaining lease as ttl, or else the poll interval.
func (v *view) Poll(ctx context.Context) (states []Leader, ttl time.Duration, err error) {
	e := v.election
	scriptKeys := []string{e.lock.Object().RedisKey(), e.changesKey(), keys.Prefixed("redisson_lock_token", e.lock.Object().RedisKey())}
	call := script.NewCall(leaderScript, scriptKeys, v.lastChange.holder, cmp.Or(v.lastChange.token, "0"), cmp.Or(v.lastChange.step, "0"))
	reply, err := e.lock.Object().ReadScript(ctx, "read the leader of", time.Now().Add(e.svc.CommandTimeout), call.ReadOnly())
	if err != nil {
		return nil, 0, err
	}
	fields, _ := reply.Val.([]any)
	text := make([]string, len(fields))
	for i, part := range fields {
		text[i], _ = part.(string)
	}
	if len(fields) < 3 {
		return nil, 0, fmt.Errorf("%w: unexpected reply from leader.lua: %v", errs.ErrUnavailable, fields)
	}
	ms, _ := fields[0].(int64)
	holder, current := text[1], newLeader(text[1], text[2], "")
	report := func(by string, l Leader) {
		if by != v.holder && v.last.Exists() && l.Exists() { // the gap between two terms
			states = append(states, Leader{})
		}
		if l != v.last || !v.began {
			states = append(states, l)
		}
		v.last, v.holder, v.began = l, by, true
	}
	for rest := text[3:]; len(rest) >= 4; rest = rest[4:] {
		by, l := rest[0], newLeader(rest[0], rest[1], rest[3])
		v.lastChange = change{by, rest[1], rest[2]}
		if by == holder {
			current = l
		}
		if v.began {
			report(by, l)
		}
	}
	if current.Exists() && holder == v.holder {
		current = v.last // its latest value was already reported
	}
	report(holder, current)
	if ms < 0 { // no leader, or no expiry
		return states, e.svc.Waits.Poll, nil
	}
	return states, time.Duration(ms) * time.Millisecond, nil
}

// newLeader returns the Leader for a holder ID. It returns the zero Leader if the ID is empty or its holder has
// stepped down.
func newLeader(holder, token, value string) Leader {
	client, _, ok := strings.Cut(holder, ":")
	n, _ := strconv.ParseInt(token, 10, 64)
	if !ok || n <= 0 || strings.HasPrefix(holder, "done.") {
		return Leader{}
	}
	label, _, _ := strings.Cut(client, "/")
	return Leader{Label: label, Client: client, Value: value, Token: n}
}
