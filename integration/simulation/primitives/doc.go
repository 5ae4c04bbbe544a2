// Package primitives tests in fake time, with exact bounds, what each primitive promises about time and under faults: leases,
// timeouts, backoff, wake-ups, and lost or delayed commands. It has only tests.
//
// A file is named after its primitive, or else after what all primitives share: client, connections, lease, observer, pubsub,
// reports or server. The files permits_* cover semaphores, the latch and the limiter together. scene_test.go has the set-up.
package primitives
