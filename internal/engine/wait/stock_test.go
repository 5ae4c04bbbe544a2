package wait

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

const roundTrip = 2 * time.Millisecond

var clients = sched.Name{Key: name, Channel: "c"}

// stock is a fake Sender with a server that has permits. A command reaches the server after half a round trip.
type stock struct {
	*fixture
	order Order

	sending sync.Mutex // guards the rest
	batches []numbered.Batch
	running bool
	free    int64
	ttl     time.Duration // of a busy reply
	fail    func(wanted int64) error
	stall   chan struct{} // if set, replies wait until it is closed
	lastErr error
	asks    []int    // the number of requests in each command
	status  string   // the reply of the queue of clients
	modes   []string // of the operations on that queue
	undone  int64
}

// inBubble runs a test of a queue without free permits, and checks that it leaves nothing.
func inBubble(t *testing.T, order Order, test func(t *testing.T, s *stock)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &stock{fixture: newFixture(nil), order: order, ttl: -1}
		test(t, s)
		select {
		case <-s.closed:
		default:
			close(s.closed)
		}
		settle()
		s.requireIdle(t)
	})
}

// settle waits until a few commands in a row have had their replies.
func settle() { pass(5 * roundTrip) }

func pass(d time.Duration) {
	synctest.Sleep(d)
}

// with calls f with the server's state locked.
func (s *stock) with(f func()) {
	s.sending.Lock()
	defer s.sending.Unlock()
	f()
}

func (*stock) RoundTrip() time.Duration { return roundTrip }

func (*stock) WorkChanged() {}

func (s *stock) GrantDeadline(deadline time.Time) time.Time { return deadline }

func (s *stock) IsHeldBack() bool { return false }

func (*stock) ServerError() error { return nil }

func (s *stock) LastError() (err error) {
	s.with(func() { err = s.lastErr })
	return err
}

func (s *stock) Submit(b numbered.Batch) bool {
	s.with(func() {
		s.batches = append(s.batches, b)
		if !s.running {
			s.running = true
			go s.send()
		}
	})
	return true
}

func (s *stock) send() {
	for {
		var next []numbered.Batch
		s.with(func() { next, s.batches, s.running = s.batches, nil, len(s.batches) > 0 })
		if len(next) == 0 {
			return
		}
		for _, b := range next {
			b.OnReplies(s.perform(b.Build(nil, 100)))
		}
	}
}

// perform runs a command. A reply has the granted requests in Partial, and the free permits in N.
func (s *stock) perform(ops []numbered.Operation) (replies []numbered.Reply) {
	if len(ops) == 0 {
		return nil
	}
	sentAt := time.Now()
	time.Sleep(roundTrip / 2)
	var stall chan struct{}
	s.with(func() {
		asked, refused := 0, false
		for _, op := range ops {
			reply := numbered.Reply{SentAt: sentAt}
			texts := slices.Collect(op.Args.All())
			if op.Verb == "settle" {
				reply.Detail = s.status
				s.modes, replies = append(s.modes, strings.Fields(string(texts[1]))[0]), append(replies, reply)
				continue
			}
			args := texts[len(texts)-3:]
			n, count, follows := numberOf(args[0]), int(numberOf(args[1])), numberOf(args[2]) == 1
			if s.fail != nil {
				reply.Err = s.fail(n)
			}
			if reply.Err == nil && (!follows || !refused) {
				reply.Partial = min(count, int(s.free/n))
				s.free -= n * int64(reply.Partial)
				refused = reply.Partial < count
			}
			reply.N = s.free
			asked, replies = asked+count, append(replies, reply)
		}
		s.asks, stall = append(s.asks, asked), s.stall
	})
	time.Sleep(roundTrip / 2)
	if stall != nil {
		<-stall
	}
	return replies
}

// request returns a blocking request for n permits.
func (s *stock) request(n int64) Request {
	return Request{Name: name, Key: name, Order: s.order, Clients: clients, Wanted: n, Blocking: true, Sender: s, Acquirer: acquirer{s}}
}

func numberOf(text []byte) int64 {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

type acquirer struct{ stock *stock }

func (acquirer) Acquire(a *Attempt) numbered.Operation {
	return numbered.Operation{Verb: "acquire", Args: script.ArgsOf(a.Wanted, a.Count, a.Follows)}
}

func (q acquirer) Decode(_ *Attempt, reply numbered.Reply) Result {
	result := Result{Granted: reply.Partial, Busy: Outcome{Free: reply.N}}
	q.stock.with(func() { result.Busy.TTL = q.stock.ttl })
	return result
}

func (acquirer) Undo(a *Attempt, from, to int) numbered.Operation {
	return numbered.Operation{Args: script.ArgsOf(a.Wanted * int64(to-from))}
}

func (s *stock) Undo(_ string, op numbered.Operation, then func()) {
	s.with(func() {
		n := numberOf(slices.Collect(op.Args.All())[0])
		s.free += n
		s.undone += n
	})
	then()
}

func (s *stock) enqueue(ctx context.Context, r Request) *call {
	return s.run(func() error {
		_, err := s.Enqueue(ctx, r)
		return err
	})
}

// wants starts a blocking request for each size, in order.
func (s *stock) wants(ctx context.Context, sizes ...int64) (calls []*call) {
	for _, n := range sizes {
		calls = append(calls, s.enqueue(ctx, s.request(n)))
	}
	return calls
}

// tries starts a request with a Wait.
func (s *stock) tries(ctx context.Context, n int64, wait time.Duration) *call {
	r := s.request(n)
	r.Blocking, r.Wait = false, wait
	return s.enqueue(ctx, r)
}

// addSilently adds permits without a message.
func (s *stock) addSilently(n int64) { s.with(func() { s.free += n }) }

// add adds permits, publishes a message, and waits until the queue has reacted.
func (s *stock) add(n int64) {
	s.addSilently(n)
	s.publish()
	settle()
}

// takeAsks returns the number of requests in each command since the last call.
func (s *stock) takeAsks() (asks []int) {
	s.with(func() { asks, s.asks = s.asks, nil })
	return asks
}

// granted returns the indexes of the calls that have succeeded.
func granted(calls ...*call) (indexes []int) {
	for i, c := range calls {
		if c.done() && c.err == nil {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
