package checkup

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/replicas"
	"github.com/holdfast-go/holdfast/internal/transport"
)

const (
	// farReplica is how much a replica may add to a grant without a warning. Zones of one region are much closer.
	farReplica = 20 * time.Millisecond
	// replicaTrials is how often a far replica is timed, because one slow reply may be a pause of this process.
	replicaTrials = 5

	failoverRisk = "a failover can give a lock two holders"
	useTokens    = "if the server can fail over, protect writes with fencing tokens"
	withoutProof = ", so a manual failover or a partition of over 2 s can give a lock two holders"
)

// roster is a server's reply to INFO replication.
type roster struct {
	replicas.Count
	isShown bool  // otherwise Count is empty
	err     error // of the command
}

// checkReplicas reports on the replicas of a primary that has accepted a write at key.
func (c checkup) checkReplicas(ctx context.Context, node redis.UniversalClient, key string, srv server) Check {
	text, err := query(ctx, c, func(ctx context.Context) (string, error) {
		return transport.Send(ctx, node, func(to redis.Cmdable) *redis.StringCmd { return to.Info(ctx, "replication") }).Result()
	})
	r := roster{err: err}
	r.Count, r.isShown = replicas.ParseCount(text)
	switch online := len(r.Online) + r.Stateless; {
	case c.transport.ReplicaMode() == transport.KnownReplicas:
		return c.checkReplicaRule(ctx, node, key, r)
	case c.transport.ReplicaMode() == transport.FixedReplicas:
		return passed(Replicas, "enough replicas acknowledged a write")
	case !r.isShown:
		return srv.unknown(Replicas, "INFO replication")
	case online > 0:
		return advised(Replicas, fmt.Sprintf("%d connected, but locks wait for none, so %s", online, failoverRisk),
			"omit WithoutReplicas, or protect writes with fencing tokens")
	}
	return passed(Replicas, "none connected")
}

// checkReplicaRule checks what the rule of package replicas needs.
func (c checkup) checkReplicaRule(ctx context.Context, node redis.UniversalClient, key string, r roster) Check {
	status, online := c.transport.ReplicaStatus(key), len(r.Online)
	if !r.isShown {
		online = status.Need
	}
	waitErr := c.ask(ctx, node, "wait", 0, 1)
	switch {
	case transport.LacksPermission(waitErr, "wait") && r.isShown:
		return advised(Replicas, "none connected, but WAIT is denied, so locks will fail once the server has a replica", "grant +wait")
	case transport.LacksPermission(waitErr, "wait"):
		return advised(Replicas, "WAIT is denied, so locks wait for no replica, and "+failoverRisk, "grant +wait +info")
	case r.Stateless > 0:
		return advised(Replicas, fmt.Sprintf("%d connected, but INFO doesn't report their state, so locks wait for none, and %s",
			r.Stateless, failoverRisk), useTokens)
	case status.State == replicas.Off:
		return advised(Replicas, "the server or proxy refuses WAIT, so locks wait for no replica, and "+failoverRisk, useTokens)
	case transport.LacksPermission(r.err, "info"):
		return advised(Replicas, fmt.Sprintf("locks wait for %d, but INFO is denied, so counting them delays a client's first call", online), "grant +info")
	case online == 0 && !r.isShown:
		return advised(Replicas, "INFO doesn't report replicas, and none has acknowledged a write; if there are any, "+failoverRisk, useTokens)
	case online == 0:
		return passed(Replicas, "none connected")
	}
	check := c.timeReplicas(ctx, key, online)
	if c.svc.Runner.IsCluster {
		if transport.LacksPermission(c.ask(ctx, node, "cluster", "nodes"), "cluster") {
			check.addWarning(advised(Replicas, "CLUSTER NODES is denied"+withoutProof, "grant +cluster|nodes"))
		}
	} else if c.sentinels == nil { // no warning, because a managed server has no sentinels to ask
		check.Detail += "; the client can't ask sentinels" + withoutProof
		check.Advice = cmp.Or(check.Advice, "if the server has sentinels, pass a redis+sentinel:// URL to Open")
	}
	return check
}

// ask sends a command to node, and returns only its error.
func (c checkup) ask(ctx context.Context, node redis.UniversalClient, args ...any) error {
	_, err := query(ctx, c, func(ctx context.Context) (any, error) { return transport.SendArgs(ctx, node, args...).Result() })
	return err
}

// timeReplicas warns if one of the online replicas is silent or far away.
func (c checkup) timeReplicas(ctx context.Context, key string, online int) Check {
	var least time.Duration
	for trial := range replicaTrials {
		_, direct, directErr := c.transport.TimeReplicas(ctx, key, 0)
		acks, took, err := c.transport.TimeReplicas(ctx, key, online)
		if err = cmp.Or(directErr, err); err != nil {
			return blame(transport.WrapError(err))
		}
		if acks < online {
			return advised(Replicas, fmt.Sprintf("only %d of %d acknowledged a write in time; if another is promoted, a lock can have two holders", acks, online),
				"repair the silent replica (see INFO replication); if it is only far away, give it replica-priority 0")
		}
		if trial == 0 || took-direct < least {
			least = took - direct
		}
		if least < farReplica {
			return passed(Replicas, fmt.Sprintf("locks wait for all %d", online))
		}
	}
	return advised(Replicas, fmt.Sprintf("a replica is far away: each grant waits %v for it", least.Round(time.Millisecond)),
		"if it is never promoted, WithReplicas with the number of near replicas is faster, but less safe")
}
