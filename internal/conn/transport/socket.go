package transport

import (
	"context"
	"sync/atomic"
	"time"
)

// go-redis hides the connection of a subscription, but dials it with the subscriber's context. So the dialer can hand it over
// through that context.

// A Socket is a connection of a client that has the stall timeout; see package timeouts.
type Socket interface {
	// StopAckTimer leaves it to the caller to end the connection if a write isn't acknowledged.
	StopAckTimer()
	// StallTimeout returns the stall timeout if the peer has acknowledged every write, and 0 otherwise.
	StallTimeout() time.Duration
}

type socketKey struct{}

// WatchDials returns a context for go-redis, and a function that returns the last Socket that was dialed with it, or nil.
// Any earlier ones lead to sentinels.
func WatchDials(ctx context.Context) (_ context.Context, last func() Socket) {
	dialed := new(atomic.Pointer[Socket])
	dialed.Store(new(Socket))
	return context.WithValue(ctx, socketKey{}, dialed), func() Socket { return *dialed.Load() }
}

// ReportDial hands s to the caller of WatchDials, if ctx has one.
func ReportDial(ctx context.Context, s Socket) {
	if dialed, ok := ctx.Value(socketKey{}).(*atomic.Pointer[Socket]); ok {
		dialed.Store(&s)
	}
}
