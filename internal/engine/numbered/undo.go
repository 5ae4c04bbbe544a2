package numbered

import (
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// The undo of an unreplicated grant must run only on a server that has the grant, however many commands later it is
// sent. See undo.lua.

const (
	verbRecall = "recall"
	// recallWords is the room that a command keeps for that operation.
	recallWords = operationWords + 1
)

// noteUnreplicated records that undos may follow for the grants of a command.
func (q *queue) noteUnreplicated(seq uint64) {
	if !slices.Contains(q.unreplicated, seq) {
		q.unreplicated = append(q.unreplicated, seq)
	}
}

// forgetUndoneLocked forgets the commands for which no undo is queued. No operation may be in flight.
func (q *queue) forgetUndoneLocked() {
	q.unreplicated = slices.DeleteFunc(q.unreplicated, func(seq uint64) bool { return q.undos[seq] == 0 })
}

// countUndoLocked changes the number of queued undos by delta, if p is the undo of an unreplicated grant.
func (q *queue) countUndoLocked(p *pendingOp, delta int) {
	if p.Undoes == 0 {
		return
	}
	if q.undos == nil {
		q.undos = make(map[uint64]int)
	}
	q.undos[p.Undoes] += delta
	if q.undos[p.Undoes] == 0 {
		delete(q.undos, p.Undoes)
	}
}

// withRecall returns the operations of a command, after the operation recall if undos are outstanding.
func (q *queue) withRecall(ops []*pendingOp) []*pendingOp {
	if len(q.unreplicated) == 0 {
		return ops
	}
	seqs := make([]string, len(q.unreplicated))
	for i, seq := range q.unreplicated {
		seqs[i] = strconv.FormatUint(seq, 10)
	}
	recall := Operation{Target: ops[0].Target, Verb: verbRecall, Args: script.ArgsOf(strings.Join(seqs, ",")), Essential: true}
	return append([]*pendingOp{{Operation: recall, canceled: true}}, ops...)
}
