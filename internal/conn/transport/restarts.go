package transport

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// This file sends the questions that package restarts asks for: in a batch of grants, just after one, or alone.

// maxFollowUps is how many questions may follow a batch. The rule decides about any run ID by then.
const maxFollowUps = 3

// cover is the part of a batch of grants that concerns restarts.
type cover struct {
	question   restarts.Question
	newHolds   restarts.Admission
	pools      restarts.Pools
	opensEnded uint32 // see conns
	answer     *redis.StringCmd
}

// plan decides whether the batch has a question.
func (c *cover) plan(s *server, opens bool) {
	c.opensEnded = s.conns.opensEnded.Load()
	c.pools = s.poolCounts()
	expected := c.pools
	if opens {
		expected = withNewConn(expected)
	}
	c.question = s.restarts.Plan(time.Now(), expected)
}

// poolsAfter returns restarts.Batch.Pools for a batch that has ended. An answer also covers the connection that its batch has
// opened. And a batch without a question hasn't used the connections that this client has opened for others meanwhile.
func (c *cover) poolsAfter(s *server, opens bool) restarts.Pools {
	after := s.poolCounts()
	openedForOthers := s.conns.opensBegun.Load() - c.opensEnded
	switch {
	case c.answer != nil && opens && after == withNewConn(c.pools):
		return after
	case c.answer != nil, after.Closed == c.pools.Closed && after.Misses-c.pools.Misses <= openedForOthers:
		return c.pools
	}
	return after
}

func withNewConn(p restarts.Pools) restarts.Pools {
	return restarts.Pools{Misses: p.Misses + 1, Closed: p.Closed, Open: p.Open + 1}
}

// poolCounts returns the counts of both pools of go-redis. A wrapper, or a cluster without a slot map, has none.
func (s *server) poolCounts() (p restarts.Pools) {
	if s.node == nil {
		return p
	}
	if stats := s.node.PoolStats(); stats != nil {
		p = restarts.Pools{Misses: stats.Misses, Closed: stats.StaleConns, Open: stats.TotalConns}
		if own := stats.PipelineStats; own != nil {
			p = restarts.Pools{Misses: p.Misses + own.Misses, Closed: p.Closed + own.StaleConns, Open: p.Open + own.TotalConns}
		}
	}
	return p
}

func questionCommand(ctx context.Context) *redis.StringCmd {
	return redis.NewStringCmd(ctx, "info", "server")
}

// coverGrants tells the rule what a batch has shown, and sets the admission of its new holds. If no answer covers those, it asks.
// The batch is still in flight, so the question can use its connection.
func (t *Transport) coverGrants(ctx context.Context, s *server, b *batch) {
	c := &b.cover
	seen := restarts.Batch{SentAt: b.sentAt, Question: c.question, Pools: c.poolsAfter(s, b.route.opens), Service: restarts.Unserved}
	if b.hasRun() {
		seen.Service = restarts.Served
	}
	var count *replicas.Count
	if b.replication != nil {
		count = b.replication.seen.Count
	}
	if c.answer != nil {
		seen.Response, seen.Answer = t.responseOf(c.answer.Val(), c.answer.Err(), seen.Service)
	}
	c.newHolds = t.observe(s, &seen, count)
	for i := 0; i < maxFollowUps && c.newHolds == restarts.Unproven && b.hasTriedNewHold() && ctx.Err() == nil; i++ {
		c.newHolds, _ = t.ask(ctx, s, func(cmds []redis.Cmder) { // after an error, the holds stay unproven
			b.route.pipeline(ctx, s.client, func(pipe redis.Pipeliner) { exec(ctx, pipe, cmds) })
		})
	}
}

// noteStarting tells the rule if the server has refused a command of b because it is starting. A call may read before it locks, so
// that concerns every batch.
func (s *server) noteStarting(b *batch) {
	isStarting := func(cmd redis.Cmder) bool {
		return cmd.Err() != nil && hasReplyPrefix(cmd.Err(), "LOADING", "CLUSTERDOWN")
	}
	if slices.ContainsFunc(b.cmds, isStarting) {
		s.restarts.OnStarting(time.Now())
	}
}

