package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// world is the clients, links and server of one bubble.
type world struct {
	plan
	record  *record
	server  *server.Server
	replica *server.Replica // nil unless the kind is replicated
	leases  leases
	clients []*client
	copying sync.Mutex // serializes duplicates, so that it is clear which one created a key

	mu        sync.Mutex
	back      time.Duration  // total time by which the server's clock was set back
	damaged   bool           // a fault has changed a queue of clients
	calm      bool           // no more faults start
	lastFault time.Time      // when the last delayed part of a fault ran
	faults    sync.WaitGroup // that go on
}

// client is a process: one holdfast client on one go-redis client.
type client struct {
	process int // from 1 on
	link    *link.Link
	rdb     *redis.Client
	*holdfast.Client

	mu        sync.Mutex
	sent      int              // commands
	copies    map[int][][]byte // duplicates to run after the command with this index
	postponed []fault          // that wait for a suitable command
	since     int64            // when it was paused; 0 while it runs
	runs      chan struct{}    // closed when it resumes
}

func newWorld(p plan) (*world, error) {
	s, err := server.New()
	if err != nil {
		return nil, err
	}
	w := &world{plan: p, record: newRecord(), server: s}
	s.AfterCommand(w.checkLeasesAfter)
	if p.kind.replication != unreplicated {
		w.replica = s.AddReplica(replicaLag)
	}
	var ids []string
	for i := range p.clients {
		c, err := w.newClient(i + 1)
		if err != nil {
			return nil, err
		}
		w.clients = append(w.clients, c)
		ids = append(ids, c.ID(), fmt.Sprintf("<client %d>", c.process))
	}
	w.record.short = strings.NewReplacer(ids...)
	return w, nil
}

func (w *world) newClient(process int) (c *client, err error) {
	c = &client{process: process, copies: make(map[int][][]byte)}
	r := rand.New(rand.NewPCG(w.seed, uint64(process)))
	c.link = link.New(r, w.server.Serve, func(command []byte) link.Fate { return w.onCommand(c, command) })
	if process == 1 {
		c.link.AnswersLate = w.far
	}
	c.rdb = redis.NewClient(&redis.Options{
		Dialer:                   c.link.Dial,
		PoolSize:                 1000, // waiting for a connection would use a timer that bubbles share
		ConnMaxIdleTime:          w.idle,
		ContextTimeoutEnabled:    w.seed%2 == 0, // then a lone caller sends its command itself
		Protocol:                 2,
		ReadBufferSize:           connBufferSize,
		WriteBufferSize:          connBufferSize,
		PipelineReadBufferSize:   connBufferSize,
		PipelineWriteBufferSize:  connBufferSize,
		DisableIdentity:          true, // saves two commands per connection
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	if w.hasRetryHook() {
		c.rdb.AddHook(redistest.RetryHook{})
	}
	opts := []holdfast.Option{
		holdfast.WithLease(w.lease), holdfast.WithCommandTimeout(w.timeout), holdfast.WithFairTimeout(heartbeatTimeout),
		holdfast.WithObserver(func(e holdfast.Event) {
			if found, ok := e.(holdfast.DeadlockFound); ok { // the actors take their locks in one order
				w.record.report(process, fmt.Errorf("a deadlock was reported: %v", found.Deadlock))
			}
		}),
	}
	if w.kind.replication == strict {
		opts = append(opts, holdfast.WithReplicas(1, replicaTimeout))
	}
	c.Client, err = holdfast.New(c.rdb, opts...)
	return c, err
}

// name is the i-th name of this history.
func (w *world) name(i int) string { return fmt.Sprintf("%s-%d", w.kind.name, i) }

// onCommand decides what happens to each command.
func (w *world) onCommand(c *client, command []byte) (fate link.Fate) {
	if bytes.Contains(command, []byte("\nping\r")) || bytes.Contains(command, []byte("\nhello\r")) {
		return fate
	}
	if all := link.Commands(command); len(all) == 1 && slices.Contains(all[0], inspect.ReportsName) { // faults are for the primitives
		return fate
	}
	c.mu.Lock()
	c.sent++
	n := c.sent
	copies := c.copies[n]
	var due []fault
	if len(c.postponed) > 0 { // one for each command
		due, c.postponed = append(due, c.postponed[0]), c.postponed[1:]
	}
	c.mu.Unlock()
	w.record.trace(func() string { return fmt.Sprintf("  client %d sends command %d: %s", c.process, n, describe(command)) })
	for _, f := range w.plan.faults {
		if f.client == c.process && f.nth == n {
			due = append(due, f)
		}
	}
	for _, f := range due {
		if w.tryStartFault() {
			fate = cmp.Or(f.action.do(w, c, command, f), fate)
			w.faults.Done()
		}
	}
	for _, copy := range copies {
		if w.tryStartFault() {
			w.later(time.Millisecond, func() { w.runDuplicates(copy) })
			w.faults.Done()
		}
	}
	return fate
}

// runDuplicates runs duplicates of a client's scripts on a separate connection.
//
// Setting the server's clock back makes an expired numbered request valid again. If it got no reply, its record still
// exists. The record of one that got a reply may be gone, but TCP does not duplicate such a request.
func (w *world) runDuplicates(commands []byte) {
	w.mu.Lock()
	back := w.back > 0
	w.mu.Unlock()
	if back && w.kind.numbered {
		return
	}
	w.copying.Lock()
	defer w.copying.Unlock()
	for _, args := range link.Commands(commands) {
		if server.IsScript(args) {
			w.record.trace(func() string { return "FAULT a copy runs: " + server.Describe(args) })
			w.record.duplicateRan(args)
			db, key := w.server.DB(), args[3]
			wasFree := !db.Exists(key)
			w.server.Run(args)
			switch {
			case !wasFree || !db.Exists(key):
			case w.kind.numbered || strings.HasPrefix(server.Describe(args), "acquire"):
				w.record.blockedByDuplicate(db.TTL(key)) // until the request's deadline, unless its client sends another command
			default:
				w.record.report(history.Judge, fmt.Errorf("a delayed duplicate that is no acquire made the key: %s", server.Describe(args)))
			}
		}
	}
}

// describe summarizes the commands that a client wrote.
func describe(commands []byte) string {
	var all []string
	for _, args := range link.Commands(commands) {
		all = append(all, server.Describe(args))
	}
	return strings.Join(all, " | ")
}

// tryStartFault reports whether a fault may start. If so, the fault is active until Done is called.
func (w *world) tryStartFault() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.calm {
		w.faults.Add(1)
	}
	return !w.calm
}

// settle prevents new faults and waits for the active ones to end.
func (w *world) settle() {
	w.mu.Lock()
	w.calm = true
	w.mu.Unlock()
	w.faults.Wait()
	w.mu.Lock()
	recovered := w.lastFault.Add(reconnectTime)
	w.mu.Unlock()
	time.Sleep(time.Until(recovered))
}

// reconnectTime is how long a client may need after a fault to deliver what is pending: a connection attempt, and the
// backoff after it. Before that, Shutdown may rightly return ErrUncertain, because it waits only for the command timeout.
const reconnectTime = 3 * time.Second

// later runs part of a fault after a delay.
func (w *world) later(d time.Duration, do func()) {
	w.faults.Add(1)
	time.AfterFunc(d, func() {
		defer w.faults.Done()
		do()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.lastFault = time.Now()
	})
}

// during records a fault with a duration, and calls over at its end unless that is nil.
func (w *world) during(d time.Duration, e history.Event, over func()) {
	ends := w.record.fault(e)
	w.later(d, func() {
		if over != nil {
			over()
		}
		ends()
	})
}

// postpone moves a fault to the client's next command.
func (c *client) postpone(f fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.postponed = append(c.postponed, f)
}

// pause pauses the process: its goroutines block at their next call of awake.
func (c *client) pause(at int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs == nil {
		c.since, c.runs = at, make(chan struct{})
	}
}

func (c *client) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs != nil {
		close(c.runs)
		c.since, c.runs = 0, nil
	}
}

