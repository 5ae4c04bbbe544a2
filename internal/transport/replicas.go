package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/replicas"
	"github.com/holdfast-go/holdfast/internal/script"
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
	if s.rule != nil {
		return s.rule.Need()
	}
	return s.cfg.Replicas.N
}

// MayWait implements script.Server.
func (s *server) MayWait() bool {
	if s.rule != nil {
		return !s.rule.IsIdle(time.Now())
	}
	return s.cfg.Replicas.N > 0
}

// needsNoWait reports whether the server is known to have no replica to wait for.
func (s *server) needsNoWait() bool {
	if s.rule != nil {
		return s.rule.NeedsNone()
	}
	return s.cfg.Replicas.N == 0
}

// ReplicaStatus returns the state of the rule for the server of key. The client must have KnownReplicas.
func (t *Transport) ReplicaStatus(key string) replicas.Status { return t.serverOf(key).rule.Status() }

// ReplicaMode returns Config.Replicas.Mode.
func (t *Transport) ReplicaMode() ReplicaMode { return t.cfg.Replicas.Mode }

// replication is the part of a batch that concerns replicas.
type replication struct {
	server  *server // to which the batch was written
	need    int
	timeout time.Duration
	isProbe bool // need and timeout are its own, and the rule gets its outcome from probe
	// countAfter, unless it is nil, follows the WAIT of a probe.
	countAfter *redis.StringCmd

	sentAt time.Time
	acks   int
	err    error // of WAIT
}

