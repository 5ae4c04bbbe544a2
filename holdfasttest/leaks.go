package holdfasttest

import "go.uber.org/goleak"

// LeakOptions returns the options for a leak check in a test whose server and clients are still open. They ignore the
// goroutines that exist now, and the goroutines that serve the server's connections. So call LeakOptions after the server
// has started, and before the code under test:
//
//	server := holdfasttest.NewServer(t)
//	defer goleak.VerifyNone(t, holdfasttest.LeakOptions()...)
//
// The goroutines of a client from [Server.Client] exit by themselves when the client holds nothing and has no waiter.
// Give any other client holdfast.WithPubSubIdleTimeout(time.Millisecond), or it keeps its pub/sub connection for 30 s
// after a wait.
func LeakOptions() []goleak.Option {
	const servePeer = "github.com/alicebob/miniredis/v2/server.(*Server).servePeer"
	return []goleak.Option{goleak.IgnoreCurrent(), goleak.IgnoreAnyFunction(servePeer), goleak.IgnoreAnyFunction(servePeer + ".func2")}
}
