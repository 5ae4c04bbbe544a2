package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// A scenario tests the decision layer. Calls run on their own goroutines, and the test takes the place of the
// sender and of Redis. The client's lease is 30 s, its command timeout 3 s and its poll interval 1 min.
//
// The events are:
//
//	lock a, try a, resume a  start Lock, TryLock or Resume, and name the hold a. The options are
//	                         kind=fair|fenced|read|write|shared, in=<hold>, owner=<ID>, lease=, minhold=,
//	                         wait= and deadline=<duration>. write and shared are the sides of a read-write lock
//	unlock a, detach a       start that method of the hold
//	extend a lease=1m        start Extend
//	cancel a                 cancel the context of the call that acquires a
//	watch a                  report the end of the hold's context from now on
//	reply ok                 finish the command in flight; see scenarioReplies and scenarioErrors.
//	                         The option ttl=<duration> defaults to the command's lease. The others are
//	                         hook=retried, writer=waits, place=<place in the queue of clients>, subscribers=1|2, head=<ticket> and missing=<ticket>
//	reply ok canceled=a      cancel a, and handle the reply before that call notices
//	notify #1                notify the waiter with that ticket; notify name publishes on the lock's channel
//	sleep 1s                 let time pass; the sender decides only at its end
//	force, force #1          ForceUnlock of this client has removed its latest holder ID, or that one
//	close                    close the client
//
// The sender decides after each event, but not between events that are joined with " + ".
type scenario struct {
	name  string
	given string // events to run first without checks, separated by semicolons
	steps []step
}

// A step is an event and everything that follows from it.
type step struct {
	event    string
	command  string // that the sender sends next, or "" if none; see formatCommand
	state    string // entry.String afterwards
	outcomes string // the calls that returned, the watched contexts that ended and the logged losses, sorted
}

var scenarioReplies = map[string]replyCode{
	"ok":              codeOK,
	"busy":            codeBusy,
	"not-held":        codeNotHeld,
	"deadline-passed": codeDeadlinePassed,
	"superseded":      codeSuperseded,
}

var scenarioErrors = map[string]script.Reply{
	"timeout":        {Err: errs.ErrUnavailable, MaybeRan: true},
	"not-sent":       {Err: errs.ErrUnavailable},
	"rejected":       {Err: errs.ErrDenied},
	"not-replicated": {Err: &errs.NotReplicatedError{Want: 1}, MaybeRan: true, Unconfirmed: true},
}

func runScenarios(t *testing.T, scenarios []scenario) {
	t.Helper()
	for _, sc := range scenarios {
		t.Run(sc.name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T, s *fakeRedis) {
				r := newScenarioRun(t, s)
				if sc.given != "" {
					for event := range strings.SplitSeq(sc.given, "; ") {
						r.step(event)
					}
				}
				for i, want := range sc.steps {
					if got := r.step(want.event); got != want {
						t.Fatalf("step %d:\n got %q\nwant %q", i+1, got, want)
					}
				}
			})
		})
	}
}

// scenarioRun is the state of a running scenario.
type scenarioRun struct {
	t       *testing.T
	fake    *fakeRedis
	entry   *entry
	kinds   map[string]*Kind
	cancels map[string]context.CancelFunc
	watched map[string]context.Context

	inFlight *command
	sentAt   time.Time
	sentOps  []*pendingOp // a copy of inFlight.ops

	mu       sync.Mutex
	holds    map[string]hold.Impl
	subs     map[string]*fakeSubscription // by channel
	outcomes []string
}

func newScenarioRun(t *testing.T, s *fakeRedis) *scenarioRun {
	fair := *s.plain
	fair.ID = "fair"
	fair.Queue = &Queue{
		TicketTimeout:    func(time.Duration) time.Duration { return time.Minute },
		HeartbeatTimeout: 15 * time.Second,
		Channel:          func(_, ticketID string) string { return shortID(ticketID) },
	}
	write := *s.plain
	write.ID = "write"
	write.Queue = &Queue{PerClient: true, TicketTimeout: fair.Queue.TicketTimeout, HeartbeatTimeout: 15 * time.Second}
	shared := write
	shared.ID, shared.Mode = "shared", Read
	r := &scenarioRun{
		t:       t,
		fake:    s,
		entry:   s.entry(t),
		kinds:   map[string]*Kind{"": s.plain, "fenced": s.fenced, "read": s.reader, "fair": &fair, "write": &write, "shared": &shared},
		cancels: make(map[string]context.CancelFunc),
		watched: make(map[string]context.Context),
		holds:   make(map[string]hold.Impl),
		subs:    make(map[string]*fakeSubscription),
	}
	s.Notify.Log = slog.New(logHook(func(record slog.Record) {
		if record.Message == "holdfast: hold lost" {
			r.report("loss logged")
		}
	}))
	s.Scheduler.Subscribe = func(channel string) sched.Subscription {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.subs[channel] = newSubscription()
		return r.subs[channel]
	}
	r.entry.sending, r.entry.active.wake = true, make(chan struct{}, 1) // so that no real sender starts
	return r
}

