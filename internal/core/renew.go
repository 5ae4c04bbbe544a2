package core

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Renew asks for a fresh lease for each of ls, which share their way of
// renewing: in one script call on a single server, in one per slot, pipelined,
// on a cluster. A call that is refused as a whole is asked name by name, so
// that one bad name (an ACL, a slot that moves) doesn't cost the others theirs.
// A holder that wants to know that it has lasted so long is told.
func (s *Services) Renew(ctx context.Context, ls []*watchdog.Lease) []watchdog.Result {
	bySlot := make(map[int][]int) // places in ls
	for i, l := range ls {
		if holder, ok := l.Holder.(interface{ ArmLeakCheck() }); ok {
			holder.ArmLeakCheck()
		}
		slot := 0
		if s.Runner.Cluster() {
			slot = keys.Slot(l.Key)
		}
		bySlot[slot] = append(bySlot[slot], i)
	}
	results := make([]watchdog.Result, len(ls))
	for groups := slices.Collect(maps.Values(bySlot)); len(groups) > 0; {
		groups = s.renew(ctx, ls, groups, results)
	}
	return results
}

// renew sends one call a group, fills in results, and returns the places, one
// each, that were refused because of the company they were in.
func (s *Services) renew(ctx context.Context, ls []*watchdog.Lease, groups [][]int, results []watchdog.Result) (refused [][]int) {
	calls := make([]script.Call, len(groups))
	for i, g := range groups {
		var ks, fields []string
		for _, n := range g {
			ks, fields = append(ks, ls[n].Key), append(fields, ls[n].Field)
		}
		// A renewal that replicas don't confirm is none: an old master that was cut off would go on "renewing".
		calls[i] = ls[g[0]].Renew.(*lease.Renewal).Call(ks, fields, s.Lease).Replicated(func(any) bool { return true })
	}
	for i, reply := range s.Runner.Batch(ctx, calls) {
		g := groups[i]
		there, _ := reply.Val.([]any)
		if reply.Err == nil && len(there) != len(g) {
			reply.Err = fmt.Errorf("%w: unexpected reply %v to a renewal of %d names", errs.ErrUnavailable, reply.Val, len(g))
		}
		for j, n := range g {
			results[n] = watchdog.Result{Asked: reply.SentAt, Err: reply.Err}
			switch {
			case len(there) == len(g) && there[j] != int64(1): // whether replicas have that is no matter
				results[n].Verdict, results[n].Err = watchdog.Gone, nil
			case reply.Err == nil:
				results[n].Verdict = watchdog.Renewed
			case len(g) > 1 && script.MayBeKeySpecific(reply.Err):
				refused = append(refused, []int{n})
			}
		}
	}
	return refused
}

// EmitRenewal tells what became of a renewal that was answered or not. A lease
// that is gone is told as a loss. The event is queued, and dropped if the observer is far behind.
func (s *Services) EmitRenewal(l *watchdog.Lease, r watchdog.Result) {
	subject := hold.Subject{Name: l.Name, Kind: l.Kind, Owner: l.Field, Permits: 1, Context: context.Background()}
	switch r.Verdict {
	case watchdog.Renewed:
		e := hold.Renewed{Subject: subject, Until: l.Deadline()}
		s.events.TryAdd(func() { s.Emit(e) })
	case watchdog.Unknown:
		e := hold.RenewalFailed{Subject: subject, Err: r.Err, Until: l.Deadline()}
		s.events.TryAdd(func() { s.Emit(e) })
	case watchdog.Gone:
	}
}
