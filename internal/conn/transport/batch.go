package transport

import (
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// class is the commands that may share a batch.
type class uint8

const (
	plain      class = iota // the batch may end with INFO
	replicated              // the batch ends with WAIT; see replicas.go
	readOnly                // only reads; the batch may end with HELLO
	classCount
)

// batch is the commands that are sent together on one connection.
type batch struct {
	class class
	// isUrgent means that it takes no further commands, and leaves as soon as there is a connection.
	isUrgent        bool
	isInline        bool // see script.Call.Inline
	isAside         bool // no call waits for it, so its reply is no progress: a wakeup, or a question about a restart
	isQuestion      bool // it asks about a restart; see awaitsReplyLocked
	goesFirst       bool // it joins its queue at the front; see form
	hasShortTimeout bool // see script.Runner.WithShortTimeout
	// canceled, unless it is nil, is closed when the caller no longer wants its commands to be sent.
	canceled <-chan struct{}
	// mayOpen means that one connection may be opened for it whatever the limits say. timeout is that of Transport.Batch.
	mayOpen bool
	timeout time.Duration
	// key is the key of one of its grants, renewals or rechecks, or empty if it has none. A batch that has waited for long goes to the key's new node,
	// unless needsNode or staysAtNode is set. Renewals stay, because those of other slots would be redirected, and lose their priority.
	key         string
	staysAtNode bool
	// asksRole means that a batch of queries ends with HELLO.
	asksRole bool
	// needsNode means that a cluster client must not choose the node, because the batch has ASKING or HELLO, asks about
	// that node or its replicas, or is sent again after redis.ErrClosed.
	needsNode   bool
	cmds        []redis.Cmder
	own         [1]redis.Cmder // the usual array of cmds, which saves an allocation
	server      *server        // once it is sent; see targetOf
	replication *replication   // once it is sent, if it has INFO or WAIT
	cover       cover          // once it is sent, if it has a key
	role        role           // what the HELLO of a batch of queries has said

	route            route
	queuedAt, sentAt time.Time     // with goesFirst, queuedAt is that of the batch that it has overtaken
	followers        []*batch      // whose commands it sends too
	leader           *batch        // that has sent its commands, or nil
	isQueued         bool          // it couldn't leave at once
	ready            chan struct{} // one slot; then gets one signal, when it may leave or when its leader has returned
}

// Poison implements reuse.Poisoner. Only a follower is reused, because followers read their leader at any time.
func (b *batch) Poison() { *b = batch{class: classCount, ready: b.ready} }

// hasRun reports whether the server has run one of the batch's scripts.
func (b *batch) hasRun() bool {
	return slices.ContainsFunc(b.cmds, func(cmd redis.Cmder) bool {
		c, ok := cmd.(*command)
		return ok && c.Val() != nil
	})
}

// hasGrant reports whether one of the batch's scripts has granted something.
func (b *batch) hasGrant() bool {
	return slices.ContainsFunc(b.cmds, func(cmd redis.Cmder) bool {
		c, ok := cmd.(*command)
		return ok && c.isGrant != nil && c.Val() != nil && c.isGrant(c.Val())
	})
}

// hasTriedNewHold reports whether the server has answered an attempt for a new hold, with a grant or as busy.
func (b *batch) hasTriedNewHold() bool {
	return slices.ContainsFunc(b.cmds, func(cmd redis.Cmder) bool {
		c, ok := cmd.(*command)
		return ok && c.isNewHold && c.Val() != nil
	})
}
