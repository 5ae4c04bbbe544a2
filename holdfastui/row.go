package holdfastui

import (
	"slices"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// status orders names by how much attention they need.
type status int

const (
	statusIdle status = iota
	statusHeld
	statusWaitedFor
	statusMayBeStuck // it has waiters, and its holds have no known age
	statusBrokenJob  // it is failing or overdue
	statusPossibleDeadlock
	statusStuck
	statusDeadlocked
)

// row is a name with its status.
type row struct {
	*holdfast.Info
	status status
	// reportedKind is the Kind of a call if the row comes from the reports alone, and otherwise "".
	reportedKind string
}

func newRow(i *holdfast.Info) row {
	switch {
	case i.IsDeadlocked():
		return row{Info: i, status: statusDeadlocked}
	case i.IsStalled(inspect.StalledAfter):
		return row{Info: i, status: statusStuck}
	case len(i.Deadlocks) > 0:
		return row{Info: i, status: statusPossibleDeadlock}
	case isBrokenJob(i):
		return row{Info: i, status: statusBrokenJob}
	case i.MayBeStalled(inspect.StalledAfter) && (i.Job == nil || isWaitedFor(i)):
		return row{Info: i, status: statusMayBeStuck}
	case isWaitedFor(i):
		return row{Info: i, status: statusWaitedFor}
	case i.Held():
		return row{Info: i, status: statusHeld}
	}
	return row{Info: i, status: statusIdle}
}

// isWaitedFor reports whether a call waits for the name. The standbys of a job don't count.
func isWaitedFor(i *holdfast.Info) bool {
	if i.Job != nil {
		return slices.ContainsFunc(i.SlowWaits, func(w holdfast.SlowWait) bool { return !w.Expected && w.Staleness() == "" })
	}
	return i.Waiting() > 0
}

func isBrokenJob(i *holdfast.Info) bool {
	return i.Job != nil && (!i.Job.FailingSince.IsZero() || !i.Job.OverdueSince.IsZero())
}

// KindName calls a job a job, whether or not its lock is held.
func (r row) KindName() string {
	if r.Job != nil {
		return "job"
	}
	if r.reportedKind != "" {
		return kindOf(r.reportedKind)
	}
	return r.Info.KindName()
}

// Details omits the status of a job, which the page lays out itself.
func (r row) Details() []string {
	if r.reportedKind != "" {
		return []string{"known only from a report"}
	}
	primitive := *r.Info
	primitive.Job = nil
	return primitive.Details()
}

// HasSeveralProcesses reports whether more than one process has reported a hold. A re-entry is a second hold of the
// same process.
func (r row) HasSeveralProcesses() bool {
	return slices.ContainsFunc(r.LongHolds, func(h inspect.LongHold) bool { return h.Client != r.LongHolds[0].Client })
}

// TakenAt returns each line of code that has taken a reported hold, the oldest hold's first.
func (r row) TakenAt() (lines []string) {
	for _, h := range r.LongHolds {
		if !slices.Contains(lines, h.Where) {
			lines = append(lines, h.Where)
		}
	}
	return lines
}

// Problem returns the text of the tag for a problem with the name's holders, or "". A job has its own tags.
func (r row) Problem() string {
	switch r.status {
	case statusDeadlocked:
		return "deadlock"
	case statusStuck:
		return "stuck"
	case statusPossibleDeadlock:
		return "possible deadlock"
	}
	return ""
}
