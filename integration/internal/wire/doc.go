// Package wire gives tests network links to a Redis server that can drop packets, as in a real outage. No connection
// is closed and no proxy is involved. When the link recovers, the kernel retransmits what was lost, so commands can
// reach the server minutes late.
//
//	//go:noinline
//	func TestMain(m *testing.M) {
//		wire.Enter() // what follows runs in a network namespace of its own
//		os.Exit(m.Run())
//	}
//
// New starts a server in another namespace, and Net.Link connects the two with a veth pair. To break a link, both ends
// get a wrong hardware address for their peer, so packets are sent but never received.
//
// A Partition instead separates whole groups of servers and clients, which all run in the tests' namespace.
//
// The package needs Linux, the programs ip and nsenter, and permission to create network namespaces, as root or
// through user namespaces.
package wire
