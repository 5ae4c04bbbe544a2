package transport

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
)

// An inquiry asks the witnesses whether a replica is silent because of a failover. It runs in the background, because callers
// with short deadlines would never see its end.

const (
	// inquiryTick is how often an inquiry looks at what it has.
	inquiryTick = 25 * time.Millisecond
	// followPatience is how long a client without witnesses waits for such an attempt. Its sentinel may hang, and a go-redis
	// client without ContextTimeoutEnabled then takes longer than a lease.
	followPatience = 300 * time.Millisecond
)

// askInterval returns the time between two questions to a witness. A pause that has lasted for seconds is a partition or a
// failover, which a fleet must not make worse.
func askInterval(began time.Time) time.Duration {
	if time.Since(began) < 3*time.Second {
		return 100 * time.Millisecond
	}
	return 500 * time.Millisecond
}

// witnesses is the source of the verdicts of one inquiry.
type witnesses interface {
	// judge returns what they have said so far, or nil if there are none, or they refuse to answer.
	judge(ctx context.Context) replicas.Judge
	close()
}

// startInquiry runs an inquiry in the background, unless it is nil. key is any key of s.
func (t *Transport) startInquiry(s *server, key string, inquiry *replicas.Inquiry) {
	if inquiry != nil {
		t.cfg.Tasks.Go(func() { t.inquire(t.cfg.Tasks.Context(), s, key, inquiry) })
	}
}

func (t *Transport) inquire(ctx context.Context, s *server, key string, inquiry *replicas.Inquiry) {
	var w witnesses
	began, canAsk := time.Now(), t.cfg.Sentinels != nil || t.cluster != nil
	switch {
	case t.cfg.Sentinels != nil:
		w = t.cfg.Sentinels.poll(ctx)
	case t.cluster != nil:
		w = &clusterWitnesses{transport: t, server: s, key: key, inquiry: inquiry, began: began}
	default:
		w = t.newHelloWitnesses(s, inquiry)
	}
	defer w.close()
	for pause := time.Duration(0); task.Sleep(pause, ctx.Done()); {
		pause = inquiryTick
		judge := w.judge(ctx)
		hasWitnesses := judge != nil
		if !hasWitnesses {
			judge = replicas.Always(replicas.Probable)
		}
		step := inquiry.Next(time.Now(), judge)
		switch verdict := judge(began); {
		case step == replicas.Finish:
		case !canAsk && (verdict == replicas.Replaced || verdict == replicas.Unconfirmed && time.Since(began) > replicas.HelloTime):
			t.leavePrimary(s)
		case t.cluster != nil, verdict == replicas.Replaced:
			t.followPrimary(s)
		}
		switch step {
		case replicas.Finish:
			return
		case replicas.Listen:
		case replicas.Reprobe:
			need := s.Need()
			got := t.sendRuleProbe(ctx, s, key, need)
			inquiry.OnProbe(need, got)
			if got.Outcome == replicas.ProbeFailed {
				pause = followInterval / 2
			}
		case replicas.Recount:
			if !hasWitnesses || !canAsk {
				task.Sleep(followPatience, t.followPrimary(s))
			}
			if !t.recount(ctx, s, key, inquiry, judge) {
				pause = followInterval / 2
			}
		}
	}
}

// recount runs the step Recount, and reports whether the reply is that of a primary.
func (t *Transport) recount(ctx context.Context, s *server, key string, inquiry *replicas.Inquiry, judge replicas.Judge) bool {
	if !s.replicas.Status().IsHidden {
		askedAt, info := time.Now(), countCommand(ctx)
		t.sendToNode(ctx, s, key, info)
		if count := countOf(info, askedAt); count != nil {
			return inquiry.OnRecount(time.Now(), count, judge)
		}
		if !mayConcernCommand(info.Err()) {
			return false
		}
	}
	hello := newCommand(ctx, "hello")
	t.sendToNode(ctx, s, key, hello)
	got := roleOf(&hello.Cmd)
	return (got == rolePrimary || got == roleHidden) && inquiry.OnRecount(time.Now(), nil, judge)
}

// sendToNode sends queries that have no key to s, ahead of the batches that wait.
func (t *Transport) sendToNode(ctx context.Context, s *server, key string, cmds ...redis.Cmder) {
	t.sendBatch(ctx, s, key, &batch{class: readOnly, isUrgent: true, needsNode: true, canceled: ctx.Done(), cmds: cmds})
}

// sendAside is sendToNode for queries whose replies are no progress of the calls.
func (t *Transport) sendAside(ctx context.Context, s *server, cmds ...redis.Cmder) {
	t.sendBatch(ctx, s, "", &batch{class: readOnly, isUrgent: true, isAside: true, needsNode: true, canceled: ctx.Done(), cmds: cmds})
}

// clusterWitnesses asks a node when it last heard from the other primaries.
type clusterWitnesses struct {
	transport *Transport
	server    *server
	key       string
	inquiry   *replicas.Inquiry
	began     time.Time

	nodes     replicas.Nodes
	askAt     time.Time
	isRefused bool
}

// timePerNode lengthens the interval of CLUSTER NODES in a large cluster, where that command is expensive.
const timePerNode = 5 * time.Millisecond

func (w *clusterWitnesses) judge(ctx context.Context) replicas.Judge {
	now := time.Now()
	if w.inquiry.CouldDecide(now) && !w.isRefused && !now.Before(w.askAt) {
		nodes, clock := redis.NewStringCmd(ctx, "cluster", "nodes"), redis.NewTimeCmd(ctx, "time")
		w.transport.sendToNode(ctx, w.server, w.key, nodes, clock)
		w.nodes = replicas.Nodes{}
		if nodes.Err() == nil && clock.Err() == nil {
			w.nodes = replicas.ParseNodes(nodes.Val(), now, clock.Val())
		}
		w.isRefused = isNoCluster(nodes.Err()) || Unsupported(nodes.Err(), "cluster") || Unsupported(clock.Err(), "time")
		w.askAt = time.Now().Add(askInterval(w.began) + time.Duration(w.nodes.Size)*timePerNode)
	}
	if w.isRefused {
		return nil
	}
	return w.nodes.Judge
}

func (*clusterWitnesses) close() {}