// step runs an event, lets the sender decide, and returns what happened.
func (r *scenarioRun) step(event string) step {
	got, e := step{event: event}, r.entry
	for part := range strings.SplitSeq(event, " + ") {
		r.apply(part)
		synctest.Wait()
	}
	if r.inFlight == nil {
		e.lock()
		c, _ := e.nextCommandLocked(time.Now())
		e.unlock()
		if c != nil {
			r.inFlight, r.sentAt, r.sentOps = c, time.Now(), slices.Clone(c.ops)
			got.command = formatCommand(c)
		}
		synctest.Wait()
	}
	for name, ctx := range r.watched {
		if task.IsClosed(ctx.Done()) {
			r.report("context " + name + ": " + errorName(context.Cause(ctx)))
			delete(r.watched, name)
		}
	}
	e.lock()
	got.state = e.String()
	e.unlock()

	r.mu.Lock()
	defer r.mu.Unlock()
	slices.Sort(r.outcomes)
	got.outcomes, r.outcomes = strings.Join(r.outcomes, "; "), nil
	return got
}

// eventOptions are the key=value words of an event.
type eventOptions map[string]string

func (r *scenarioRun) apply(event string) {
	verb, rest, _ := strings.Cut(event, " ")
	name, rest, _ := strings.Cut(rest, " ")
	opts := make(eventOptions)
	for word := range strings.FieldsSeq(rest) {
		key, value, _ := strings.Cut(word, "=")
		opts[key] = value
	}
	ctx, label := r.t.Context(), verb+" "+name
	switch verb {
	case "lock", "try", "resume":
		r.acquire(verb, name, opts)
	case "unlock":
		h := r.hold(name)
		r.start(label, func() error { return h.Unlock(ctx) })
	case "extend":
		h, d := r.hold(name), r.duration(opts["lease"])
		r.start(label, func() error { return h.Extend(ctx, d) })
	case "detach":
		h := r.hold(name)
		r.start(label, func() error {
			_, err := h.Detach()
			return err
		})
	case "cancel":
		r.cancels[name]()
	case "watch":
		r.watched[name] = r.hold(name).Context()
	case "reply":
		r.reply(name, opts)
	case "notify":
		r.mu.Lock()
		defer r.mu.Unlock()
		require.Contains(r.t, r.subs, name)
		task.Wake(r.subs[name].wake)
	case "sleep":
		time.Sleep(r.duration(name))
	case "force":
		r.fake.lock(r.fake.plain).l.MarkLost([]string{cmp.Or(strings.Replace(name, "#", "c:go:", 1), r.entry.claim.holderID)}, "was forced open")
	case "close":
		go r.fake.close()
	default:
		r.t.Fatalf("unknown event %q", event)
	}
}

