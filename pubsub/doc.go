// Package pubsub shares one subscription connection among all waiters of a client. Every holdfast.Client has a hub, so
// you need this package only to build your own primitive.
//
// # States of a channel
//
//	wanted ──SUBSCRIBE──▶ pending ──confirmation──▶ confirmed
//	   ▲                     │                         │ no waiters
//	   └───connection lost───┴─────────────────────────┤ for 100 ms
//	                                                   ▼
//	                                       UNSUBSCRIBE, removed
//
// One SUBSCRIBE or UNSUBSCRIBE is in flight at a time. The next SUBSCRIBE carries all channels that were added
// meanwhile, and is split into commands of up to 3,000 channels. A channel stays subscribed for 100 ms after its last
// waiter, so a lock that passes from waiter to waiter doesn't subscribe each time.
//
// # Guarantees
//
//   - Ready is closed when the server has confirmed the channel. Messages published after that are delivered, so a
//     waiter should retry once after Ready.
//   - A message wakes every waiter on the channel. So does a confirmation after a reconnect, because messages published
//     meanwhile are lost. Each waiter buffers one wake-up and further wake-ups are coalesced, so no waiter can block
//     the receive loop.
//   - A channel is unsubscribed within a second after its last subscription is closed. All connections are closed once
//     the goroutines of the hub's [Tasks] have exited.
//
// # Failures
//
//   - The connection is dead but not closed. The hub notices after about 6 s, or within half a second after a call of
//     [Hub.Doubt]. With the defaults of holdfast.Open for TLS on Linux, a ping that the server's kernel has
//     acknowledged by then has 5 s for its reply. SUBSCRIBE always has 6 s.
//   - A failover leaves the connection at the former master. The hub reconnects to the new one. A client that only
//     waits has no command that could fail and reveal the failover. So with Sentinel, the hub sends CLIENT INFO twice
//     per second while it has waiters and receives nothing. With sharded pub/sub, it checks the slot map of go-redis at
//     the same rate, which needs no command.
//   - SUBSCRIBE is rejected, because the ACL user lacks the channel or the server has no pub/sub. Ready stays open and
//     waiters fall back to polling. The hub retries every few seconds. It replaces the connection after 10,000
//     rejected channels have lost their waiters, because go-redis remembers those channels.
//
// # Sharded pub/sub
//
// A link is a set of channels with one connection at a time. Without sharding, a hub has one link. On a cluster with
// sharded pub/sub, it has a link for each node that serves a channel.
//
// The node of a channel can be unknown, as when its slot has moved or the node has failed. Such channels belong to a
// link without a connection, whose goroutine finds their node and moves them to its link. Each channel has its own
// backoff, so a failed node doesn't delay the channels of other nodes.
//
// An SSUBSCRIBE can only carry channels of one slot. So the hub sends one command per slot, and all of them are in
// flight at the same time.
package pubsub
