// Package script runs the module's Lua scripts: it decides what is sent to Redis and when, and classifies failures.
//
// After a lost reply go-redis would retry a script without telling its caller that it may already have run.
// So commands are sent with NoRetry, and this package or its caller retries them. [Reply] says whether an
// attempt may have run.
//
// # Terms
//
//   - A [Call] is a script with its arguments. A command is one attempt of a call.
//   - A server is what the client knows about one Redis server or cluster node. It owns batches and connections.
//   - New work is a command that starts something, such as the first attempt to acquire a name. All other commands
//     continue something: renewals, releases, updates, undos, and the attempts of a client that is in a queue.
//   - A batch is the commands that are sent together on one connection. It is in flight until all have their replies.
//
// # The way of a command
//
//	new work ── throttle.Gate ──┐
//	other commands ─────────────┴── next batch ──┬── go-redis ── Redis
//	renewals ────────────────────────────────────┘
//
// New work waits for its turn at the server's gate (turn.go); see package throttle.
//
// A command is sent at once, and alone, while few batches are in flight. Further commands collect in
// batches that are spread over the round trip (batch.go), so they don't wait for a reply. Commands that replicas must
// acknowledge have batches of their own, each of which ends with one WAIT. So do queries, with one HELLO (role.go).
// The oldest caller of a batch sends it.
//
// A batch leaves only when go-redis has a connection for it (conns.go, pool.go), because its pools know nothing of
// priorities, and open any number of connections at once. With TLS, connections are opened more slowly (handshakes.go).
//
// # Failures
//
//	the server stalls       batches leave further apart, and one connection at a time is opened. When none is left, the
//	                        gates pause
//	commands time out       batches get smaller, which limits the retries and releases in flight too
//	connections are dead    the other batches go on, on new connections if necessary; see discard.go for idle ones
//	a replica is down       WAITs block, but never on the last connection, which is for releases
//	the process is slow     a renewal gets the next connection, and has a longer timeout (Runner.Batch)
//
// # Files
//
//	script.go, runner.go        scripts, calls and replies; one attempt
//	command.go                  the proof that a command hasn't run
//	retry.go, timeout.go        retries, backoff, and the timeouts of an attempt
//	send.go, replicas.go        from a call to go-redis, without and with WAIT
//	server.go                   a server and its mutex
//	health.go, progress.go      what recent commands say about a server; when a timeout is postponed
//	classify.go, refusal.go     what an error says
//	misconfigured.go, role.go   wrong addresses, and replicas in place of a primary
//	cluster.go, sentinel.go     topologies
package script
