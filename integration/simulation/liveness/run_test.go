package liveness

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
)

const (
	poll = 5 * time.Second // the default
	// tail is how long callers may still wait after the last has arrived.
	tail = poll + 3*time.Second
)

// call is what a caller has observed.
type call struct {
	request
	client     int
	index      int           // among the client's requests
	start, end time.Duration // of the wait
	err        error
	released   time.Duration // when the release returned
	releaseErr error
}

func (c *call) granted() bool { return c.err == nil }

// history is a workload and its calls, in the order of their start.
type history struct {
	*workload
	events []event // that have happened
	calls  []*call
	ended  time.Duration // when the remaining callers were canceled
}

// fate returns the event of a client. It has at most one.
func (h *history) fate(client int) (event, bool) {
	i := slices.IndexFunc(h.events, func(e event) bool { return e.hasClient() && e.client == client })
	if i < 0 {
		return event{}, false
	}
	return h.events[i], true
}

func (c *call) String() string {
	return fmt.Sprintf("client %d wants %d (%s %v) from %v to %v, releases at %v: %v, %v",
		c.client, c.size, c.limitKind, c.limit, c.start, c.end, c.released, c.err, c.releaseErr)
}

func (h *history) String() string {
	w := h.workload
	var b strings.Builder
	fmt.Fprintf(&b, "%s, capacity %d, work %v, lease %v, for %v\n", w.kind.name, w.capacity, w.work, w.lease, w.length)
	for i, c := range w.clients {
		if len(c.requests) > 0 {
			fmt.Fprintf(&b, "  client %d: %v away, serial %v, %d requests, the first %+v\n", i, c.roundTrip, c.serial, len(c.requests), c.requests[0])
		}
	}
	for _, e := range h.events {
		fmt.Fprintf(&b, "  at %v: %s (%s, client %d, for %v)\n", e.at, e.what, e.who, e.client, e.length)
	}
	return b.String()
}

// runner runs one workload in a bubble.
type runner struct {
	*bubble.World
	t       *testing.T
	ctx     context.Context
	began   time.Time
	members []*holdfast.Client
	all     sync.WaitGroup

	mu sync.Mutex
	history
}

func run(t *testing.T, w *workload) (h *history) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r := &runner{World: bubble.New(t, 1), t: t, ctx: ctx, workload: w, ended: w.length + tail}
		r.LoadScripts()
		r.connect()
		r.began = time.Now()
		if *traceFlag {
			r.Servers[0].AfterCommand(func(command []string) { t.Log(r.now(), server.Describe(command)) })
		}
		for i := range w.clients {
			r.all.Go(func() { r.serve(i) })
		}
		for _, e := range w.events {
			r.all.Go(func() { r.cause(e) })
		}
		r.sleepUntil(r.ended)
		cancel()
		r.all.Wait()
		h = &r.history
	})
	return h
}

func (r *runner) now() time.Duration          { return time.Since(r.began) }
func (r *runner) sleepUntil(at time.Duration) { time.Sleep(at - r.now()) }

func (r *runner) open(c *holdfast.Client) primitive {
	return r.kind.open(c, "name", r.capacity, r.work)
}

// connect starts the clients. Each waits once for another name, so that its connections are open.
func (r *runner) connect() {
	const name = "warm-up"
	opts := []holdfast.Option{holdfast.WithLease(r.lease), holdfast.WithoutReports(), holdfast.WithPubSubIdleTimeout(time.Hour)}
	for i, c := range r.clients {
		member := r.Process(c.roundTrip, append(opts, holdfast.WithLabel(fmt.Sprint("client", i)))...)[0]
		r.members = append(r.members, member)
		if len(c.requests) > 0 {
			r.all.Go(func() {
				_, err := member.Latch(name).TrySetCount(r.ctx, 1)
				assert.NoError(r.t, err)
				assert.ErrorIs(r.t, member.Latch(name).TryAwait(r.ctx, holdfast.Wait(4*c.roundTrip)), holdfast.ErrNotAcquired)
			})
		}
	}
	r.all.Wait()
}

