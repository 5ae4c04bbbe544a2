package checkup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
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
	waitErr error // of a WAIT
}

// checkReplicas reports on the replicas of a primary that has accepted a write at key.
func (c checkup) checkReplicas(ctx context.Context, node redis.UniversalClient, key string, srv server) Check {
	text, err := query(ctx, c, func(ctx context.Context) (string, error) {
		return transport.Send(ctx, node, func(to redis.Cmdable) *redis.StringCmd { return to.Info(ctx, "replication") }).Result()
	})
	r := roster{err: err}
	r.Count, r.isShown = replicas.ParseCount(text)
	var acks any
	mode := c.transport.ReplicaMode()
	if mode != transport.NoReplicas {
		acks, r.waitErr = c.ask(ctx, node, "wait", replicas.AllReplicas, 1)
	}
	switch online := len(r.Online) + r.Stateless; {
	case acks == int64(replicas.AllReplicas):
		return advised(Replicas, fmt.Sprintf("WAIT %d returns %[1]d, so the server or proxy only pretends to wait, and %s", acks, failoverRisk), useTokens)
	case mode == transport.KnownReplicas:
		return c.checkReplicaRule(ctx, node, key, r)
	case mode == transport.FixedReplicas:
		return checkFixedNumber(c.svc.Runner.Server(key).Need(), online)
	case !r.isShown:
		return srv.unknown(Replicas, "INFO replication")
	case online > 0:
		return advised(Replicas, fmt.Sprintf("%d connected, but locks wait for none, so %s", online, failoverRisk),
			"omit WithoutReplicas, or protect writes with fencing tokens")
	}
	return passed(Replicas, "none connected")
}

// withReadOnlySetting adds to check whether a primary will refuse writes once a failover has made it a replica. The setting
// counts also without replicas, because one may only be disconnected.
func (c checkup) withReadOnlySetting(ctx context.Context, node redis.UniversalClient, check Check) Check {
	const setting = "replica-read-only"
	switch config, err := c.readConfig(ctx, node, setting); {
	case config[setting] == "no":
		check.addWarning(advised(Replicas, setting+" is no, so this primary can keep granting locks after a failover", "set "+setting+" yes on every server"))
	case transport.LacksPermission(err, "config"):
		check.addNote(setting+" is unknown", "allow this user CONFIG GET, or check it with CONFIG GET "+setting)
	case config[setting] == "":
		check.addNote(setting+" is unknown", "check it with CONFIG GET "+setting)
	}
	return check
}

// checkFixedNumber checks the number of WithReplicas.
func checkFixedNumber(need, online int) Check {
	if need < online {
		return advised(Replicas, fmt.Sprintf("WithReplicas waits for only %d of %d, so %s", need, online, failoverRisk),
			fmt.Sprintf("remove WithReplicas, or raise its number to %d", online))
	}
	return passed(Replicas, "enough replicas acknowledged a write").withUncheckedReplicas()
}

// withUncheckedReplicas adds what a failover could still break. The checks send no credentials to an address that a server announces.
func (c Check) withUncheckedReplicas() Check {
	c.addNote("the permissions on the replicas weren't checked", "compare ACL LIST on each replica with the primary's, because ACLs aren't replicated")
	return c
}

// checkReplicaRule checks what the rule of package replicas needs.
func (c checkup) checkReplicaRule(ctx context.Context, node redis.UniversalClient, key string, r roster) Check {
	status, online := c.transport.ReplicaStatus(key), len(r.Online)
	if !r.isShown {
		online = status.Need
	}
	switch {
	case transport.LacksPermission(r.waitErr, "wait") && r.isShown:
		return advised(Replicas, "none connected, but WAIT is denied, so locks will fail once the server has a replica", "grant +wait")
	case transport.LacksPermission(r.waitErr, "wait"):
		return advised(Replicas, "WAIT is denied, so locks wait for no replica, and "+failoverRisk, "grant +wait +info")
	case r.Stateless > 0:
		return advised(Replicas, fmt.Sprintf("%d connected, but INFO doesn't report their state, so locks wait for none, and %s",
			r.Stateless, failoverRisk), useTokens)
	case status.State == replicas.Off:
		return advised(Replicas, "the server or proxy refuses WAIT, so locks wait for no replica, and "+failoverRisk, useTokens)
	case transport.LacksPermission(r.err, "info"): // checkPersistence has the one warning about that
		detail := fmt.Sprintf("locks wait for %d, but INFO is denied, so counting them delays a client's first call", online)
		return Check{Name: Replicas, Status: Skipped, Detail: detail, Advice: "grant +info"}
	case online == 0 && !r.isShown:
		return advised(Replicas, "INFO doesn't report replicas, and none has acknowledged a write; if there are any, "+failoverRisk, useTokens)
	case online == 0:
		return passed(Replicas, "none connected")
	}
	check := c.timeReplicas(ctx, key, online)
	if c.svc.Runner.IsCluster {
		if _, err := c.ask(ctx, node, "cluster", "nodes"); transport.LacksPermission(err, "cluster") {
			check.addWarning(advised(Replicas, "CLUSTER NODES is denied"+withoutProof, "grant +cluster|nodes"))
		}
	} else if c.sentinels == nil {
		c.checkHellos(ctx, node, &check)
	}
	return check.withUncheckedReplicas()
}

