package renewal

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/watchdog"
)

// renewLeases renews leases that share one lease.Renewal. It uses one script call on a single server, and one
// pipelined call per slot on a cluster. If a call is rejected as a whole, its leases are retried one by one, so
// that one bad key (an ACL, a migrating slot) doesn't make the others fail. A key that is missing from a call of
// several is also retried alone, because a sharding proxy sends the whole call to the server of its first key.
//
// It also arms the leak check of each holder that has one.
func (s *Renewer) renewLeases(ctx context.Context, leases []*watchdog.Lease) []watchdog.Result {
	return s.renewFor(ctx, leases, round{purpose: renewing, durationOf: func(int) time.Duration { return s.cfg.Lease }})
}

// purpose is why leases are sent to their Renewal.
type purpose uint8

const (
	renewing   purpose = iota
	checking           // see Check
	rechecking         // see restart.go
)

// round is one attempt for some leases.
type round struct {
	purpose purpose
	// durationOf returns what the lease with the given index is renewed for. It may be lease.CheckOnly.
	durationOf func(index int) time.Duration
}

// renewFor is renewLeases for any round.
func (s *Renewer) renewFor(ctx context.Context, leases []*watchdog.Lease, r round) []watchdog.Result {
	type callKey struct {
		slot     int
		duration time.Duration
	}
	byCall := make(map[callKey][]int) // indexes into leases
	for i, l := range leases {
		if holder, ok := l.Holder.(interface{ ArmLeakCheck() }); ok {
			holder.ArmLeakCheck()
		}
		key := callKey{duration: r.durationOf(i)}
		if s.cfg.Runner.IsCluster {
			key.slot = keys.Slot(l.Key)
		}
		byCall[key] = append(byCall[key], i)
	}
	results := make([]watchdog.Result, len(leases))
	for groups := slices.Collect(maps.Values(byCall)); len(groups) > 0; {
		groups = s.renew(ctx, leases, r, groups, results)
	}
	return results
}

// renew sends one call per group of indexes and fills in results. It returns the leases to retry alone, because
// another key of their group may have caused the failure, or sent the call to the wrong server.
func (s *Renewer) renew(
	ctx context.Context, leases []*watchdog.Lease, r round, groups [][]int, results []watchdog.Result,
) (retryAlone [][]int) {
	calls := make([]script.Call, len(groups))
	for i, group := range groups {
		var groupKeys, fields []string
		for _, n := range group {
			groupKeys, fields = append(groupKeys, leases[n].Key), append(fields, leases[n].Field)
		}
		calls[i] = leases[group[0]].Renew.(*lease.Renewal).Call(groupKeys, fields, r.durationOf(group[0]))
		calls[i].IsRecheck = r.purpose == rechecking
		if r.purpose == renewing { // replicas must acknowledge every renewal, or a partitioned old primary would keep renewing
			calls[i] = calls[i].Replicated(func(any) bool { return true })
		}
	}
	for i, reply := range s.sendRenewals(ctx, calls, leases, r.purpose) {
		group := groups[i]
		found, _ := reply.Val.([]any)
		if reply.Err == nil && len(found) != len(group) {
			reply.Err = fmt.Errorf("%w: unexpected reply %v to a renewal of %d names",
				errs.ErrUnavailable, reply.Val, len(group))
		}
		for j, n := range group {
			results[n] = watchdog.Result{Asked: reply.SentAt, Err: reply.Err}
			switch missing := len(found) == len(group) && found[j] != int64(1); {
			case missing && len(group) > 1 && s.mayBeBehindShardingProxy(leases[n].Key):
				retryAlone = append(retryAlone, []int{n})
			case missing: // whether or not replicas acknowledged
				results[n].Verdict, results[n].Err = watchdog.Gone, nil
			case reply.Err == nil:
				results[n].Verdict = watchdog.Renewed
			case len(group) > 1 && reply.MayBeKeySpecific:
				retryAlone = append(retryAlone, []int{n})
			}
		}
	}
	return retryAlone
}

// sendRenewals makes one attempt of each call. Renewals go ahead of other commands. Checks wait in the ordinary queue, because
// a late check costs no hold, and many of them would leave no connection for calls.
func (s *Renewer) sendRenewals(ctx context.Context, calls []script.Call, leases []*watchdog.Lease, p purpose) []script.Reply {
	switch p {
	case renewing:
		return s.cfg.Runner.Batch(ctx, calls, s.renewalTimeout(leases))
	case rechecking: // a dead connection must not use up the pause
		return s.cfg.Runner.Batch(ctx, calls, timeouts.Connect)
	case checking:
	}
	replies := make([]script.Reply, len(calls))
	task.Each(len(calls), len(calls), func(i int) error {
		replies[i] = s.cfg.Runner.Once(ctx, calls[i])
		return nil
	})
	return replies
}

// renewalTimeout returns the timeout for the shortest of the leases.
func (s *Renewer) renewalTimeout(leases []*watchdog.Lease) time.Duration {
	left, now := s.cfg.Lease, time.Now()
	for _, l := range leases {
		left = min(left, l.Left(now))
	}
	return timeouts.Renewal(left)
}

// mayBeBehindShardingProxy reports whether the keys of one renewal may be on different servers. On a cluster they
// share a slot. Waiting for replicas rules such a proxy out, because WAIT has no key to route by. That matters after a
// failover: each confirmation would wait for replicas, and delay the report of the loss.
func (s *Renewer) mayBeBehindShardingProxy(key string) bool {
	return !s.cfg.Runner.IsCluster && s.cfg.Runner.Server(key).Need() == 0
}
