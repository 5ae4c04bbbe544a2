// Package relection implements leader election. At most one of the candidates for a name leads at a time, until it
// steps down, dies or loses its connection to Redis. Get an election from a client:
//
//	e := client.Election("scheduler")
//	err := e.Run(ctx, func(ctx context.Context, t relection.Term) error {
//		return schedule(ctx) // until ctx is canceled
//	})
//
// # Guarantees
//
// An election is an automatically renewed fenced lock (rlock.FencedLock) and has the same guarantees. As long as Redis
// keeps its data, there is at most one leader, and the context of a term is canceled before anyone else can lead.
//
// A term lasts until its function returns, unless the lease is lost first. A function that ignores its context can
// therefore write after its term. If that is harmful, make the resource check [Term.Token]; see the fence module.
//
// A leader that steps down is replaced immediately. A leader that dies is replaced when its lease expires
// (holdfast.WithLease, 30 s by default).
//
// # Cost
//
// A waiting candidate sends as few commands as a waiter for a lock. A term costs three commands plus its renewals, and
// each Proclaim costs one command. Two small keys remain for every name that was ever used: the last token and the list
// of recent changes. With holdfast.WithTokenTTL they expire.
package relection