// checkHellos adds to check whether a client that can't ask the sentinels can hear them. It warns only if there seem to be any,
// because a managed server has none.
func (c checkup) checkHellos(ctx context.Context, node redis.UniversalClient, check *Check) {
	const grant = "grant +pubsub|numsub +psubscribe &" + replicas.HelloChannel
	subscribers, err := query(ctx, c, func(ctx context.Context) (map[string]int64, error) {
		return transport.Send(ctx, node, func(to redis.Cmdable) *redis.MapStringIntCmd { return to.PubSubNumSub(ctx, replicas.HelloChannel) }).Result()
	})
	if transport.LacksPermission(err, "pubsub") {
		check.addNote("PUBSUB NUMSUB is denied, so the client hears no sentinels"+withoutProof, "if the server has sentinels, "+grant)
		return
	}
	if subscribers[replicas.HelloChannel] == 0 {
		check.addNote("no sentinel watches the server"+withoutProof, "before you move its address, demote the old primary or cut its connections")
		return
	}
	_, err = query(ctx, c, func(ctx context.Context) (any, error) {
		return nil, transport.ListenToHellos(ctx, node, func(_ string, now time.Time) time.Time { return now })
	})
	if err != nil {
		check.addWarning(advised(Replicas, "the client can't listen to the sentinels"+withoutProof, grant))
	} else {
		check.Detail += "; the client listens to the sentinels"
	}
}

// ask sends a command to node.
func (c checkup) ask(ctx context.Context, node redis.UniversalClient, args ...any) (any, error) {
	return query(ctx, c, func(ctx context.Context) (any, error) { return transport.SendArgs(ctx, node, args...).Result() })
}

// timeReplicas warns if one of the online replicas is silent or far away. It waits for one more replica at a time, so those that are
// behind after the last prompt step are the far ones.
func (c checkup) timeReplicas(ctx context.Context, key string, online int) Check {
	var near transport.ReplicaTiming
	var delay time.Duration
	for need := range online + 1 {
		timing, added, err := c.timeWait(ctx, key, need)
		switch {
		case err != nil:
			return blame(transport.WrapError(err))
		case timing.Acks < need:
			return advised(Replicas, fmt.Sprintf("only %d of %d acknowledged a write in time; if another%s is promoted, a lock can have two holders",
				timing.Acks, online, listed(timing.Behind)),
				"repair the silent replica (see INFO replication); if it is only far away, give it replica-priority 0")
		case added < farReplica:
			near = timing
		}
		delay = added
	}
	if delay < farReplica {
		return passed(Replicas, fmt.Sprintf("locks wait for all %d", online))
	}
	advice := "move it closer, or let it replicate from another replica"
	if c.svc.Runner.IsCluster || online == 1 {
		advice = "move it closer"
	}
	return advised(Replicas, fmt.Sprintf("a replica is far away%s: each grant waits %v for it", listed(near.Behind), delay.Round(time.Millisecond)), advice)
}

// timeWait returns how a write fares that waits for need replicas, and the least time that they add to it.
func (c checkup) timeWait(ctx context.Context, key string, need int) (timing transport.ReplicaTiming, added time.Duration, err error) {
	for trial := range replicaTrials {
		direct, err := c.transport.TimeReplicas(ctx, key, 0)
		if err != nil || need == 0 {
			return direct, 0, err
		}
		if timing, err = c.transport.TimeReplicas(ctx, key, need); err != nil || timing.Acks < need {
			return timing, 0, err
		}
		if trial == 0 || timing.Took-direct.Took < added {
			added = timing.Took - direct.Took
		}
		if added < farReplica {
			break
		}
	}
	return timing, added, nil
}

// listed returns addresses in parentheses, or nothing if there are none.
func listed(addrs []string) string {
	if len(addrs) == 0 {
		return ""
	}
	return " (" + strings.Join(addrs, ", ") + ")"
}