// awake blocks while the process is paused.
func (c *client) awake() {
	for {
		c.mu.Lock()
		runs := c.runs
		c.mu.Unlock()
		if runs == nil {
			return
		}
		<-runs
	}
}

// lastAwake returns the latest time, up to the given one, at which the process was running.
func (c *client) lastAwake(at int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs != nil {
		return min(at, c.since)
	}
	return at
}

// heartbeatTimeout is how long an unresponsive waiter of a fair lock, or a ticket created by a delayed duplicate, blocks the
// others.
const heartbeatTimeout = 6 * time.Second

// pollInterval is the default of WithPollFallback.
const pollInterval = 5 * time.Second

// stuck is how long all actors may be blocked. It exceeds every lease and fault.
const stuck = 20 * time.Minute

// run runs all clients to completion and checks the final state.
func (w *world) run() {
	var all sync.WaitGroup
	for _, c := range w.clients {
		for i := range w.actors {
			a := &actor{
				world: w, client: c, worker: i + 1,
				Rand: rand.New(rand.NewPCG(w.seed, uint64(c.process)<<8|uint64(i+1))),
			}
			all.Go(a.run)
		}
	}
	done := make(chan struct{})
	go func() {
		all.Wait()
		w.settle()
		close(done)
	}()
	for calls := -1; !doneWithin(done, stuck) && calls != w.record.calls(); { // otherwise the check reports which call hangs
		calls = w.record.calls()
	}
	for _, c := range w.clients {
		w.record.report(c.process, c.shutdown())
	}
	<-done
	w.record.report(history.Judge, w.checkFinalState())
	w.server.Close()
	time.Sleep(time.Second) // lets the background goroutines of go-redis exit
}

// doneWithin waits up to d for completion, and reports whether it came in time.
func doneWithin(done <-chan struct{}, d time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(d):
		return false
	}
}

// shutdown shuts a client down.
func (c *client) shutdown() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return errors.Join(c.Shutdown(ctx), c.rdb.Close())
}

// connBufferSize replaces the buffers of 32 and 128 KiB that go-redis allocates for every dial. Clearing those took
// a tenth of a run's time.
const connBufferSize = 4096
