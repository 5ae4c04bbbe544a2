package rlimiter

import (
	"cmp"
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// maxAllowed is how many requests one operation can grant; see acquire.lua. It can refuse any number.
const maxAllowed = 1000

// allowClass identifies calls of Allow that are interchangeable.
type allowClass struct {
	key, defaultText string
	n                int64
}

// allowQueues combines a client's concurrent calls of Allow. A call that finds no other of its class sends its own
// operation. Those that arrive meanwhile queue, and one operation decides them all.
//
// Unlike a queue of package wait, it stops retrying when its callers have left. A server has a limiter for each of its
// users, and must not accumulate work for all of them during an outage.
type allowQueues struct {
	mu     sync.Mutex
	queues map[allowClass]*allowQueue // those with an operation in flight
}

// allowQueue is the calls of one class. allowQueues.mu guards it.
type allowQueue struct {
	calls  list.List          // of *allowCall, in order of arrival
	asked  int                // how many of the first calls the operation in flight is for
	cancel context.CancelFunc // of that operation

	repliedAt time.Time // when an operation last succeeded
}

// allowCall is a queued call.
type allowCall struct {
	item    *list.Element
	isAsked bool

	done     chan struct{} // closed when decision and err are set
	decision Decision
	err      error
}

func (l *Limiter) allowQueues() *allowQueues {
	return core.StateOf(l.obj.Svc, func() *allowQueues { return &allowQueues{queues: make(map[allowClass]*allowQueue)} })
}

// decide blocks until a request for n permits is decided, ctx is canceled, or its queue has had no reply for the
// command timeout.
func (s *allowQueues) decide(ctx context.Context, l *Limiter, n int64) (Decision, error) {
	svc, class := l.obj.Svc, allowClass{l.obj.RedisKey(), l.defaultText, n}
	if ctx.Err() != nil {
		return Decision{}, svc.CanceledError(ctx, opAcquire, l.Name(), nil)
	}
	q, call := s.join(class)
	if call == nil {
		var site hold.CallSite
		if l.defaultText != "" { // only a default can differ from the stored rate
			site = hold.CallSiteAt(2) // skip Allow
		}
		a, err := l.allow(ctx, site, n, 1)
		if !s.removeIfEmpty(class) {
			s.distribute(q, a, err) // no call is assigned yet, so it only records the reply
			svc.Drain.BeginRequest()
			serve := func() {
				defer svc.Drain.EndRequest()
				s.serve(task.WithProgress(context.Background(), task.Progress(ctx)), l, site, class, q)
			}
			if !svc.Tasks.Go(serve) {
				serve() // fails the calls with ErrClosed
			}
		}
		if err != nil {
			return Decision{}, err
		}
		return a.decision(0), nil
	}
	var cause error
	for left := svc.CommandTimeout; left > 0 && ctx.Err() == nil; {
		select {
		case <-call.done:
			return call.decision, call.err
		case <-ctx.Done():
		case <-time.After(left):
		}
		cause = svc.Numbered.LastError(svc.Numbered.Target(class.key, limiterScript))
		left = time.Until(svc.Postpone(class.key, s.lastReply(q).Add(svc.CommandTimeout), cause))
	}
	left, wasAsked := s.leave(q, call)
	if !left {
		return call.decision, call.err
	}
	if ctx.Err() != nil {
		cause = svc.Runner.CanceledError(ctx, cmp.Or(cause, svc.Runner.Server(class.key).Err()))
	}
	return Decision{}, errs.Failed(opAcquire, l.Name(), cmp.Or(cause, script.ErrNoReply), wasAsked)
}

// join queues a call. If the class has no queue, it creates an empty one and returns no call. The caller then owns the
// queue, and must remove or serve it.
func (s *allowQueues) join(class allowClass) (*allowQueue, *allowCall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[class]
	if q == nil {
		q = &allowQueue{}
		s.queues[class] = q
		return q, nil
	}
	call := &allowCall{done: make(chan struct{})}
	call.item = q.calls.PushBack(call)
	return q, call
}

// leave removes a call, unless it is decided. The last call of the operation in flight cancels it.
func (s *allowQueues) leave(q *allowQueue, call *allowCall) (left, wasAsked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if call.item == nil {
		return false, false
	}
	q.calls.Remove(call.item)
	if call.isAsked {
		q.asked--
		if q.asked == 0 {
			q.cancel()
		}
	}
	return true, call.isAsked
}

func (s *allowQueues) lastReply(q *allowQueue) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return q.repliedAt
}

func (s *allowQueues) removeIfEmpty(class allowClass) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isEmpty := s.queues[class].calls.Len() == 0
	if isEmpty {
		delete(s.queues, class)
	}
	return isEmpty
}

// serve sends operations until the queue is empty, and then removes it.
func (s *allowQueues) serve(base context.Context, l *Limiter, site hold.CallSite, class allowClass, q *allowQueue) {
	for !s.removeIfEmpty(class) {
		ctx, cancel := context.WithCancel(base)
		if count := s.ask(q, cancel); count > 0 {
			a, err := l.allow(ctx, site, class.n, min(count, maxAllowed))
			s.distribute(q, a, err)
		}
		cancel()
	}
}

// ask assigns all queued calls to the next operation, and returns their number.
func (s *allowQueues) ask(q *allowQueue, cancel context.CancelFunc) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	for item := q.calls.Back(); q.asked < q.calls.Len(); item = item.Prev() {
		item.Value.(*allowCall).isAsked = true
		q.asked++
	}
	q.cancel = cancel
	return q.asked
}

// distribute completes the calls that this reply or error decides. The other calls wait for the next command.
func (s *allowQueues) distribute(q *allowQueue, a allowance, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		q.repliedAt = time.Now()
	}
	for i := 0; q.asked > 0 && (err != nil || i < a.granted || a.isRefusal()); i++ {
		call := q.calls.Remove(q.calls.Front()).(*allowCall)
		q.asked--
		call.item, call.err = nil, err
		if err == nil {
			call.decision = a.decision(i)
		}
		close(call.done)
	}
}
