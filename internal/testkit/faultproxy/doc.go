// Package faultproxy is a proxy that injects faults between a Redis client and a server: lost replies, delayed
// requests and closed connections. It works over TCP, or in memory and in fake time. Only tests import it.
//
// # Protocol support
//
// The proxy parses RESP2 and RESP3, so it can match replies to requests. A request must be an array of bulk
// strings. Inline commands, streamed types, and commands that break the rule of one reply per request (MONITOR,
// PSYNC, CLIENT REPLY) are not supported. Input that the proxy cannot parse fails the test.
//
// # Goroutines
//
// Each connection is a link with four goroutines and two queues:
//
//	client -> readRequests -> requests -> writeBackend -> server
//	client <- writeClient  <- replies  <- readReplies  <- server
//
// Readers block only on their socket: they look up rules and match replies as they read. All simulated delays
// happen in the writers, which preserves order as TCP does. Both queues are unbounded. When either side
// disconnects, what it has already sent is still delivered to the other, as on a real network.
//
// # Faults and order
//
// Clients match replies to requests by order alone. After a lost request or reply, the client would mistake the
// next reply on that connection for the missing one, which no real network allows. The proxy therefore delivers no
// more replies on that connection. It stays open, later requests still run, and the proxy still matches and counts
// their replies. Connections with subscriptions are exempt, because everything on them names its channel.
package faultproxy
