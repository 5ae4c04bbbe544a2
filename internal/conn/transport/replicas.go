package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Replicas says which replicas must acknowledge an acquisition or renewal. The zero value requires none.
type Replicas struct {
	Mode ReplicaMode
	// N and Timeout are those of FixedReplicas. Timeout is how long the server waits, in whole milliseconds.
	N       int
	Timeout time.Duration
}

// ReplicaMode is how a client chooses the number of replicas.
type ReplicaMode uint8

// The values of ReplicaMode.
const (
	NoReplicas    ReplicaMode = iota // WithoutReplicas
	KnownReplicas                    // the default; see package replicas
	FixedReplicas                    // WithReplicas
)

// waitTimeout returns the timeout of a grant's WAIT. By default that leaves two thirds of the time for a reply, because
// a WAIT that outlasts the read timeout shows nothing.
func (cfg *Config) waitTimeout() time.Duration {
	timeout := cfg.Replicas.Timeout
	if cfg.Replicas.Mode == KnownReplicas {
		timeout = min(replicas.MaxWait, cfg.Timeouts.Unavailable()/3)
	}
	return timeout
}

// Need implements script.Server.
func (s *server) Need() int {
	if s.replicas != nil {
		return s.replicas.Need()
	}
	return s.cfg.Replicas.N
}

// MayWait implements script.Server.
func (s *server) MayWait() bool {
	if s.replicas != nil {
		return !s.replicas.IsIdle(time.Now())
	}
	return s.cfg.Replicas.N > 0
}

// needsNoWait reports whether the server is known to have no replica to wait for.
func (s *server) needsNoWait() bool {
	if s.replicas != nil {
		return s.replicas.NeedsNone()
	}
	return s.cfg.Replicas.N == 0
}

// ReplicaStatus returns the state of the rule for the server of key. The client must have KnownReplicas.
func (t *Transport) ReplicaStatus(key string) replicas.Status {
	return t.serverOf(key).replicas.Status()
}

// ReplicaMode returns Config.Replicas.Mode.
func (t *Transport) ReplicaMode() ReplicaMode { return t.cfg.Replicas.Mode }

// replication is the part of a batch that concerns replicas.
type replication struct {
	need    int
	timeout time.Duration
	isProbe bool // need and timeout are its own, and the rule gets its outcome from the probe's sender
	// countAfter, unless it is nil, follows the WAIT of a probe.
	countAfter *redis.StringCmd

	seen   replicas.Batch
	err    error           // of WAIT
	grants replicas.Grants // once the rule has seen it
}

// execReplicated sends the commands of b, and then what the plans for s add.
func (t *Transport) execReplicated(ctx context.Context, pipe redis.Pipeliner, s *server, b *batch) {
	if b.replication == nil {
		b.replication = &replication{timeout: t.cfg.waitTimeout()}
		if b.class == replicated { // a plain batch may have releases, which must not wait
			b.replication.need = t.cfg.Replicas.N
		}
	}
	r, cmds := b.replication, b.cmds
	r.seen.SentAt = time.Now()
	followsRule := s.replicas != nil && !r.isProbe
	counts := b.cover.question == restarts.FullQuestion
	if followsRule {
		plan := s.replicas.Plan(r.seen.SentAt)
		if b.class == replicated {
			r.need = plan.Need
		}
		counts = counts || plan.Counts
	}
	var count *redis.StringCmd
	if counts {
		count = countCommand(ctx)
		cmds = append(cmds, count)
	}
	if b.cover.question != restarts.NoQuestion {
		b.cover.answer = questionCommand(ctx)
		cmds = append(cmds, b.cover.answer)
	}
	var wait *redis.IntCmd
	if r.need > 0 {
		// WAIT covers all earlier writes of its connection. A timeout of 0 would wait forever.
		wait = redis.NewIntCmd(ctx, "wait", r.need, max(r.timeout.Milliseconds(), 1))
		cmds = append(cmds, wait)
	}
	if r.countAfter != nil {
		cmds = append(cmds, r.countAfter)
	}
	exec(ctx, pipe, cmds)
	r.seen.RepliedAt = time.Now()
	if wait != nil {
		r.recordWait(wait)
	}
	if count != nil {
		r.seen.Count = countOf(count, r.seen.SentAt)
		r.seen.HidesCount = r.seen.Count == nil && b.hasRun() && (count.Err() == nil || IsReply(count.Err()))
	}
	if followsRule {
		t.informRule(s, b)
	}
}

// recordWait keeps the outcome of WAIT.
func (r *replication) recordWait(wait *redis.IntCmd) {
	switch r.err = Named("wait", mapConnectTimeout(wait.Err())); {
	case r.err == nil:
		r.seen.Need, r.seen.Acks = r.need, int(wait.Val())
	case errors.Is(r.err, redis.ErrClosed): // the error of another attempt, if the script has a reply
		r.err = io.ErrUnexpectedEOF
	}
}

// hasTimedOut reports whether too few replicas have acknowledged the batch. r may be nil.
func (r *replication) hasTimedOut() bool { return r != nil && r.seen.Acks < r.need }

func countCommand(ctx context.Context) *redis.StringCmd {
	return redis.NewStringCmd(ctx, "info", "replication")
}

// countOf returns the count in a reply to INFO replication, or nil if there is none, or it hides the replicas. The reply may have
// arrived although a later command of its batch has failed.
func countOf(info *redis.StringCmd, askedAt time.Time) *replicas.Count {
	count, isShown := replicas.ParseCount(info.Val())
	if !isShown {
		return nil
	}
	count.AskedAt, count.RepliedAt = askedAt, time.Now()
	return &count
}

// informRule tells the rule what a batch has shown, and starts what the rule then asks for.
func (t *Transport) informRule(s *server, b *batch) {
	r, key := b.replication, b.key
	if r.err != nil && lacksWait(r.err) {
		r.seen.LacksWait = Redact(r.err)
		r.need, r.err = 0, nil
	}
	r.seen.HasGrant = r.need > 0 && b.hasGrant()
	next := s.replicas.Observe(r.seen)
	r.grants = next.Grants
	if probe := next.Probe; probe != nil {
		t.cfg.Tasks.Go(func() { _ = t.probe(context.Background(), s, key, probe) }) // the rule has the outcome, and asks again
	}
	t.startInquiry(s, key, next.Inquiry)
	if survey := next.Survey; survey != nil {
		t.cfg.Tasks.Go(func() { t.survey(t.cfg.Tasks.Context(), s, survey) })
	}
}

// lacksWait reports whether err says that the server or proxy has no WAIT, whoever the user is.
func lacksWait(err error) bool {
	return mayConcernCommand(err) && !IsACLFailure(err) && (Unsupported(err, "wait") || hasAnyOf(replyText(err), "not support"))
}

// slowWaitErr is Err for a server whose grants may wait for a silent replica. Until the first WAIT has timed out, the client can't
// tell that from a silent server.
func (s *server) slowWaitErr() error {
	if s.replicas == nil || s.replicas.Need() == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now, c := time.Now(), &s.batches.byClass[replicated]
	isSlow := c.inFlight > 0 && max(now.Sub(c.silentSince), c.latestRoundTrip) >= slowWait
	if isSlow && now.Sub(c.silentSince) < 2*s.cfg.waitTimeout() { // by then a server that works has ended the WAIT
		return fmt.Errorf("%w, or it or the server is slow", script.ErrSilentReplica)
	}
	return nil
}

// slowWait is the time from which a batch that waits for replicas explains a call that ends without a reply.
const slowWait = 100 * time.Millisecond
