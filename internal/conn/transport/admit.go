package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/restarts"
	"github.com/holdfast-go/holdfast/internal/conn/script"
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
	byRestarts := restarts.Admitted
	if c.IsNewHold {
		byRestarts = b.cover.newHolds
	}
	if b.replication == nil && byRestarts == restarts.Admitted || c.IsGrant == nil || !c.IsGrant(got.val) {
		return false
	}
	byReplicas, err := t.replicasAdmission(ctx, b.server, c.Keys[0], b.replication)
	got.objection = cmp.Or(err, objectionTo(byReplicas, byRestarts, b.replication))
	return errors.Is(got.objection, errOutdated)
}

// objectionTo returns why a grant doesn't count, or nil. r is nil only if the replicas admit the grant.
func objectionTo(byReplicas replicas.Admission, byRestarts restarts.Admission, r *replication) error {
	switch {
	case byReplicas == replicas.ActiveReplica:
		return ErrActiveReplica
	case byReplicas == replicas.Retired:
		return errRetired
	case byReplicas == replicas.Unacknowledged:
		return fmt.Errorf("%w: %d of %d have acknowledged the write; %s", script.ErrSilentReplica, r.seen.Acks, r.need, whenGivenUp)
	case byReplicas != replicas.Admitted && byReplicas != replicas.Outdated:
		return errUncounted
	case byRestarts == restarts.Unproven: // before errOutdated, because sending the grant again at once wouldn't prove it
		return errUnproven
	case byReplicas == replicas.Outdated:
		return errOutdated
	case byRestarts == restarts.Paused:
		return script.ErrRestarted
	}
	return nil
}

// replicasAdmission returns whether the replicas admit a grant, or an objection that the rule has no part in. r may be nil. A
// client's first grant may block here, until the replicas are counted.
func (t *Transport) replicasAdmission(ctx context.Context, s *server, key string, r *replication) (_ replicas.Admission, err error) {
	if s.replicas == nil && r.hasTimedOut() {
		err = &errs.NotReplicatedError{Acks: r.seen.Acks, Want: r.need, Timeout: r.timeout}
	}
	if s.replicas == nil || r == nil {
		return replicas.Admitted, err
	}
	admission, census := r.grants.Admit()
	if admission == replicas.AwaitsProbe || census != nil {
		began := time.Now()
		if census != nil {
			err = t.takeCensus(s, key, census)
		} else {
			err = t.probeFirst(ctx, s, key)
		}
		if err != nil {
			return admission, script.Pause("counting the replicas: " + Redact(err).Error()) // its class says nothing about the grant
		}
		if time.Since(began) > script.ShortTimeout {
			return admission, errCountedLate
		}
		admission, _ = r.grants.Admit()
	}
	if admission == replicas.Retired {
		t.leavePrimary(s)
	}
	return admission, nil
}

// object gives the reply of a grant the objection of s. A pause counts as a lost reply, so the caller retries. Any other objection is
// the outcome of the call.
func (t *Transport) object(reply *script.Reply, s *server, objection error) {
	reply.Err, reply.MaybeRan = objection, true
	if errors.Is(objection, script.ErrRestarted) {
		reply.Err = script.RestartError{PauseEnd: s.restarts.PauseEnd()}
	}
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
