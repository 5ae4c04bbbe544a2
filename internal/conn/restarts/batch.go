package restarts

import "time"

// Pools is a snapshot of go-redis's counts of connections to a server. It changes whenever a connection may have been replaced.
type Pools struct{ Misses, Closed, Open uint32 }

// A Question is what a batch asks.
type Question uint8

// The values of Question.
const (
	NoQuestion    Question = iota
	ShortQuestion          // INFO server
	FullQuestion           // INFO server and INFO replication
)

// A Response is how the server has treated a question.
type Response uint8

// The values of Response.
const (
	NoResponse Response = iota // there was no question, or no reply to it
	Answered
	Refused // the server denies INFO, or reports no run ID
	HungUp  // it has closed the connection
)

// Service is what has become of the scripts in a batch.
type Service uint8

// The values of Service.
const (
	NoScripts Service = iota
	Served            // one has run
	Unserved
)

// A Batch is all that one batch of commands has shown.
type Batch struct {
	SentAt, RepliedAt time.Time
	Question          Question
	// Pools is that of the time when the batch got its connection if it has a question, and otherwise that after its replies.
	Pools    Pools
	Response Response
	Answer   Answer
	// History and FormerHistory are master_replid and master_replid2, if the batch has them.
	History, FormerHistory string
	Service                Service
}

// An Admission says whether a new hold counts.
type Admission uint8

// The values of Admission.
const (
	Admitted Admission = iota
	Paused             // the server has restarted
	Unproven           // no answer covers its connection; that of a later question would
)

func (a Admission) String() string { return [...]string{"admitted", "paused", "unproven"}[a] }

// Next is what follows from a batch.
type Next struct {
	// NewHolds is the admission of those that the batch, or one just before it, has granted.
	NewHolds Admission
	// ChecksHolds means that another process has become the server, so all earlier holds must be checked.
	ChecksHolds bool
	// AsksAlone means that a question is due that no grant may carry, because it may break the connection.
	AsksAlone bool
}
