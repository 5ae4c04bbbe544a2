// Package simulation runs short random histories of several holdfast clients in the fake time of testing/synctest, and
// checks them with package history. It is run through its tests; see README.md.
//
// A seed determines a plan: the number of clients and goroutines, the leases and timings, and the faults, each of
// which is triggered by a client's nth command. Each client is a real holdfast client on a real go-redis client.
// Package link simulates the network, and package server simulates Redis.
package simulation
