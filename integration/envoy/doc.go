// Package envoy tests holdfast behind Envoy's Redis proxy, which reports an outage with error replies and has no SUBSCRIBE.
//
// The tests need the program envoy in PATH, and have the build tag "verify". Run them with make verify PART=envoy.
// Package simulation/primitives plays the same faults in fake time, with exact bounds.
package envoy
