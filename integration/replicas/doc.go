// Package replicas tests the rules for replicas and restarts on real servers, with clients that have no option for them.
//
//   - failovers_linux_test.go: no failover or partition gives a lock two holders, or a token that doesn't grow. A control with
//     WithoutReplicas runs beside each case, and must show two holders.
//   - addresses_linux_test.go: the same for clients that can't ask the sentinels, for new clients, and for failovers that
//     are undone.
//   - restarts_linux_test.go: the same for restarts. The control gets no run ID.
//   - pauses_linux_test.go: a replica that fails loses no hold, and pauses grants for at most 3 s longer than it pauses the
//     same control.
//
// The tests depend on the wall clock and need network namespaces, so they have the build tag "verify". make verify PART=replicas
// runs them.
package replicas
