// Package script has the module's Lua scripts as values, and the rules for running them that need no go-redis: retries,
// backoff, timeouts, grace periods and turns. A [Runner] applies them on top of a [Transport], which package transport
// implements.
//
// No go-redis type may appear here. All primitives import this package, and each package from which a go-redis client is
// reachable takes seconds longer to compile; see package transport.
//
// # Terms
//
//   - A [Call] is a script with its arguments. A command is one attempt of a call. [Reply] says whether an attempt may
//     have run.
//   - A [Query] is a plain command that only reads.
//   - A [Server] is one Redis server or cluster node.
//   - New work is a command that starts something, such as the first attempt to acquire a name. All other commands
//     continue something: renewals, releases, updates, undos, and the attempts of a client that is in a queue. New work
//     waits for its turn at the server's gate; see package throttle.
//
// # Files
//
//	script.go, call.go, query.go  scripts, calls, replies and queries
//	sharding.go                   whether scripts use sharded pub/sub
//	transport.go                  what a Runner needs from below
//	runner.go, retry.go           a call with its retries and backoff
//	errors.go                     the classes of errors, and those of canceled calls
//	timeout.go                    when the timeout of a call is postponed or shortened
//	turn.go                       new work at the gate
//	timing.go                     the round trip, and how long a release waits after its context has ended
package script
