package transport

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/replicas"
	"github.com/holdfast-go/holdfast/internal/task"
)

// An inquiry asks the witnesses whether a replica is silent because of a failover. It runs in the background, because callers
// with short deadlines would never see its end.

const (
	// inquiryTick is how often an inquiry looks at what it has.
	inquiryTick = 25 * time.Millisecond
	// followInterval is the least time between two attempts to find the current primary. Each may cost that primary a connection.
	followInterval = time.Second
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

type noWitnesses struct{}

func (noWitnesses) judge(context.Context) replicas.Judge { return nil }
func (noWitnesses) close()                               {}

// startInquiry starts an inquiry if the rule of s asks for one. key is any key of s.
func (t *Transport) startInquiry(s *server, key string) {
	if s.rule.StartInquiry() {
		t.cfg.Tasks.Go(func() { t.inquire(t.cfg.Tasks.Context(), s, key) })
	}
}

func (t *Transport) inquire(ctx context.Context, s *server, key string) {
	var w witnesses = noWitnesses{}
	if t.cfg.Sentinels != nil {
		w = t.cfg.Sentinels.poll(ctx)
	} else if t.cluster != nil {
		w = &clusterWitnesses{transport: t, server: s, key: key, began: time.Now()}
	}
	defer w.close()
	began, isLogged := time.Now(), false
	for pause := time.Duration(0); task.Sleep(pause, ctx.Done()) && s.rule.ContinueInquiry(time.Now()); {
		pause = inquiryTick
		judge := w.judge(ctx)
		hasWitnesses := judge != nil
		if !hasWitnesses {
			judge = replicas.Always(replicas.Probable)
		}
		if t.cluster != nil || judge(time.Now()) == replicas.Replaced {
			t.followPrimary(s)
		}
		if !s.rule.MayLower(time.Now(), judge) {
			if verdict := judge(began); !isLogged && verdict < replicas.Probable && time.Since(began) >= replicas.LongPause {
				s.rule.LogLongPause(verdict)
				isLogged = true
			}
			continue
		}
		if s.rule.IsStale(time.Now()) && !t.isStillShort(ctx, s, key) {
			pause = followInterval / 2
			continue
		}
		if !hasWitnesses {
			task.Sleep(followPatience, t.followPrimary(s))
		}
		if t.isStillPrimary(ctx, s, key) {
			s.rule.Lower(time.Now(), judge)
		} else {
			pause = followInterval / 2
		}
	}
}

// isStillShort probes s, and reports whether too few replicas acknowledge that. A server that refuses the probe counts as short.
func (t *Transport) isStillShort(ctx context.Context, s *server, key string) bool {
	need, sentAt := s.Need(), time.Now()
	acks, err := t.sendProbe(ctx, s, key, &replication{need: need, timeout: t.cfg.waitTimeout() / 2})
	switch {
	case err != nil:
		return mayConcernCommand(err)
	case acks < need:
		s.rule.OnShortfall(acks, sentAt, time.Now())
	}
	s.rule.OnAcknowledged(acks, sentAt)
	return acks < need
}

// isStillPrimary counts the replicas of s again, and reports whether the reply is that of a primary.
func (t *Transport) isStillPrimary(ctx context.Context, s *server, key string) bool {
	if s.rule.Status().IsHidden {
		hello := newCommand(ctx, "hello")
		t.sendToNode(ctx, s, key, hello)
		got := roleOf(&hello.Cmd)
		return got == rolePrimary || got == roleHidden
	}
	askedAt, info := time.Now(), countCommand(ctx)
	t.sendToNode(ctx, s, key, info)
	count, isShown := s.recordCount(info, askedAt)
	if !isShown && mayConcernCommand(info.Err()) {
		s.rule.OnHidden(time.Now())
	}
	return count.IsPrimary
}

// sendToNode sends queries that have no key to s, ahead of the batches that wait.
func (t *Transport) sendToNode(ctx context.Context, s *server, key string, cmds ...redis.Cmder) {
	t.sendBatch(ctx, s, key, &batch{class: readOnly, isUrgent: true, needsNode: true, canceled: ctx.Done(), cmds: cmds})
}

// followPrimary makes go-redis look for the current primary in the background, and returns a channel that is closed when it has.
//
// A failover client asks a sentinel whenever it dials, and closes all its connections if the answer has changed. That is the
// only way to move a client whose subscription the sentinel refuses.
func (t *Transport) followPrimary(s *server) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, now := &s.following, time.Now()
	if f.done != nil && (!task.IsClosed(f.done) || now.Sub(f.began) < followInterval) {
		return f.done
	}
	done := make(chan struct{})
	*f = following{began: now, done: done}
	follow := func() {
		defer close(done)
		if s.reloadSlots != nil {
			s.reloadSlots()
		} else if IsFailover(s.node) {
			redial(s.node.(*redis.Client).Options())
		}
	}
	if !t.cfg.Tasks.Go(follow) {
		close(done)
	}
	return done
}

// following is the latest attempt of followPrimary.
type following struct {
	began time.Time
	done  chan struct{} // nil before the first
}

// clusterWitnesses asks a node when it last heard from the other primaries.
type clusterWitnesses struct {
	transport *Transport
	server    *server
	key       string
	began     time.Time

	nodes     replicas.Nodes
	askAt     time.Time
	isRefused bool
}

// timePerNode lengthens the interval of CLUSTER NODES in a large cluster, where that command is expensive.
const timePerNode = 5 * time.Millisecond

func (w *clusterWitnesses) judge(ctx context.Context) replicas.Judge {
	now := time.Now()
	couldDecide := w.server.rule.MayLower(now, replicas.Always(replicas.Confirmed))
	if couldDecide && !w.isRefused && !now.Before(w.askAt) {
		nodes, clock := redis.NewStringCmd(ctx, "cluster", "nodes"), redis.NewTimeCmd(ctx, "time")
		w.transport.sendToNode(ctx, w.server, w.key, nodes, clock)
		w.nodes = replicas.Nodes{}
		if nodes.Err() == nil && clock.Err() == nil {
			w.nodes = replicas.ParseNodes(nodes.Val(), now, clock.Val())
		}
		isNoCluster := hasReplyPrefix(nodes.Err(), "ERR This instance has cluster support disabled") // its slot map comes from sentinels
		w.isRefused = isNoCluster || Unsupported(nodes.Err(), "cluster") || Unsupported(clock.Err(), "time")
		w.askAt = time.Now().Add(askInterval(w.began) + time.Duration(w.nodes.Size)*timePerNode)
	}
	if w.isRefused {
		return nil
	}
	return w.nodes.Judge
}

func (*clusterWitnesses) close() {}
