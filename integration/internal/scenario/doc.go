// Package scenario contains tests that run on any topology: the contract of every kind of lock, a handoff of every
// other primitive, and the fault scenarios that involve more than one server. Only tests import it.
package scenario