// serve makes the calls of a client, as long as it runs.
func (r *runner) serve(client int) {
	c, p := r.clients[client], r.open(r.members[client])
	for i, req := range c.requests {
		r.sleepUntil(req.at)
		r.mu.Lock()
		fate, hasFate := r.fate(client)
		r.mu.Unlock()
		switch now := r.now(); {
		case now >= r.length:
			return
		case hasFate && (fate.what != freeze || now < fate.end()):
		case c.serial:
			r.call(p, &call{request: req, client: client, index: i})
		default:
			r.all.Go(func() { r.call(p, &call{request: req, client: client, index: i}) })
		}
	}
}

// call acquires, works and releases.
func (r *runner) call(p primitive, c *call) {
	req := c.request
	c.start, c.end = r.now(), forever
	r.mu.Lock()
	r.calls = append(r.calls, c)
	r.mu.Unlock()

	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	wait := blocking
	switch req.limitKind {
	case deadline:
		ctx, cancel = context.WithTimeout(ctx, req.limit)
		defer cancel()
	case canceled:
		defer time.AfterFunc(req.limit, cancel).Stop()
	case waits:
		wait = req.limit
	case endless:
	}
	release, err := p.acquire(ctx, req.size, wait)
	r.mu.Lock()
	c.end, c.err = r.now(), err
	r.mu.Unlock()
	if err != nil || release == nil {
		return
	}
	time.Sleep(r.work)
	for _, e := range r.workload.events {
		if e.what == stall && r.now() >= e.at {
			r.sleepUntil(e.end())
		}
	}
	err = release()
	r.mu.Lock()
	defer r.mu.Unlock()
	c.released, c.releaseErr = r.now(), err
}

// cause makes an event happen.
func (r *runner) cause(e event) {
	var operator *holdfast.Client
	if e.what == force {
		r.mu.Lock()
		operator = r.Process(bubble.Instant)[0]
		r.mu.Unlock()
	}
	r.sleepUntil(e.at)
	if !r.assign(&e) {
		return
	}
	c := r.members[e.client]
	switch e.what {
	case shutdown:
		assert.NoError(r.t, c.Shutdown(context.Background()))
	case closeOnly:
		assert.NoError(r.t, c.Close())
	case kill:
		r.Kill(c)
	case freeze:
		r.Link(c).Freeze()
		time.Sleep(e.length)
		r.Link(c).Speak(0)
	case force: // as the command does it
		_, err := r.open(operator).force(context.Background())
		assert.NoError(r.t, err)
		assert.NoError(r.t, operator.Close())
	case stall:
	}
}

// assign sets the client of an event, and records the event. It returns false if no client has its role.
func (r *runner) assign(e *event) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.hasClient() {
		waitsSince, servedAt, holdsSince := map[int]time.Duration{}, map[int]time.Duration{}, map[int]time.Duration{}
		for _, c := range slices.Backward(r.calls) {
			switch {
			case c.end == forever:
				waitsSince[c.client] = c.start
			case c.granted():
				servedAt[c.client] = max(servedAt[c.client], c.end)
				if c.released == 0 {
					holdsSince[c.client] = c.end
				}
			}
		}
		best := forever
		for client, c := range r.clients {
			at, ok := time.Duration(0), len(c.requests) > 0
			switch e.who {
			case holder:
				at, ok = holdsSince[client]
			case firstWaiter:
				at, ok = waitsSince[client]
				at = max(at, servedAt[client])
			case lastServed:
				at, ok = -servedAt[client], servedAt[client] > 0
			case anyone:
			}
			if _, hasFate := r.fate(client); ok && !hasFate && at < best {
				best, e.client = at, client
			}
		}
		if best == forever {
			return false
		}
	}
	r.events = append(r.events, *e)
	return true
}
