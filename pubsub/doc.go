// Package pubsub shares one subscription connection among all waiters of a
// client. It knows channels and wake-ups, and nothing of locks. Every holdfast.Client has
// a hub: you need this package only to build a primitive of your own.
//
// # States of a channel
//
//	wanted ──SUBSCRIBE──▶ asked ──confirmation──▶ confirmed
//	   ▲                    │                        │ last waiter left,
//	   └──connection lost───┴────────────────────────┤ 100 ms ago
//	                                                 ▼
//	                                    UNSUBSCRIBE, forgotten
//
// One SUBSCRIBE or UNSUBSCRIBE is in flight at a time. It carries all channels
// that were added since the one before, so a thousand waiters that arrive at once
// need a few commands. A channel stays subscribed for 100 ms after its last
// waiter: a name that passes from waiter to waiter isn't subscribed each time.
//
// # What is promised
//
//   - Ready is closed when the server has confirmed the channel. Messages that are
//     published later are delivered. A waiter tries once more after Ready.
//   - A message puts one token into the slot of each waiter on the channel. So does
//     a confirmation after a reconnect. A full slot stays full: wake-ups merge, and
//     no waiter can block the receive loop.
//   - Within a second after Close of the last subscription, nothing is left on the
//     server. When the goroutines of its [Tasks] have ended, no connection is left.
//
// # What is not promised
//
// Messages that are published while the connection is down are lost. Instead, the
// confirmation after the reconnect wakes every waiter.
//
// # Failures
//
//   - The connection is dead and nobody closed it: the hub notices after some 6 s.
//     If commands failed and work again ([Hub.Doubt]), it notices within half a second.
//   - A failover has left the connection at the former master: it is made again at
//     the new one. Under sentinels, a connection with waiters that receives nothing
//     asks twice a second where commands go (CLIENT INFO). A client that only waits
//     has no command in flight that could fail and show the failover.
//   - SUBSCRIBE is refused (an ACL without channels), or the server has no pub/sub:
//     Ready stays open, and waiters use their slow poll. The hub tries again every
//     few seconds.
//
// # Sharded pub/sub
//
// A link has some channels, and one connection at a time. Without shards a hub has one
// link. On a cluster with sharded pub/sub it has one for each node that serves a channel.
// Some channels have no known node: their slot has moved, or the node is gone.
// They belong to a link without a connection, whose goroutine finds their node and
// moves them there. When a channel that was confirmed before is confirmed again,
// its waiters wake.
//
// One SSUBSCRIBE can only carry channels of one slot. So there is one command for
// each slot, and all are in flight at the same time.
package pubsub
