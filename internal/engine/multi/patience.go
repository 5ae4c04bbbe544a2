package multi

import (
	"cmp"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
)

// A patient round waits for a busy member while it holds the earlier ones, which delays their other callers. Many calls can
// do that one after the other, so a round is patient only where that is likely to succeed.

const (
	// maxPatience is the longest that a round waits while it holds members.
	maxPatience = time.Second
	// turnsOfPatience is how much longer than the call's earlier wait for a member a patient wait may be.
	turnsOfPatience = 3
	// pauseFactor is for how many times the length of a futile wait a client isn't patient with that member.
	pauseFactor = 30
)

// multiHistory is what a call has learned in its rounds.
type multiHistory struct {
	start  time.Time
	rounds int // that have failed
	// turns has the members after the first that were busy. The value is how long the call's latest wait for the member took,
	// while it held nothing, or 0 if there was none.
	turns map[int]time.Duration
}

func (h *multiHistory) foundBusy(member int) { h.tookTurn(member, h.turns[member]) }

func (h *multiHistory) tookTurn(member int, d time.Duration) {
	if member == 0 { // no round is patient with it, and the usual call needs no map
		return
	}
	if h.turns == nil {
		h.turns = make(map[int]time.Duration)
	}
	h.turns[member] = d
}

// planAfter returns the plan of the round that follows a failed one. failed is as for multiRound.run.
//
// Usually a round waits for the member that has failed. After two rounds, every other one is patient. But the call must first
// have had a turn at each member that it has found busy, so that it holds nothing while one of them is held for minutes.
func (h *multiHistory) planAfter(failed *composite.Member) roundPlan {
	mayBePatient := h.rounds >= 2 && h.rounds%2 == 0
	switch {
	case !mayBePatient && failed == nil:
		return roundPlan{}
	case !mayBePatient:
		return roundPlan{lead: failed.Index, awaitsLead: true}
	}
	for member, turn := range h.turns {
		if turn == 0 || turn > maxPatience {
			return roundPlan{lead: member, awaitsLead: true}
		}
	}
	return roundPlan{awaitsLead: true, isPatient: true}
}

// patienceFor returns how long the round may wait for member i, which isn't its lead. That is 0 unless the round is patient.
func (r *multiRound) patienceFor(i int) time.Duration {
	if !r.isPatient {
		return 0
	}
	if core := r.members[i].Core(); core != nil && core.IsPatiencePaused() {
		return 0
	}
	total := min(r.since.Sub(r.history.start), maxPatience)
	if r.call.Opts.LeaseSet {
		total = min(total, r.call.Opts.Lease/3)
	}
	left := min(total-time.Since(r.since), turnsOfPatience*r.history.turns[i])
	if !r.call.Deadline.IsZero() {
		left = min(left, time.Until(r.call.Deadline))
	}
	return left
}

// patientWait is the wait of a patient round for one member.
type patientWait struct {
	start  time.Time
	holder string // at its first attempt
}

func (w *patientWait) noteBusy(busy *errs.NotAcquiredError) { w.holder = busy.Holder }

// pauseIfFutile pauses the client's patience with m if one holder has kept it for the whole wait, which ended with err. That
// holder may be waiting for a member of this round, because it nests the locks in another order. More such waits would stall
// them all. The holds of one time slice can share a holder ID, so a wait within one slice may count as futile too.
func (r *multiRound) pauseIfFutile(m composite.Member, w *patientWait, err error) {
	waited := time.Since(w.start)
	isFutile := errors.Is(err, errs.ErrNotAcquired) && cmp.Or(errs.HolderIn(err), w.holder) == w.holder
	wasCutShort := r.call.DeadlinePassed() || waited < w.start.Sub(r.since) // earlier members have used most of the patience
	if isFutile && !wasCutShort && m.Core() != nil {
		m.Core().PausePatience(pauseFactor * waited)
	}
}
