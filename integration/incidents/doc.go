// Package incidents runs holdfast beside plain go-redis through incidents of real servers: a restart, a hung process, a
// machine that is off, dropped connections and hanging dials. A test fails if holdfast loses a hold that its lease covers,
// or is served again much later than go-redis. That control shares the faults of go-redis, so the tests of a cluster's slot
// map have bounds of their own. Fleets of 400 clients with TLS go through stalls and write pauses.
//
// The tests measure real time and need Linux with network namespaces, so they have the build tag "verify":
//
//	make verify PART=incidents
//	scripts/incidents.sh -run TestIncidents/cluster/tls/hung
package incidents
