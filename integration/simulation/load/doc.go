// Package load tests locks, semaphores, limiters and quotas under open-loop load, in fake time: steady, after one blip, and overloaded.
// The figures don't depend on the machine's speed. They can differ by a few percent between runs, because goroutines
// that are ready at the same moment run in any order, so a threshold needs a margin.
//
// Subtests are named primitive/shape/round trip/limit/clients, so one of them runs with
//
//	go test -v -run 'TestLoad/fair/overload/rtt=2ms/deadline/clients=4' ./integration/simulation/load
package load
