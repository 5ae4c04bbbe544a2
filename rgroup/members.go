package rgroup

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/object"
)

// Member is a client that runs in a group.
type Member struct {
	// Label is the human-readable name of the client (see holdfast.WithLabel), and Client is its full ID.
	Label, Client string
	// Shards are the shards that the plan assigns to the member, sorted. The member starts each shard after its previous
	// holder has stopped.
	Shards []string
}

// Members returns the members, sorted by Client. The caller need not be a member.
//
// Errors:
//
//   - ErrInvalid if the name is invalid or its key holds other data.
//   - ErrUnavailable if Redis doesn't reply within the command timeout.
//   - ErrDenied, ErrClosed, or the context's error.
func (g *Group) Members(ctx context.Context) ([]Member, error) {
	v := view{group: g}
	if _, _, err := v.Poll(ctx); err != nil {
		return nil, err
	}
	return v.Last(), nil
}

// Watch yields the members, and then blocks and yields them again whenever they or their shards have changed. It may
// skip a state that lasts only briefly.
//
// When Redis becomes unavailable, Watch yields ErrUnavailable once and keeps retrying. After the outage it yields the
// members, even if they are unchanged. It treats ErrDenied in the same way, except at the first read.
// ErrDenied at the first read, ErrInvalid, ErrClosed and the context's error end the iteration.
func (g *Group) Watch(ctx context.Context) iter.Seq2[[]Member, error] {
	return object.Watch(ctx, g.obj, func() object.View[[]Member] { return &view{group: g} })
}

// view is what one watcher has seen of a group. It implements object.View.
type view struct {
	group   *Group
	hasRead bool
	roster  roster
	known   knownPlan
}

func (v *view) Poll(ctx context.Context) (states [][]Member, ttl time.Duration, err error) {
	const op = "read the members of"
	g, before := v.group, v.Last()
	r, err := g.send(ctx, op, script.NewCall(membersScript, []string{g.key()}, v.known.id).ReadOnly())
	if err != nil {
		return nil, 0, err
	}
	if err := v.known.update(r.text(2), r.text(3)); err != nil {
		return nil, 0, g.notAGroup(op, err)
	}
	v.roster = roster(r.text(1))
	isSame := func(a, b Member) bool { return a.Client == b.Client && slices.Equal(a.Shards, b.Shards) }
	if members := v.Last(); !v.hasRead || !slices.EqualFunc(before, members, isSame) {
		states = append(states, members)
	}
	v.hasRead = true
	return states, r.duration(0, g.obj.Svc.Waits.Poll), nil
}

func (v *view) Channels() []string { return []string{v.group.key()} }

func (v *view) Last() (members []Member) {
	for _, client := range slices.Sorted(maps.Keys(v.roster.lists())) {
		label, _, _ := strings.Cut(client, "/")
		members = append(members, Member{Label: label, Client: client, Shards: slices.Clone(v.known.plan[client])})
	}
	return members
}
