package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
)

// world is everything that lives in one bubble.
type world struct {
	plan
	record  *record
	server  *server.Server
	leases  leases
	clients []*client
	copying sync.Mutex // late copies run one by one, so that it is clear which one made a key

	mu     sync.Mutex
	back   time.Duration  // by how much the server's clock was set back in all
	calm   bool           // no further faults begin
	faults sync.WaitGroup // that go on
}

// client is a process: one holdfast client on one go-redis client.
type client struct {
	process int // from 1 on
	link    *link.Link
	rdb     *redis.Client
	*holdfast.Client

	mu        sync.Mutex
	sent      int              // commands
	copies    map[int][][]byte // of commands, to run again behind the one of this number
	postponed []fault          // that wait for a suitable command
	since     int64            // when it was stopped; 0: it runs
	runs      chan struct{}    // closed when it goes on
}

func newWorld(p plan) (*world, error) {
	s, err := server.New()
	if err != nil {
		return nil, err
	}
	w := &world{plan: p, record: newRecord(), server: s}
	s.AfterCommand(w.checkLeasesAfter)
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
		PoolSize:                 1000, // who waits for a connection gets a timer that bubbles would share
		ConnMaxIdleTime:          w.idle,
		ContextTimeoutEnabled:    w.seed%2 == 0, // then a lone caller sends its command itself
		Protocol:                 2,
		DisableIdentity:          true, // two commands less for each connection
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	c.Client, err = holdfast.New(c.rdb, holdfast.WithLease(w.lease), holdfast.WithCommandTimeout(w.timeout), holdfast.WithFairTimeout(beat))
	return c, err
}

// name is the i-th name of this history.
func (w *world) name(i int) string { return fmt.Sprintf("%s-%d", w.kind.name, i) }

// onCommand is asked what becomes of each command.
func (w *world) onCommand(c *client, command []byte) (fate link.Fate) {
	if bytes.Contains(command, []byte("\nping\r")) || bytes.Contains(command, []byte("\nhello\r")) {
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
	w.record.say(func() string { return fmt.Sprintf("  client %d sends command %d: %s", c.process, n, describe(command)) })
	for _, f := range w.plan.faults {
		if f.client == c.process && f.nth == n {
			due = append(due, f)
		}
	}
	for _, f := range due {
		if w.begins() {
			fate = cmp.Or(f.action.do(w, c, command, f), fate)
			w.faults.Done()
		}
	}
	for _, copy := range copies {
		if w.begins() {
			w.later(time.Millisecond, func() { w.runAgain(copy) })
			w.faults.Done()
		}
	}
	return fate
}

// runAgain runs scripts that a client has sent before, on a connection of their own.
//
// Once the server's clock was set back, a numbered request that had ended is good again.
// If it had no answer its record is still there, but that of one which had may have gone:
// TCP makes no copy of that.
func (w *world) runAgain(commands []byte) {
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
			w.record.say(func() string { return "FAULT a copy runs: " + server.Describe(args) })
			w.record.copied(args)
			db, key := w.server.DB(), args[3]
			wasFree := !db.Exists(key)
			w.server.Run(args)
			switch {
			case !wasFree || !db.Exists(key):
			case w.kind.numbered || strings.HasPrefix(server.Describe(args), "acquire"):
				w.record.shut(db.TTL(key)) // until the request's end, unless its client has something to say
			default:
				w.record.report(history.Judge, fmt.Errorf("a delayed duplicate that is no acquire made the key: %s", server.Describe(args)))
			}
		}
	}
}

// describe is what a client wrote, in a few words.
func describe(commands []byte) string {
	var all []string
	for _, args := range link.Commands(commands) {
		all = append(all, server.Describe(args))
	}
	return strings.Join(all, " | ")
}

// begins reports whether a fault may begin. It then counts until Done.
func (w *world) begins() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.calm {
		w.faults.Add(1)
	}
	return !w.calm
}

// settle waits until the last fault is over, and has none begin.
func (w *world) settle() {
	w.mu.Lock()
	w.calm = true
	w.mu.Unlock()
	w.faults.Wait()
}

// later does something that belongs to a fault, after a while.
func (w *world) later(d time.Duration, do func()) {
	w.faults.Add(1)
	time.AfterFunc(d, func() {
		defer w.faults.Done()
		do()
	})
}

// during notes a fault that lasts, and calls over, if not nil, at its end.
func (w *world) during(d time.Duration, e history.Event, over func()) {
	ends := w.record.fault(e)
	w.later(d, func() {
		if over != nil {
			over()
		}
		ends()
	})
}

// stop has everybody in this process wait who asks whether it runs.
func (c *client) stop(at int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs == nil {
		c.since, c.runs = at, make(chan struct{})
	}
}

func (c *client) goOn() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs != nil {
		close(c.runs)
		c.since, c.runs = 0, nil
	}
}

// awake waits until the process runs.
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

// lastAwake is the last moment, at that one or before, at which the process ran.
func (c *client) lastAwake(at int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs != nil {
		return min(at, c.since)
	}
	return at
}

// beat is how long a waiter of a fair lock holds up the others that isn't heard of any more,
// and so does a place that a late copy has made.
const beat = 6 * time.Second

// stuck is for how long everybody may wait, longer than anything lasts.
const stuck = 20 * time.Minute

// run lets all clients work, come to their end, and looks at what they leave.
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
	for calls := -1; !over(done, stuck) && calls != w.record.calls(); { // else the check says who hangs
		calls = w.record.calls()
	}
	for _, c := range w.clients {
		w.record.report(c.process, c.shutdown())
	}
	<-done
	w.record.report(history.Judge, w.rest())
	w.server.Close()
	time.Sleep(time.Second) // for what go-redis ends in the background
}

// over waits until something is done, and reports whether it was within d.
func over(done <-chan struct{}, d time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(d):
		return false
	}
}

// shutdown ends a client.
func (c *client) shutdown() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return errors.Join(c.Shutdown(ctx), c.rdb.Close())
}
