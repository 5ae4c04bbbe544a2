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

// Election is a leader election. It has no state of its own, so all Elections with the same name are equivalent.
// It is safe for concurrent use.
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

// Internal: New implements holdfast.Client.Election. Only the root package can call it.
func New(s *core.Services, name string) *Election {
	return &Election{lock: lock.New(s, termKind(s), name, true), svc: s}
}

// Name returns the name of the election.
func (e *Election) Name() string { return e.lock.Name() }

// yieldTime is how long a leader that has stepped down lets others go first.
const yieldTime = 250 * time.Millisecond

// proclaimGrace limits how long stepping down waits for the announcement of the term's start.
const proclaimGrace = 500 * time.Millisecond

// Run campaigns for leadership until ctx is canceled. It blocks until it is elected, calls lead, and steps down when
// lead returns. The context passed to lead is canceled with ctx, and also before anyone else can lead. lead should
// then return.
//
// What happens next depends on how the term ended:
//
//   - If lead returns nil, Run lets other candidates go first and then campaigns again.
//   - If lead returns an error, Run returns that error.
//   - If the term was lost, for example because Redis was unreachable for a whole lease, Run logs the loss and
//     campaigns again, whatever lead returned.
//
// Run always waits for lead to return, and keeps renewing the lease until then or until the client is closed.
// It keeps retrying while Redis is unavailable.
//
// Client.Shutdown cancels the context of lead and waits for lead for the command timeout (3 s by default). After that
// it leaves the term to expire. It releases other locks that lead holds immediately. For an orderly stop, cancel ctx,
// wait for Run to return, and then call Shutdown.
//
// Errors:
//
//   - The error of lead.
//   - ErrInvalid if the name is invalid or its key holds other data.
//   - ErrReentry if ctx derives from a term of this election.
//   - ErrDenied, ErrClosed, or the context's error.
func (e *Election) Run(ctx context.Context, lead func(ctx context.Context, t Term) error) error {
	if lead == nil {
		return errs.Invalid("run for %s: the function is nil", errs.Quote(e.Name()))
	}
	if err := e.lock.Object().ValidateOpen(ctx, "run for"); err != nil {
		return err
	}
	for {
		// A new owner makes each Run a separate candidate.
		h, err := e.lock.Lock(owner.WithInner(ctx, owner.NewInternal()), hold.CallSiteAt(1))
		switch {
		case errors.Is(err, errs.ErrNotReplicated): // temporary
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

// term runs one term, and returns the error of lead as err. ended is the cause if the term was lost or the client
// was closed before it stepped down.
func (e *Election) term(ctx context.Context, h hold.Impl, lead func(context.Context, Term) error) (ended, err error) {
	t := &term{election: e, hold: h}
	announceCtx, cancelAnnounce := context.WithCancel(context.WithoutCancel(h.Context()))
	defer cancelAnnounce()
	defer func() {
		if cause := context.Cause(h.Context()); errors.Is(cause, errs.ErrLost) || errors.Is(cause, errs.ErrClosed) {
			ended = cause
		}
		timer := time.AfterFunc(proclaimGrace, cancelAnnounce)
		waitCtx, stop := e.svc.Runner.WithGrace(ctx)
		defer stop()
		defer context.AfterFunc(waitCtx, cancelAnnounce)()
		t.announcing.Wait()
		timer.Stop()
		if uerr := h.Unlock(ctx); errors.Is(uerr, errs.ErrLost) {
			ended = cmp.Or(ended, uerr)
		} else if uerr != nil && !errors.Is(uerr, errs.ErrNotHeld) {
			e.svc.Log.Warn("holdfast: stepping down is unconfirmed; the next leader may have to wait until the lease expires", "name", e.Name(), "cause", uerr)
		}
	}()
	t.announcing.Go(func() { // notifies watchers; if it fails, they find out at their next poll
		if err := t.proclaim(announceCtx, 1, ""); err != nil {
			e.svc.Log.Debug("holdfast: a new term could not be proclaimed", "name", e.Name(), "cause", err)
		}
	})
	return nil, lead(h.Context(), Term{t})
}

// IsLeader returns nil if this client is currently the leader, and ErrNotLeader otherwise. It doesn't contact Redis.
func (e *Election) IsLeader(context.Context) error {
	if !e.lock.HeldLocally() {
		return fmt.Errorf("%w: %s", errs.ErrNotLeader, errs.Quote(e.Name()))
	}
	return nil
}

// Term is one period of leadership.
type Term struct{ *term }

type term struct {
	election   *Election
	hold       hold.Impl
	announcing sync.WaitGroup // the announcement of the term's start
	values     atomic.Int64   // number of calls of Proclaim
}

// Token returns the fencing token of the term. It is larger than those of all earlier terms as long as
// Redis keeps its data. After a restart or failover that loses data, tokens can repeat unless every
// candidate uses holdfast.WithClockTokens.
func (t Term) Token() int64 { return t.hold.Token() }

// maxValue limits the size of a value in bytes, because watchers read up to 50 of them at once.
const maxValue = 4096

// Proclaim publishes a value, such as the leader's address, which others read as Leader.Value. The value lasts until
// the next Proclaim or the end of the term.
//
// Errors:
//
//   - ErrNotHeld and ErrLost if the term has ended.
//   - ErrInvalid if the value exceeds 4096 bytes.
//   - ErrUncertain if Redis didn't reply. The value may have been published, or may still be within the command
//     timeout.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error.
func (t Term) Proclaim(ctx context.Context, value string) error {
	if len(value) > maxValue {
		return errs.Invalid("proclaim a value of %d bytes for %s: choose at most %d", len(value), errs.Quote(t.election.Name()), maxValue)
	}
	return t.proclaim(ctx, 1+t.values.Add(1), value) // step 1 announces the term's start
}

func (t *term) proclaim(ctx context.Context, step int64, value string) error {
	e := t.election
	recorded, err := e.lock.Mutate(ctx, "proclaim a value for", func(key string, deadline int64) script.Call {
		return script.NewCall(proclaimScript, []string{key, e.changesKey()}, deadline, t.hold.Owner(), t.hold.Token(), step, value, e.changesKey())
	})
	if err == nil && !recorded {
		e.lock.MarkLost([]string{t.hold.Owner()}, "was no longer held at Proclaim")
		return &errs.NotHeldError{Name: e.Name(), Reason: errs.Lost}
	}
	return err
}

// changesKey returns the key of the list of recent changes. The channel that announces them has the same name.
func (e *Election) changesKey() string { return keys.Private(e.lock.Object().RedisKey(), "leader") }

// Leader describes the leader of an election. The zero value means that there is none.
type Leader struct {
	// Label is the human-readable name of the leader's client (see holdfast.WithLabel), and Client is its full ID
	// (see holdfast.Client.ID).
	Label, Client string
	// Value is the last value passed to [Term.Proclaim] in this term, or empty if there is none.
	Value string
	// Token is the fencing token of its term.
	Token int64
}

// Exists reports whether there is a leader.
func (l Leader) Exists() bool { return l.Token > 0 }

// Leader returns the current leader.
//
// Errors:
//
//   - ErrNoLeader if there is none.
//   - ErrInvalid if the name is invalid or its key holds other data.
//   - ErrUnavailable if Redis doesn't reply within the command timeout.
//   - ErrDenied, ErrClosed, or the context's error.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	v := view{election: e}
	if _, _, err := v.poll(ctx); err != nil {
		return Leader{}, err
	}
	if !v.last.Exists() {
		return Leader{}, fmt.Errorf("%w: %s", errs.ErrNoLeader, errs.Quote(e.Name()))
	}
	return v.last, nil
}

// Watch yields the current leader, and then blocks and yields each change in order. A change is a new term, a new
// value, or the end of a term, which is yielded as the zero Leader.
//
// The zero Leader always appears between two terms, however short the gap. The term of a leader that dies ends when
// its lease expires. A value proclaimed right after the election may arrive together with the start of the term.
// If more than 50 changes happen between two reads, only the last 50 are yielded.
//
// When Redis becomes unavailable, Watch yields ErrUnavailable once and keeps retrying. After the outage it yields the
// current state, even if that is unchanged. ErrInvalid, ErrDenied, ErrClosed and the context's error end the
// iteration.
func (e *Election) Watch(ctx context.Context) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		if ctx == nil {
			yield(Leader{}, core.ErrNilContext("watch", e.Name()))
			return
		}
		listener := e.svc.Waits.Listen(e.changesKey(), keys.Prefixed("redisson_lock__channel", e.lock.Object().RedisKey()))
		defer listener.Close()
		v, unavailable := view{election: e}, false
		for {
			states, ttl, err := v.poll(ctx)
			switch {
			case err != nil && (ctx.Err() != nil || !script.Temporary(err)):
				yield(Leader{}, err)
				return
			case err != nil && !unavailable && !yield(Leader{}, err):
				return
			case err == nil && unavailable && len(states) == 0: // the outage is over
				states = append(states, v.last)
			}
			unavailable = err != nil
			for _, l := range states {
				if !yield(l, nil) {
					return
				}
			}
			select {
			case <-listener.Wake:
			case <-time.After(min(ttl+time.Millisecond, e.svc.Waits.Poll)):
			case <-ctx.Done(): // the next poll returns the error
			case <-e.svc.Waits.Closed:
				yield(Leader{}, fmt.Errorf("%w: watching %s", errs.ErrClosed, errs.Quote(e.Name())))
				return
			}
		}
	}
}

// view is what one observer has seen of an election.
type view struct {
	election   *Election
	began      bool
	last       Leader // the state that was reported last
	holder     string // its holder ID; holder IDs never repeat, but tokens can
	lastChange change // the latest change seen
}

// change identifies an element of the list of changes that leader.lua returns.
type change struct{ holder, token, step string }

// poll returns the states since the last poll, or the current state on the first call. ttl is how long the caller can
// wait for a notification before polling again: the leader's remaining lease, or the poll interval.
func (v *view) poll(ctx context.Context) (states []Leader, ttl time.Duration, err error) {
	e := v.election
	scriptKeys := []string{e.lock.Object().RedisKey(), e.changesKey(), keys.Prefixed("redisson_lock_token", e.lock.Object().RedisKey())}
	call := script.NewCall(leaderScript, scriptKeys, v.lastChange.holder, cmp.Or(v.lastChange.token, "0"), cmp.Or(v.lastChange.step, "0"))
	reply, err := e.lock.Object().ReadScript(ctx, "read the leader of", time.Now().Add(e.svc.CommandTimeout), call)
	if err != nil {
		return nil, e.svc.Waits.Poll, err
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