// responseOf interprets the outcome of a question. Beside a script that has run, any error reply is a refusal.
func (t *Transport) responseOf(info string, err error, service restarts.Service) (restarts.Response, restarts.Answer) {
	if LacksPermission(err, "info") && t.cfg.InfoDenied != nil {
		t.cfg.InfoDenied()
	}
	answer, ok := restarts.ParseAnswer(info)
	switch {
	case ok:
		return restarts.Answered, answer
	case err == nil, service == restarts.Served && IsReply(err), service == restarts.NoScripts && isRefusal(err):
		return restarts.Refused, answer
	case script.IsBrokenConn(err):
		return restarts.HungUp, answer
	}
	return restarts.NoResponse, answer
}

// observe passes a batch to the rule, and starts what the rule then asks for. count may be nil.
func (t *Transport) observe(s *server, seen *restarts.Batch, count *replicas.Count) restarts.Admission {
	seen.RepliedAt = time.Now()
	if count != nil {
		seen.History, seen.FormerHistory = count.History, count.FormerHistory
	}
	if seen.Response == restarts.Answered {
		s.wakeups.areNeeded.Store(seen.Answer.HasIOThreads)
	}
	next := s.restarts.Observe(seen)
	if next.ChecksHolds && t.cfg.Replaced != nil {
		t.cfg.Replaced(s)
	}
	if next.AsksAlone {
		t.askInBackground(s)
	}
	return next.NewHolds
}

// ask asks s with send, unless the rule has no question. It returns the error of a question without a response.
func (t *Transport) ask(ctx context.Context, s *server, send func([]redis.Cmder)) (restarts.Admission, error) {
	seen := restarts.Batch{SentAt: time.Now(), Pools: s.poolCounts()}
	if seen.Question = s.restarts.PlanAlone(seen.SentAt); seen.Question == restarts.NoQuestion {
		return restarts.Admitted, nil
	}
	question, info := newCommand(ctx, "info", "server"), countCommand(ctx) // go-redis doesn't retry the first
	cmds := []redis.Cmder{question}
	if seen.Question == restarts.FullQuestion {
		cmds = append(cmds, info)
	}
	send(cmds)
	text, _ := question.Val().(string)
	seen.Response, seen.Answer = t.responseOf(text, question.Err(), restarts.NoScripts)
	admission := t.observe(s, &seen, countOf(info, seen.SentAt))
	if seen.Response == restarts.Answered || seen.Response == restarts.Refused {
		return admission, nil
	}
	return admission, question.Err()
}

// asking is the goroutine that asks a server alone. There is at most one, so a server that stalls has one question to answer.
type asking struct {
	isRunning bool
	until     time.Time // no failed question is repeated after that
}

// AskAboutRestart implements script.Transport.
func (t *Transport) AskAboutRestart(key string) {
	if s := t.serverOf(key); s.node != nil {
		t.askInBackground(s)
	} else {
		t.cluster.ReloadState(context.Background())
	}
}

func (t *Transport) askInBackground(s *server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asking.until = time.Now().Add(restarts.AskInterval)
	if !s.asking.isRunning {
		s.asking.isRunning = t.cfg.Tasks.Go(func() {
			for isOver := false; !isOver; {
				isOver = s.stopAsking(t.askAlone(t.cfg.Tasks.Context(), s))
			}
		})
	}
}

// stopAsking reports whether the goroutine of askInBackground ends.
func (s *server) stopAsking(isSettled bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asking.isRunning = !isSettled && time.Now().Before(s.asking.until) && !s.isClosed()
	return !s.asking.isRunning
}

// askAlone sends one question in a batch of its own, and reports whether no other needs to follow. After a failure it closes the
// idle connections, which may all be dead, and blocks until the next question is due.
func (t *Transport) askAlone(ctx context.Context, s *server) (isSettled bool) {
	began := time.Now()
	admission, err := t.ask(ctx, s, func(cmds []redis.Cmder) {
		b := &batch{class: readOnly, isUrgent: true, isAside: true, isQuestion: true, mayOpen: true, needsNode: true, canceled: ctx.Done(), cmds: cmds}
		if s.conns.hasTLS { // or a stall would cost every idle holder a handshake
			b.timeout = timeouts.DefaultStall
		}
		t.sendBatch(ctx, s, "", b)
	})
	if err == nil {
		return admission != restarts.Unproven
	}
	if _, hasUsedConn := errors.AsType[*net.OpError](err); hasUsedConn && !isDial(err) || script.IsBrokenConn(err) {
		s.discardIdleConns(began)
	}
	if t.cluster != nil {
		t.followPrimary(s)
	}
	task.Sleep(restarts.RetryInterval, ctx.Done())
	return false
}
