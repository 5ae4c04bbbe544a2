// Package replicas decides how many replicas must acknowledge a grant or a renewal, for a client that has neither
// WithReplicas nor WithoutReplicas. It sends nothing and reads no clock: package transport tells a [Rule] what it has seen,
// and does what the rule asks for.
//
// A grant or renewal counts only when every replica that the client has seen keep up has acknowledged it. The client gives up
// on a silent replica only after the witnesses have since heard from the primary.
//
// The primary can't tell a replica that has failed from one that was promoted, or that is on the other side of a partition.
// All three just stop acknowledging. Only the witnesses can, because they are the ones who would fail over.
//
// # Terms
//
//   - The need is the number of replicas that WAIT asks for.
//   - A count is a reply to INFO replication (count.go). It travels in the batch of a grant.
//   - A probe is a write and a WAIT that no caller waits for. It shows how many replicas keep up.
//   - A shortfall is a WAIT or a count that has shown fewer replicas than the need.
//   - The witnesses are the sentinels (sentinels.go), or the primaries of a cluster (cluster.go). A client that can't ask
//     the sentinels listens to their hellos (hellos.go), if a survey has found any (survey.go).
//   - The census compares a new client's count with the replicas that the witnesses know (census.go).
//   - A retired primary is one whose successor is known, and that may still answer (retired.go). failback.go is
//     about a client that has missed a failover.
//
// # States
//
//	Uncounted → Steady    the first count; without INFO, the first probe. No grant counts before that
//	Steady → Doubting     a shortfall
//	Doubting → Steady     a later grant is acknowledged; the need is lowered; another primary replies; the client rests
//	any → Off             the server has no WAIT; or it refuses the probe, and nothing shows a replica
//	Off → Steady          a later probe works
//
// # Use
//
// [Rule.Plan] says what a batch must carry. [Rule.Observe] takes all that the batch has shown. It returns the batch's [Grants],
// which say whether they count and may ask for a [Census], and the work that is due: a [Probe], an [Inquiry] or a [Survey]. Only
// those values can report their outcomes, so the caller has no order to get wrong.
//
// rule.go has the states and the counts, and batch.go applies a batch. inquiry.go and lower.go leave Doubting, raise.go has the
// probes, and relapses.go keeps a replica that fails again and again from costing a pause each time.
//
// # Simpler rules that give two holders
//
//   - Waiting for the replicas that are online. A promoted replica leaves the old primary, which would go on granting.
//   - Waiting for any one replica. After SENTINEL FAILOVER, the other replica keeps acknowledging for the old primary.
//   - Accepting a sign of life from before the shortfall, if another replica acknowledges. The primary may have been cut off
//     together with that replica.
//   - Not waiting for renewals. A primary that is cut off would keep its holder alive.
//   - Starting again from the count of a new primary. Some connections may still lead to the old primary.
//   - Surveying only while the need is above 0. A failback would find the client without witnesses.
//   - Letting a retired primary return early when it seems to have its replicas back. The client may never have seen the promoted
//     replica, two replicas can announce one address, and a primary that is cut off goes on listing its replicas.
//   - Behind a plain address, trying a fresh connection, or asking the former replica. The address may move seconds later. The
//     second would also send credentials to an address that a server announces.
package replicas
