// Package transport implements script.Transport with go-redis. It decides what is sent to Redis and when, and classifies
// each failure once, so that the primitives needn't look at an error of go-redis. Its errors still wrap those of go-redis,
// which checkup and pubsub examine for the commands that they send themselves.
//
// After a lost reply go-redis would retry a script without telling its caller that it may already have run. So scripts
// are sent with NoRetry, and script.Reply says whether an attempt may have run.
//
// # Keeping go-redis out of other packages
//
// Each package from which a go-redis client type is reachable, through any field or method, compiles the wrappers of that
// type's methods again, which takes seconds. So the primitives get only the script.Runner, and holdfast.Client hides
// everything else behind interfaces and functions. Of the packages that a program links from the root module, only this
// one, dial, checkup, pubsub and the root mention go-redis.
//
// This package relies on undocumented behavior of go-redis. goredis_test.go has a test for each assumption.
//
// # Terms
//
// Package script defines call, command, query, server and new work.
//
//   - A batch is the commands that are sent together on one connection. It is in flight until all have their replies.
//     Each caller brings its own batch. One that had to wait becomes the leader of those behind it, its followers, and its
//     caller sends the commands of all.
//   - A class is the commands that may share a batch. Those that replicas must acknowledge have batches of their own, each of
//     which ends with one WAIT. So do queries, with one HELLO. About once a second, a batch of grants also has
//     an INFO that counts the replicas.
//   - A route is the pool of go-redis from which a batch gets its connection.
//
// # The way of a command
//
// A command goes down through these steps, and its result comes back up through them:
//
//	attempt.go   Once chooses the script's text, loads it after NOSCRIPT, and builds the Reply.
//	             urgent.go does that for Batch, and read.go for a query.
//	send.go      finds the server, makes the batch, follows a redirection, and skips closed connections.
//	queue.go     holds the batch until it may leave. gap.go decides when, and route.go on which connection.
//	write.go     hands the batch to go-redis, with its timeout and its INFO, WAIT or HELLO.
//
// A goroutine that sends a command grows its stack to 8 KB in advance (task.GrowStack). These steps, go-redis and TLS nearly fill
// that stack, so the steps keep their frames small by leaving other cases to separate functions. make verify PART=stack
// checks that on a single server, for a plain lock with TLS and for an idempotent call without.
//
// A command is sent at once, and alone, while few batches are in flight. Further commands collect in batches that are
// spread over the round trip, so they don't wait for a reply, unless the client is busy and the server near (gap.go). A batch leaves only when go-redis has a connection for it,
// because its pools know nothing of priorities, and open any number of connections at once.
//
// Only the scans of node.go and the questions about the topology and sharding, also to sentinels, bypass the queue.
//
// # Failures
//
//	the server stalls       batches leave further apart, and one connection at a time is opened. When none is left, the
//	                        gates pause. With TLS, see stall.go
//	commands time out       batches get smaller, which limits the retries and releases in flight too
//	connections are dead    the other batches go on, on new connections if necessary; see discard.go for idle ones
//	dials hang              any idle connection carries any batch, whichever pool of go-redis it is in
//	a cluster node hangs    the slot map is reloaded until another node has its slots
//	a replica is down       WAITs block, but never on the last connection, which is for releases; package replicas
//	                        decides when it is given up
//	the process is slow     a renewal gets the next connection, and has a longer timeout (Transport.Batch)
//
// # Other files
//
//	transport.go, server.go        the state of a client and of one server
//	batch.go, outcome.go           a batch, and the result of one of its commands
//	command.go                     the proof that a command hasn't run
//	source.go                      loading a script after NOSCRIPT
//	query.go, node.go, info.go     plain commands as values; scans; INFO
//	timeout.go, inline.go          the context of an attempt; commands on the caller's goroutine
//	stall.go                       keeping TLS connections through a stall
//	socket.go                      handing a dialed connection to its subscriber
//	pool.go, conns.go              the pools of go-redis; when a connection is opened
//	handshakes.go, discard.go      opening connections with TLS; closing idle ones
//	replicas.go, replica_probe.go  what package replicas asks for: INFO and WAIT in a batch; probes
//	restarts.go                    the questions that package restarts asks for
//	admit.go                       whether a grant counts, by both packages
//	replica_inquiry.go, sentinel_witnesses.go   asking a cluster or the sentinels about a silent replica
//	hellos.go, census.go           hearing sentinels that can't be asked; a new client's check of its count
//	follow.go                      moving to the current primary
//	wakeup.go                      waking a WAIT that sleeps, on a server with I/O threads
//	health.go                      what recent commands say about a server
//	classify.go, refusal.go        what an error says; redact.go removes secrets from it
//	closed.go                      telling a closed connection from a closed client
//	misconfigured.go, role.go      wrong addresses, and replicas in place of a primary
//	cluster.go, redirect.go, slotmap.go, sentinel.go, sentinel_timeout.go, unwrap.go   topologies
package transport
