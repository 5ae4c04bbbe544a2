package rgroup

import (
	"context"
	"sync"

	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/relection"
)

// Group is a set of processes that share shards. It has no state of its own, so all Groups with the same client and name
// are equivalent. It is safe for concurrent use.
type Group struct{ obj *object.Object }

// New creates a Group.
//
// Deprecated: For this module only. Use holdfast.Client.Group.
func New(s *core.Services, name string) *Group { return &Group{object.New(s, name)} }

// Name returns the name of the group.
func (g *Group) Name() string { return g.obj.Name() }

// Shard is a shard that this process holds.
type Shard struct {
	// Name is the shard's name in the list that was passed to Serve or Run.
	Name string

	term relection.Term
}

// Token returns the fencing token. It is larger than the token of every earlier holder of the shard, under the
// conditions of [relection.Term.Token].
func (s Shard) Token() int64 { return s.term.Token() }

// running maps the memberKey of each call of Serve or Run to its *member.
var running sync.Map

type memberKey struct {
	svc  *core.Services
	name string
}

func (g *Group) memberKey() memberKey { return memberKey{g.obj.Svc, g.Name()} }

// Serve makes this client a member of the group, and blocks until ctx is canceled and all calls of fn have returned.
// For each shard that the member gets, it calls fn on a new goroutine. The context of fn is canceled when the shard
// must move, when its lock is lost, and with ctx. The cause of a move is ErrReleased. Every deploy moves shards, so run a
// step with an effect in Client.Idempotent, as the [guide] shows.
//
// If fn returns nil before that, it is called again after 250 ms. If it fails or panics, the shard is retried after a
// random backoff, whose upper bound doubles from 1 s to 30 s. The other shards keep running. Only the log shows the
// failure; see holdfast.WithLogger. A failing shard stays with its member, so cancel ctx if the fault lies with this
// process.
//
// shards may be empty, and duplicates are ignored. The limit is 10,000 shards and 1 MiB of names. Outages and
// Client.Shutdown affect Serve as they do [relection.Election.Run].
//
// Errors:
//
//   - ErrInvalid if fn is nil, a name is invalid, or this client is already a member.
//   - ErrDenied if Redis rejects the member from the start.
//   - ErrClosed, or the context's error.
//
// [guide]: https://github.com/holdfast-go/holdfast/blob/main/docs/guide/jobs.md#one-process-does-the-work
func (g *Group) Serve(ctx context.Context, shards []string, fn func(ctx context.Context, s Shard) error) error {
	return g.join(ctx, "serve in group", shards, fn, retryShard)
}

// Run is like [Group.Serve], but the first error of fn makes the member leave the group, and Run returns that error.
// runtime.Goexit in fn counts as an error. A panic is not recovered.
//
// The failed shard then moves to another member. If it fails there too, the members leave one after another until no
// shard runs at all. Use Serve unless an error means that this process can't run any shard.
func (g *Group) Run(ctx context.Context, shards []string, fn func(ctx context.Context, s Shard) error) error {
	return g.join(ctx, "run in group", shards, fn, leaveGroup)
}

// join implements Serve and Run. op names the call in errors.
func (g *Group) join(ctx context.Context, op string, shards []string, fn func(context.Context, Shard) error, onFailure failurePolicy) error {
	if err := g.obj.ValidateOpen(ctx, op); err != nil {
		return err
	}
	if fn == nil {
		return g.obj.Invalid(op, "the function is nil")
	}
	list, err := g.newList(op, shards)
	if err != nil {
		return err
	}
	m := newMember(g, list, newWorkers(g, fn, onFailure))
	if _, exists := running.LoadOrStore(g.memberKey(), m); exists {
		return g.obj.Invalid(op, "this client is already a member; call SetShards to change its shards")
	}
	defer running.Delete(g.memberKey())
	return m.run(ctx)
}

// SetShards replaces the shards that this client's Serve or Run lists. It doesn't block. A shard that is in both lists keeps
// running unless the balance requires a move. A shard is dropped when no member lists it any more.
//
// It returns ErrInvalid if the shards are invalid, or if neither Serve nor Run is running on this client.
func (g *Group) SetShards(shards []string) error {
	const op = "set the shards of group"
	list, err := g.newList(op, shards)
	if err != nil {
		return err
	}
	m, ok := running.Load(g.memberKey())
	if !ok {
		return g.obj.Invalid(op, "this client is not a member; call Serve or Run first")
	}
	m.(*member).setList(list)
	return nil
}