func (r *scenarioRun) acquire(verb, name string, opts eventOptions) {
	parent := r.t.Context()
	if outer := opts["in"]; outer != "" {
		parent = context.WithoutCancel(r.hold(outer).Context()) // so that the call outlives the outer hold
	}
	if id := opts["owner"]; id == "library" {
		parent = owner.WithInner(parent, owner.NewInternal())
	} else if id != "" {
		parent = owner.WithInner(parent, owner.Named(id))
	}
	ctx, cancel := context.WithTimeout(parent, cmp.Or(r.duration(opts["deadline"]), lease.Max))
	r.cancels[name] = cancel
	r.t.Cleanup(cancel)

	maxWait, fixedLease, minHold := r.duration(opts["wait"]), r.duration(opts["lease"]), r.duration(opts["minhold"])
	option := func(o *hold.Options) {
		o.Wait, o.WaitSet = maxWait, maxWait > 0
		o.Lease, o.LeaseSet = fixedLease, fixedLease > 0
		o.MinHold = minHold
	}
	l := r.fake.lock(r.kinds[opts["kind"]])
	r.start(verb+" "+name, func() (err error) {
		var h hold.Impl
		switch verb {
		case "lock":
			h, err = l.Lock(ctx, option)
		case "try":
			h, err = l.TryLock(ctx, option)
		case "resume":
			h, err = l.Resume(ctx, hold.Handle{HolderID: testHandle})
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.holds[name] = h
		return err
	})
}

// reply finishes the command in flight.
func (r *scenarioRun) reply(name string, opts eventOptions) {
	c, e := r.inFlight, r.entry
	require.NotNil(r.t, c, "no command is in flight")
	require.True(r.t, slices.Equal(r.sentOps, c.ops), "the operations of the command in flight were modified")
	r.inFlight = nil

	reply, isError := scenarioErrors[name]
	reply.SentAt = r.sentAt
	reply.Resent = reply.Resent || opts["hook"] == "retried"
	var res result
	if !isError {
		require.Contains(r.t, scenarioReplies, name)
		res.code, res.serverTime = scenarioReplies[name], serverMillis(time.Now().UnixMilli())
		res.ttl = cmp.Or(r.duration(opts["ttl"]), c.args.Lease)
		res.writerWaits = opts["writer"] == "waits"
		res.clients = sched.ParseStatus(opts["place"] + ",0,0,0")
		res.subscribers = map[string]int{"1": 1, "2": 2}[opts["subscribers"]]
		res.head = strings.Replace(opts["head"], "#", "c:go:", 1)
		res.missing = strings.Fields(strings.Replace(opts["missing"], "#", "c:go:", 1))
	}
	e.lock()
	defer e.unlock()
	if caller := opts["canceled"]; caller != "" { // the reply is handled before that caller can leave its line
		r.cancels[caller]()
	}
	e.handleReplyLocked(time.Now(), c, reply, res)
}

// start runs a call on a new goroutine, and reports its result.
func (r *scenarioRun) start(label string, call func() error) {
	go func() { r.report(label + ": " + errorName(call())) }()
}

func (r *scenarioRun) report(outcome string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes = append(r.outcomes, outcome)
}

func (r *scenarioRun) hold(name string) hold.Impl {
	r.mu.Lock()
	defer r.mu.Unlock()
	require.NotNil(r.t, r.holds[name], "%s was never granted", name)
	return r.holds[name]
}

// duration parses a duration. An empty text is 0.
func (r *scenarioRun) duration(text string) time.Duration {
	d, err := time.ParseDuration(cmp.Or(text, "0"))
	require.NoError(r.t, err)
	return d
}

func (k commandKind) String() string {
	return [...]string{
		cmdAcquire:  "acquire",
		cmdUpdate:   "update",
		cmdHandoff:  "handoff",
		cmdRelease:  "release",
		cmdTransfer: "transfer",
		cmdDequeue:  "dequeue",
		cmdLeave:    "leave",
	}[k]
}

// formatCommand prints a command's kind, holder ID, hold counts, lease and optional arguments. "replicated" marks
// an update that waits for replicas. Acquires always do.
func formatCommand(c *command) string {
	a := c.args
	words := []string{c.kind.String()}
	add := func(present bool, format string, args ...any) {
		if present {
			words = append(words, fmt.Sprintf(format, args...))
		}
	}
	add(c.kind != cmdDequeue && c.kind != cmdLeave, "%s", shortID(a.HolderID))
	if c.kind == cmdHandoff && a.ToHolderID != "" {
		add(true, "to=%s%s", strings.TrimPrefix(strings.Split(a.ToHolderID, ":")[1], noOwner), shortID(a.ToHolderID))
	}
	add(a.Writes > 0, "w%d", a.Writes)
	add(a.Reads > 0, "r%d", a.Reads)
	add(a.Lease > 0, "%v", a.Lease)
	add(a.Ticket.ID != "", "ticket=%s", shortID(a.Ticket.ID))
	add(a.Batch.Requeue, "requeue")
	add(len(a.Batch.Remove) > 0, "remove=%s", shortIDs(a.Batch.Remove))
	add(len(a.Batch.Refresh) > 0, "refresh=%s", shortIDs(a.Batch.Refresh))
	add(len(a.Batch.Join) > 0, "join=%s", shortIDs(a.Batch.Join))
	add(len(a.Batch.Leave) > 0, "leave=%s", shortIDs(a.Batch.Leave))
	add(a.Clients.Mode == sched.Take, "out of turn")
	add(a.ReservedUntil > 0, "reserve=%v", time.Until(time.UnixMilli(a.ReservedUntil)))
	add(c.kind == cmdAcquire && c.waiter.req.isResume(), "from handle")
	add(c.kind == cmdTransfer, "to handle")
	add(c.kind == cmdUpdate && c.grantsLease, "replicated")
	return strings.Join(words, " ")
}

// shortID abbreviates a holder ID to its sequence number.
func shortID(holderID string) string { return fmt.Sprintf("#%d", seqOf(holderID)) }

func shortIDs(tickets []TicketArgs) string {
	var ids []string
	for _, t := range tickets {
		ids = append(ids, shortID(t.ID))
	}
	return strings.Join(ids, ",")
}

// errorName returns the name of the most specific sentinel that err matches.
func errorName(err error) string {
	for _, known := range []struct {
		err  error
		name string
	}{
		{nil, "ok"},
		{context.Canceled, "canceled"},
		{context.DeadlineExceeded, "deadline"},
		{errs.ErrClosed, "ErrClosed"},
		{errs.ErrUncertain, "ErrUncertain"},
		{errs.ErrLost, "ErrLost"},
		{errs.ErrNotHeld, "ErrNotHeld"},
		{errs.ErrReleased, "ErrReleased"},
		{errs.ErrNotReplicated, "ErrNotReplicated"},
		{errs.ErrDenied, "ErrDenied"},
		{errs.ErrUnavailable, "ErrUnavailable"},
		{errs.ErrNotAcquired, "ErrNotAcquired"},
	} {
		if errors.Is(err, known.err) {
			return known.name
		}
	}
	return err.Error()
}

// logHook is a log handler that calls a function for every record.
type logHook func(slog.Record)

func (logHook) Enabled(context.Context, slog.Level) bool { return true }
func (h logHook) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h logHook) WithGroup(string) slog.Handler          { return h }

func (h logHook) Handle(_ context.Context, record slog.Record) error {
	h(record)
	return nil
}
