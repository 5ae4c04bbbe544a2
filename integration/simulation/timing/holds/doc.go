// Package holds tests in fake time what happens to holds under faults: lost and delayed commands, outages, expiry, and
// the end of a context or a client. It has only tests.
package holds