// execReplicated sends the commands of b, and then what the plan for s adds.
func (t *Transport) execReplicated(ctx context.Context, pipe redis.Pipeliner, s *server, b *batch) {
	if b.replication == nil {
		b.replication = &replication{need: t.cfg.Replicas.N, timeout: t.cfg.waitTimeout()}
	}
	r, cmds := b.replication, b.cmds
	r.server, r.sentAt = s, time.Now()
	followsRule := s.rule != nil && !r.isProbe
	var count, about *redis.StringCmd
	if followsRule {
		plan := s.rule.Plan(r.sentAt)
		if b.class == replicated { // a plain batch may have releases, which must not wait
			r.need = plan.Need
		}
		if plan.Counts {
			count = countCommand(ctx)
			cmds = append(cmds, count)
		}
	}
	if (count != nil || r.need > 0) && !s.isDescribed.Load() {
		about = redis.NewStringCmd(ctx, "info", "server")
		cmds = append(cmds, about)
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
	if about != nil && (about.Val() != "" || mayConcernCommand(about.Err())) {
		s.isDescribed.Store(true)
		s.wakeups.areNeeded.Store(strings.Contains(about.Val(), "io_threads_active:1"))
	}
	if wait != nil {
		r.record(wait)
	}
	if followsRule {
		t.informRule(b, count)
	}
}

// record keeps the outcome of WAIT.
func (r *replication) record(wait *redis.IntCmd) {
	r.acks, r.err = int(wait.Val()), Named("wait", mapConnectTimeout(wait.Err()))
	if errors.Is(r.err, redis.ErrClosed) { // the error of another attempt, if the script has a reply
		r.err = io.ErrUnexpectedEOF
	}
}

func countCommand(ctx context.Context) *redis.StringCmd {
	return redis.NewStringCmd(ctx, "info", "replication")
}

// informRule tells the rule what a batch has shown, and starts what the rule then asks for. count may be nil.
func (t *Transport) informRule(b *batch, count *redis.StringCmd) {
	r, now := b.replication, time.Now()
	rule, last := r.server.rule, b.cmds[len(b.cmds)-1].(*command)
	switch {
	case r.need == 0:
	case r.err == nil && r.acks < r.need:
		rule.OnShortfall(r.acks, r.sentAt, now) // before the count, which may show that it came from an old primary
	case lacksWait(r.err):
		rule.TurnOff(now, Redact(r.err))
		r.need, r.err = 0, nil
	}
	if count != nil {
		_, isShown := r.server.recordCount(count, r.sentAt)
		if hasRun := last.Val() != nil; !isShown && hasRun && (count.Err() == nil || IsReply(count.Err())) {
			rule.OnHidden(now)
		}
	}
	t.startProbe(r.server, b.key)
	t.startInquiry(r.server, b.key)
	t.discoverSentinels(r.server)
}

// recordCount passes the reply to INFO replication to the rule. It returns false if there is none, or it hides the replicas.
// The reply may have arrived although a later command of its batch has failed.
func (s *server) recordCount(info *redis.StringCmd, askedAt time.Time) (replicas.Count, bool) {
	count, isShown := replicas.ParseCount(info.Val())
	if isShown {
		count.AskedAt, count.RepliedAt = askedAt, time.Now()
		s.rule.OnCount(count)
	}
	return count, isShown
}

// lacksWait reports whether err says that the server or proxy has no WAIT, whoever the user is.
func lacksWait(err error) bool {
	return mayConcernCommand(err) && !IsACLFailure(err) && (Unsupported(err, "wait") || hasAnyOf(replyText(err), "not support"))
}

// awaitCount makes sure that the rule knows the need, if got is a grant. It reports whether the grant must be sent again,
// because its WAIT has asked for fewer replicas. It sets the error of a grant that can't count.
func (t *Transport) awaitCount(ctx context.Context, c *script.Call, got *outcome) (mustResend bool) {
	r := got.replication
	if r == nil || r.server.rule == nil || got.err != nil || !isGrant(c, got.val) {
		return false
	}
	switch status := r.server.rule.Status(); {
	case status.State != replicas.Uncounted, status.IsActiveReplica:
	case status.IsHidden:
		began := time.Now()
		got.err = t.probeFirst(ctx, r.server, c.Keys[0])
		if got.err == nil && time.Since(began) > script.ShortTimeout {
			got.err = errCountedLate
		}
	default:
		got.err = errUncounted
	}
	return got.err == nil && r.acks >= r.need && r.acks < r.server.Need()
}

func isGrant(c *script.Call, val any) bool { return c.IsGrant != nil && c.IsGrant(val) }

// These make the caller retry a grant, like a lost reply.
var (
	errUncounted   = errors.New("the server hasn't said how many replicas it has, or is a replica itself")
	errCountedLate = errors.New("counting the replicas has used up a part of the lease; allow this user INFO to avoid that")
)

// confirmGrant gives the reply of a grant its error, if too few replicas have acknowledged it. With FixedReplicas that is the
// outcome of the call. Otherwise it counts as a lost reply, so the caller retries.
func (t *Transport) confirmGrant(reply *script.Reply, r *replication) {
	if reply.Err = r.grantError(); reply.Err == nil {
		return
	}
	reply.MaybeRan = true
	switch {
	case t.cfg.Replicas.Mode == FixedReplicas:
		reply.Unconfirmed = true
		t.followPrimary(r.server) // the rule's inquiry does this for other clients
	case errors.Is(reply.Err, ErrActiveReplica):
		reply.Unconfirmed, reply.IsRejected, reply.PartiallyRan = true, true, true
	default:
		r.server.recordPause()
	}
}

// ErrActiveReplica is the error of a grant on a server that is a replica, and accepts writes all the same.
var ErrActiveReplica = fmt.Errorf("%w: the server is an active replica, and two such nodes can both grant a lock; "+
	"use a primary with ordinary replicas, or pass WithoutReplicas to accept that", errs.ErrDenied)

// grantError returns why a grant doesn't count, or nil if enough replicas have acknowledged it.
func (r *replication) grantError() error {
	rule := r.server.rule
	if rule == nil && r.acks < r.need {
		return &errs.NotReplicatedError{Acks: r.acks, Want: r.need, Timeout: r.timeout}
	}
	if rule == nil {
		return nil
	}
	if rule.Status().IsActiveReplica {
		return ErrActiveReplica
	}
	if r.need > 0 {
		rule.OnAcknowledged(r.acks, r.sentAt)
	}
	if need := max(r.need, rule.Need()); r.acks < need {
		return fmt.Errorf("%w: %d of %d have acknowledged the write; if one has failed, it is given up within seconds, unless the primary is cut off, or most sentinels or primaries are down",
			script.ErrSilentReplica, r.acks, need)
	}
	return nil
}

// replicaErr is Err for a server whose grants wait for a silent replica. Until the first WAIT has timed out, the client can't
// tell that from a silent server.
func (s *server) replicaErr() error {
	if s.rule == nil || s.rule.Need() == 0 {
		return nil
	}
	if s.rule.Status().IsSilent {
		return fmt.Errorf("%w: it is given up within seconds, unless the primary is cut off, or most sentinels or primaries are down", script.ErrSilentReplica)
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
