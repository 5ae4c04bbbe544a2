// Package relection elects a leader: of all processes that run for a name one leads at a time,
// until it steps down, dies or is cut off. Get an election from a client:
//
//	e := client.Election("scheduler")
//	err := e.Run(ctx, func(ctx context.Context, t relection.Term) error {
//		return schedule(ctx) // until ctx ends
//	})
//
// # What is promised
//
// It is a fenced lock (rlock.FencedLock) that is renewed, and has its promises: at most one leads,
// as long as Redis keeps its data, and the context of a term ends before somebody else can lead.
// A term never ends while its function still runs, unless the lease does: a function that
// doesn't look at its context may write something late. Where that does harm, have the resource
// check Term.Token: see module fence. Use holdfast.WithClockTokens so that tokens keep growing
// when Redis loses data.
//
// A leader that dies is followed after its lease (holdfast.WithLease, 30 s by default), one that
// steps down at once.
//
// # Cost
//
// A candidate that waits asks Redis as seldom as one that waits for a lock. A term costs three
// commands, and its renewals; each Proclaim one. Two small keys stay for a name that was ever used:
// the last token, and the latest changes.
package relection
