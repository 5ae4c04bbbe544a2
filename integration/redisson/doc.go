// Package redisson runs real Redisson clients alongside Go clients on one server, and checks that both can use the
// same names at the same time.
//
// peer/ is the Java side: one Redisson client that executes commands from stdin. scripts/redisson.sh compiles it
// against the tested versions.
package redisson
