// Package holdfasttest provides an in-memory Redis for unit tests of code that uses a *holdfast.Client:
//
//	func TestShip(t *testing.T) {
//		client := holdfasttest.New(t)
//		shop := NewShop(client)
//		...
//	}
//
// The server runs in the test process and listens on a free port of 127.0.0.1. Its clock follows real
// time, so leases expire unless they are renewed. Two clients of one server behave like two processes;
// see [NewServer]. Servers share nothing, so tests may run in parallel.
//
// A server that is started inside a [testing/synctest] bubble has no socket and follows the bubble's clock exactly. In
// a bubble, time.Sleep advances the time of the clients and the server without a real delay, so leases expire, timeouts
// fire, and rate limits and quotas refill. A server or client must not be used both inside and outside a bubble.
//
// Use it to test how your code uses locks. It is a single server without replicas, ACL users or
// persistence, and its Lua interpreter differs from that of Redis. Use a real Redis to test failovers
// or to measure latency. In a 32-bit program some calls hang, because its server, miniredis, cuts a script's numbers to int.
package holdfasttest
