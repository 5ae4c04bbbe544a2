package relection

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/rlock"
)

//go:embed *.lua
var lua embed.FS

var (
	proclaimScript = script.Load(lua, "proclaim.lua")
	leaderScript   = script.Load(lua, "leader.lua")
)

// Election is one name for which processes run. It has no state of its own: any number of objects
// for one name are one election. All methods may be called from any goroutine.
type Election struct {
	lock *lock.Lock
	svc  *core.Services
}

// termKind returns the client's fenced lock, except that Shutdown doesn't take it from a leader that
// still works. All elections of a client share one value, because IsLeader compares kinds by address.
func termKind(s *core.Services) *lock.Kind {
	fenced := rlock.FencedKind(s)
	k := *fenced
	k.HolderReleases = true
	shared, _ := termKinds.LoadOrStore(fenced, &k)
	return shared.(*lock.Kind)
}

// termKinds maps each kind of fenced lock to its termKind.
var termKinds sync.Map

// New makes an election on a client's services. Users call Client.Election.
func New(s *core.Services, name string) *Election {
	return &Election{lock: lock.New(s, termKind(s), name, true), svc: s}
}

// Name is the name that the election was made with.
func (e *Election) Name() string { return e.lock.Name() }

// yieldTime is how long a leader that has stepped down lets others go first.
const yieldTime = 250 * time.Millisecond

// proclaimGrace is how long a leader stays at most to proclaim a term that is over already.
const proclaimGrace = 500 * time.Millisecond

// Run runs for the election again and again, until ctx ends: it waits until it is elected, calls
// lead, and steps down when lead has returned. The context that lead gets ends with ctx, and
// before anybody else can lead; then lead is to return.
//
//   - lead returns nil: the term is over. Others go first, then Run is a candidate again.
//   - lead returns an error: the term is over, and Run returns the error.
//   - The term is lost, since Redis couldn't be reached for a whole lease, for example: whatever
//     lead returns then, Run is a candidate again. The loss is logged.
//
// It waits for lead in each case, and keeps the lease as long as that takes, until the client is closed.
// Client.Shutdown ends lead's context, and waits for lead for the command timeout (3 s); after that the
// term is left to its lease. Other locks that lead holds are released at once. So for an orderly
// end cancel ctx, wait for Run, and then call Shutdown.
//
// Errors: that of lead; the context's, when ctx has ended; ErrInvalid for a bad name, or if it
// holds something else; ErrReentry if ctx comes from a term of this election; ErrDenied;
// ErrClosed. While Redis doesn't answer it goes on trying.
func (e *Election) Run(ctx context.Context, lead func(ctx context.Context, t Term) error) error {
	if lead == nil {
		return errs.Invalid("run for %s: the function is nil", errs.Quote(e.Name()))
	}
	if err := e.lock.Object().ValidateOpen(ctx, "run for"); err != nil {
		return err
	}
	for {
		h, err := e.lock.Lock(owner.WithInner(ctx, owner.NewInternal()), hold.CallSiteAt(1)) // each Run is a candidate of its own
		switch {
		case errors.Is(err, errs.ErrNotReplicated): // that ends by itself
			e.svc.Log.Warn("holdfast: a term could not begin, campaigning again", "name", e.Name(), "cause", err)
		case err != nil:
			return err
		default:
			ended, err := e.term(ctx, h, lead)
			if errors.Is(ended, errs.ErrClosed) {
				return errors.Join(fmt.Errorf("%w: running for %s", errs.ErrClosed, errs.Quote(e.Name())), err)
			}
			if ended != nil {
				e.svc.Log.Warn("holdfast: a term ended early, campaigning again", "name", e.Name(), "cause", ended, "returned", err)
			} else if err != nil && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
				return err
			}
		}
		if !task.Sleep(yieldTime, ctx.Done()) {
			return fmt.Errorf("holdfast: running for %s: %w", errs.Quote(e.Name()), script.ContextError(ctx))
		}
	}
}

// term leads once. ended is why the term was over before it stepped down, if it was: lost, or the
// client closed.
func (e *Election) term(ctx context.Context, h hold.Impl, lead func(context.Context, Term) error) (ended, err error) {
	t := &term{election: e, hold: h}
	begins, giveUp := context.WithCancel(context.WithoutCancel(h.Context()))
	defer giveUp()
	defer func() {
		if why := context.Cause(h.Context()); errors.Is(why, errs.ErrLost) || errors.Is(why, errs.ErrClosed) {
			ended = why
		}
		timer := time.AfterFunc(proclaimGrace, giveUp)
		waitCtx, stop := e.svc.Runner.WithGrace(ctx)
		defer stop()
		defer context.AfterFunc(waitCtx, giveUp)()
		t.saying.Wait()
		timer.Stop()
		if uerr := h.Unlock(ctx); errors.Is(uerr, errs.ErrLost) {
			ended = cmp.Or(ended, uerr)
		} else if uerr != nil && !errors.Is(uerr, errs.ErrNotHeld) {
			e.svc.Log.Warn("holdfast: stepping down is unconfirmed; the next leader may have to wait until the lease expires", "name", e.Name(), "cause", uerr)
		}
	}()
	t.saying.Go(func() { // for those who watch; if it fails they learn it at their next look
		if err := t.proclaim(begins, 1, ""); err != nil {
			e.svc.Log.Debug("holdfast: a new term could not be proclaimed", "name", e.Name(), "cause", err)
		}
	})
	return nil, lead(h.Context(), Term{t})
}

