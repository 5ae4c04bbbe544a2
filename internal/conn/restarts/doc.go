// Package restarts decides whether a server has restarted, and for how long nothing may be granted then. It sends nothing and reads
// no clock: package transport tells a [Rule] what it has seen, and does what the rule asks for.
//
// A server that restarts may have lost locks whose holders still run. So a client that holds something asks its server every
// second whether it has restarted, and then checks all its holds at once. A client that finds a restart admits no new hold for
// [Pause]. The earlier holders are thus canceled before anyone else enters, and holds that Redis has kept go on.
//
// # Terms
//
//   - A question is INFO server. A full question has INFO replication too.
//   - A server is young if its uptime is below 30 s, or if it has refused a command in the last 30 s because it was loading its
//     data or its cluster was down.
//   - A candidate is a run ID that is new, young, and has yet to be seen a second time.
//
// # What a restart is
//
// A restart is a young server with another run ID. These are none:
//
//   - A client's first server, or every test suite would wait. On a cluster, that covers all nodes that were up when the first one
//     answered. A later node may be a pod that has returned empty at another address.
//   - A promoted replica: it continues the replication history of a known server, and was up before that server's last answer.
//     A server that loads its own snapshot continues that history too, but has started later.
//   - A run ID that was seen before, or one that doesn't repeat. A proxy may answer from any of its shards. After three new run
//     IDs in quick succession, further ones are ignored until one repeats.
//
// The replication ID alone won't do, because it changes when a first replica joins. Nor will the uptime alone, because the new
// server may have started before the old one stopped.
//
// # Which grants an answer covers
//
// A restart can take 20 ms, and go-redis replaces a closed connection without an error, also for the application's commands. So
// an answer covers later grants only while the [Pools] stay the same. Otherwise a grant carries a question, or one follows it.
// One also follows a busy reply, so that the restart is found then, and not by a call a minute later.
//
// # When the pause begins
//
// It begins once the restart was found and a script has worked on the new server. INFO also works while a server loads its data, or its
// cluster is down, and the earlier holders can't check their holds then. With [KeepsGranting] there is no pause.
//
// # Without an answer
//
// If the server refuses INFO or reports no run ID, all grants count, and the question is repeated once a minute. The same goes
// for a proxy that closes the connection at INFO. An outage can look like that, so those repetitions begin after a second.
package restarts
