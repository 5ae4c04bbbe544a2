// Package waits tests, in fake time, when waiters wake and when leases are renewed or expire. It covers single, multi
// and quorum locks, and the events that they emit.
package waits