// IsLeader returns nil if this client leads now, else ErrNotLeader. It asks nobody.
func (e *Election) IsLeader(context.Context) error {
	if !e.lock.HeldLocally() {
		return fmt.Errorf("%w: %s", errs.ErrNotLeader, errs.Quote(e.Name()))
	}
	return nil
}

// Term is the time for which one leads.
type Term struct{ *term }

type term struct {
	election *Election
	hold     hold.Impl
	saying   sync.WaitGroup // the proclamation of the beginning
	values   atomic.Int64   // how many were proclaimed
}

// Token is the fencing token of the term. It is larger than those of all earlier terms as long as
// Redis keeps its data. After a restart or failover that loses data, tokens can repeat unless every
// candidate uses holdfast.WithClockTokens.
func (t Term) Token() int64 { return t.hold.Token() }

// maxValue bounds a value: all who watch read the latest 50.
const maxValue = 4096

// Proclaim tells all who ask for the leader, or watch, a value, such as an address: see
// Leader.Value. It stands until the next one, or the end of the term.
//
// Errors: ErrNotHeld, with ErrLost, if the term is over; ErrInvalid for more than 4096 bytes;
// ErrUncertain if no answer came: it may be said, or be said within the command timeout;
// ErrUnavailable; ErrDenied; ErrClosed; the context's.
func (t Term) Proclaim(ctx context.Context, value string) error {
	if len(value) > maxValue {
		return errs.Invalid("proclaim a value of %d bytes for %s: choose at most %d", len(value), errs.Quote(t.election.Name()), maxValue)
	}
	return t.proclaim(ctx, 1+t.values.Add(1), value) // the first step is the beginning
}

func (t *term) proclaim(ctx context.Context, step int64, value string) error {
	e := t.election
	said, err := e.lock.Mutate(ctx, "proclaim a value for", func(key string, until int64) script.Call {
		return script.NewCall(proclaimScript, []string{key, e.news()}, until, t.hold.Owner(), t.hold.Token(), step, value, e.news())
	})
	if err == nil && !said {
		e.lock.MarkLost([]string{t.hold.Owner()}, "was no longer held at Proclaim")
		return &errs.NotHeldError{Name: e.Name(), Reason: errs.Lost}
	}
	return err
}

// news is where the latest changes stand, and the channel that tells of them.
func (e *Election) news() string { return keys.Private(e.lock.Object().RedisKey(), "leader") }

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
	if _, _, err := v.look(ctx); err != nil {
		return Leader{}, err
	}
	if !v.last.Exists() {
		return Leader{}, fmt.Errorf("%w: %s", errs.ErrNoLeader, errs.Quote(e.Name()))
	}
	return v.last, nil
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
			yield(Leader{}, core.ErrNilContext("watch", e.Name()))
			return
		}
		news := e.svc.Waits.Listen(e.news(), keys.Prefixed("redisson_lock__channel", e.lock.Object().RedisKey()))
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
			select {
			case <-news.Wake:
			case <-time.After(min(left+time.Millisecond, e.svc.Waits.Poll)):
			case <-ctx.Done(): // look says so
			case <-e.svc.Waits.Closed:
				yield(Leader{}, fmt.Errorf("%w: watching %s", errs.ErrClosed, errs.Quote(e.Name())))
				return
			}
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
	e := v.election
	names := []string{e.lock.Object().RedisKey(), e.news(), keys.Prefixed("redisson_lock_token", e.lock.Object().RedisKey())}
	call := script.NewCall(leaderScript, names, v.known.holder, cmp.Or(v.known.token, "0"), cmp.Or(v.known.step, "0"))
	reply, err := e.lock.Object().ReadScript(ctx, "read the leader of", time.Now().Add(e.svc.CommandTimeout), call)
	if err != nil {
		return nil, e.svc.Waits.Poll, err
	}
	said, _ := reply.Val.([]any)
	text := make([]string, len(said))
	for i, part := range said {
		text[i], _ = part.(string)
	}
	if len(said) < 3 {
		return nil, 0, fmt.Errorf("%w: unexpected reply from leader.lua: %v", errs.ErrUnavailable, said)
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
	for rest := text[3:]; len(rest) >= 4; rest = rest[4:] {
		by, l := rest[0], newLeader(rest[0], rest[1], rest[3])
		v.known = change{by, rest[1], rest[2]}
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
		return states, e.svc.Waits.Poll, nil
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
