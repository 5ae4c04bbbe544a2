// Package redistest starts real Redis servers for tests and benchmarks: a single server, a cluster, or a master
// with a sentinel.
//
// Each server is a separate process on 127.0.0.1, in a temporary directory and without persistence. It never
// outlives the test binary. The server binary is the one named by the environment variable HOLDFAST_REDIS_SERVER,
// or else redis-server or valkey-server from PATH. If none is found, the test fails; it is never skipped.
package redistest
