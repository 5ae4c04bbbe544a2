// Package holdfastotel reports a holdfast client's waits and holds to OpenTelemetry.
//
//	client, err := holdfast.Open(url, holdfastotel.Instrument())
//
// # Metrics
//
//	holdfast.wait.duration     histogram, s     of each call that acquires, even if it doesn't have to wait
//	holdfast.wait.active       up-down counter  such calls in progress
//	holdfast.hold.duration     histogram, s     of each hold and expirable permit
//	holdfast.hold.active       up-down counter  holds and expirable permits
//	holdfast.hold.losses       counter          holds that ended without a release, other than by Client.Close
//	holdfast.renewal.failures  counter          renewals that failed, each of which is retried
//	holdfast.deadlocks         counter          confirmed deadlocks; each client in a cycle counts it
//	holdfast.calls.held_back   counter          new calls that waited in the client, because Redis was slower than they arrived
//	holdfast.job.overdue       gauge, s         since the due time that a scheduled job has missed, or 0
//	holdfast.job.failing       gauge, s         since the due time from which a job has been failing, or 0
//
// In Prometheus the dots become underscores, a metric in seconds ends in _seconds, and a counter in _total, as in
// holdfast_wait_duration_seconds and holdfast_hold_losses_total. A hold that reaches the limit of AtMost counts as a
// loss.
//
// Each process that takes part in a job reports the job's gauges, even while Redis is down. The gauges have only the
// attributes of [WithNameAttributes]. If several jobs have the same attributes, a gauge shows their largest value.
//
// holdfast.calls.held_back has no attributes.
//
// All other metrics have the attribute holdfast.kind, such as "lock", "permit" or "quota". A failure adds error.type,
// such as "not_acquired", "timeout" or "held_too_long". A quota's refusal is "not_acquired". The waits and holds of
// elections, of the shards of groups and of scheduled jobs have the attribute holdfast.election set to true. Leave them
// out of alerts on waiting.
//
// A call whose caller already holds the lock has holdfast.reentry set to true. A multi lock, a quorum and Ensure record
// one wait for the whole call, of the kind "multi", "quorum" or "ensure". Their attempts, of which there can be many,
// and the holds of their members have holdfast.inner set to true. To count each call once, leave out both.
//
// # Spans
//
// Each call that acquires a lock or permits creates a span "holdfast wait". If the call had to wait for a lock, the
// attribute holdfast.blocker is the ID of the holder. It is missing for permits.
//
// Each hold creates a span "holdfast hold". The hold's context carries that span, so the spans of the work under the
// lock are its children. Renewals create no spans.
//
// A span that fails has the status Error and the attribute error.type. A busy lock, or a wait that its caller cancels,
// is not a failure, so its span has neither.
//
// Lock names often contain IDs of users or orders. So names are not exported, and neither are error texts, which quote
// them. Use [WithNameAttributes] to export attributes that you derive from a name.
package holdfastotel
