package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/replicas"
	"github.com/holdfast-go/holdfast/internal/restarts"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A grant that the server has answered may still not count. Its caller then gets it as a lost reply, and retries or undoes it.

// These pauses usually end with the next attempt.
const (
	errUncounted   script.Pause = "the server hasn't said how many replicas it has, or is a replica itself"
	errCountedLate script.Pause = "counting the replicas has used up a part of the lease"
	errUnproven    script.Pause = "the server hasn't said whether it has restarted"
	errRetired     script.Pause = "the address still leads to a server that has been replaced as the primary"
	errOutdated    script.Pause = "the grant has waited for too few replicas"
)

const whenGivenUp = "a replica that has failed is given up within seconds, unless the primary is cut off, or most sentinels or primaries are down"

// ErrActiveReplica is the error of a grant on a server that is a replica, and accepts writes all the same.
var ErrActiveReplica = fmt.Errorf("%w: the server is an active replica, and two such nodes can both grant a lock; "+
	"use a primary with ordinary replicas, or pass WithoutReplicas to accept that", errs.ErrDenied)

// admit sets got.objection if got is a grant that doesn't count. It reports whether sending it again at once would help.
func (t *Transport) admit(ctx context.Context, c *script.Call, got *outcome) (mustResend bool) {
	b := got.sent
	if got.err != nil || b == nil {
		return false
	}
	isPaused := c.IsNewHold && b.cover.newHolds != restarts.Admitted
	if b.replication == nil && !isPaused || !isGrant(c, got.val) {
		return false
	}
	if b.replication != nil {
		got.objection = t.replicasObjection(ctx, b.server, c.Keys[0], b.replication)
	}
	switch {
	case !isPaused, got.objection != nil && !errors.Is(got.objection, errOutdated):
	case b.cover.newHolds == restarts.Unproven:
		got.objection = errUnproven
	case got.objection == nil:
		got.objection = script.ErrRestarted
	}
	return errors.Is(got.objection, errOutdated)
}

func isGrant(c *script.Call, val any) bool { return c.IsGrant != nil && c.IsGrant(val) }

// replicasObjection returns why the replicas keep a grant from counting, or nil. A client's first grant may block here, until
// they are counted.
func (t *Transport) replicasObjection(ctx context.Context, s *server, key string, r *replication) error {
	if s.replicas == nil {
		if r.hasTimedOut() {
			return &errs.NotReplicatedError{Acks: r.seen.Acks, Want: r.need, Timeout: r.timeout}
		}
		return nil
	}
	admission := s.replicas.Admit(&r.seen)
	if admission == replicas.AwaitsProbe || admission == replicas.AwaitsCensus {
		began := time.Now()
		var err error
		if admission == replicas.AwaitsProbe {
			err = t.probeFirst(ctx, s, key)
		} else {
			err = t.takeCensus(s, key)
		}
		if err != nil {
			return script.Pause("counting the replicas: " + Redact(err).Error()) // its class says nothing about the grant
		}
		if time.Since(began) > script.ShortTimeout {
			return errCountedLate
		}
		admission = s.replicas.Admit(&r.seen)
	}
	switch admission {
	case replicas.Admitted:
		return nil
	case replicas.Unacknowledged:
		return fmt.Errorf("%w: %d of %d have acknowledged the write; %s", script.ErrSilentReplica, r.seen.Acks, r.need, whenGivenUp)
	case replicas.Outdated:
		return errOutdated
	case replicas.Retired:
		t.leavePrimary(s)
		return errRetired
	case replicas.ActiveReplica:
		return ErrActiveReplica
	default:
		return errUncounted
	}
}

// object gives the reply of a grant the objection of s. A pause counts as a lost reply, so the caller retries. Any other objection is
// the outcome of the call.
func (t *Transport) object(reply *script.Reply, s *server, objection error) {
	reply.Err, reply.MaybeRan = objection, true
	switch {
	case errors.Is(objection, script.ErrPaused):
		s.recordPause()
		s.leaveIfDue()
	case errors.Is(objection, ErrActiveReplica):
		reply.Unconfirmed, reply.IsRejected, reply.PartiallyRan = true, true, true
	default:
		reply.Unconfirmed = true
		t.followPrimary(s) // the rule's inquiry does this for clients without WithReplicas
	}
}
