package script

import (
	"slices"
	"time"
)

// Call is a script with its keys and arguments.
type Call struct {
	// Inline marks a call that is sent on the caller's goroutine, where it can't be canceled. It waits at most
	// 50 ms for a reply, and then gives up the connection. Set it only if CanSendInline returns true.
	Inline bool
	// Charges marks a call whose every run has a cost. Do doesn't retry it if too few replicas acknowledge it.
	Charges bool
	// IsNew marks a call as new work, for which Do waits for a turn.
	IsNew bool
	// IsNewHold marks a grant that doesn't count just after a restart; see package restarts. Unlike a renewal or a re-entry, it
	// doesn't show that the server has kept an earlier hold.
	IsNewHold bool
	// IsRecheck marks the check of a hold after a restart. Like a grant, it shows when the server works again.
	IsRecheck bool
	// OutlastsPause makes Do keep retrying in a pause; see Runner.Outlast. It is for a call that precedes the caller's work.
	OutlastsPause bool

	// The other fields are for the Transport. NewCall and the methods set them.
	Script     *Script
	Keys       []string
	Args       Args
	IsGrant    func(val any) bool // see Replicated
	IsReadOnly bool               // see ReadOnly
	Timeout    time.Duration      // for the reply; 0 means that of package timeouts. See Runner.WithShortTimeout
}

// NewCall returns a call. There must be at least one key. If it matters whether the call has run, there must be an
// argument too, through which the transport counts its runs. [Args.With] has the types of argv.
func NewCall(s *Script, keys []string, argv ...any) Call {
	return Call{Script: s, Keys: keys, Args: ArgsOf(argv...)}
}

// Extended returns the call with s in place of its script, and with further arguments.
func (c Call) Extended(s *Script, argv ...any) Call {
	c.Script, c.Args = s, slices.Clip(c.Args).With(argv...)
	return c
}

// Replicated returns c followed by WAIT on the same connection. It has no effect if no replica has to acknowledge it.
//
// isGrant reports whether the script's result is a grant. If it is, and too few replicas acknowledge, the reply has
// Val, MaybeRan, and ErrPaused or, with WithReplicas, a *NotReplicatedError. A caller that undoes a call without a reply
// thus undoes this one too.
//
// A script must write whenever it grants, even as a duplicate, because WAIT covers only its connection's writes.
func (c Call) Replicated(isGrant func(val any) bool) Call {
	c.IsGrant = isGrant
	return c
}

// ReadOnly returns c marked as a query, which is new work. Like a Query, it doesn't accept the answer of a demoted primary.
func (c Call) ReadOnly() Call {
	c.IsReadOnly, c.IsNew = true, true
	return c
}

// Reply is the outcome of a call.
type Reply struct {
	// Val is the script's result, if Err is nil or ErrPaused, or if Unconfirmed is set.
	Val any
	// SentAt is the time just before the first attempt that may have run. A lease counts from it.
	SentAt time.Time
	// Resent reports that an earlier attempt may have run before the one that got the reply.
	Resent bool
	// MaybeRan reports that, despite Err, an attempt may have run or may still run.
	MaybeRan bool
	// PartiallyRan reports that the script failed midway, for example on a missing ACL permission. Its earlier
	// writes remain, so the caller of an acquire must undo them.
	PartiallyRan bool
	// Unconfirmed reports that the script ran, but WAIT was rejected, or the replicas of WithReplicas didn't acknowledge its grant.
	Unconfirmed bool
	// Err is why the call failed. It is a *NotReplicatedError if too few replicas acknowledged
	// a grant. See Call.Replicated.
	Err error
	// IsRejected reports that the server rejected the last attempt, and would reject a retry too.
	IsRejected bool
	// MayBeKeySpecific reports that a call on several keys may have failed because of only one of them, such as a key that
	// the ACL denies, one in a migrating slot, or one whose server a sharding proxy has lost.
	MayBeKeySpecific bool
	// LeftAt is when the command left the client's queue. It is zero if it never entered that queue.
	LeftAt time.Time
}

// ShouldRetry reports whether a retry may succeed: there was no reply, the error is temporary, or replicas
// didn't acknowledge a grant.
func (r Reply) ShouldRetry() bool {
	return r.Err != nil && (r.MaybeRan && !r.IsRejected || Temporary(r.Err))
}

// Int returns the result as an integer, or 0 if it is something else.
func (r Reply) Int() int64 {
	n, _ := r.Val.(int64)
	return n
}
