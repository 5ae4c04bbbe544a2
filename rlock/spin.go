package rlock

import (
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lock"
)

// SpinLock is the re-entrant lock without pub/sub: Redisson's getSpinLock, on the keys of
// Lock. Nobody subscribes, and Unlock publishes nothing. A waiter sleeps for as long as its
// Backoff says, and asks again. It asks earlier if the holder's lease runs out, or if the
// holder was of the same client.
//
// That costs Redis no subscriptions, and a steady trickle of commands for each client that
// waits: of the goroutines of one client that want a name only one asks.
//
// A Lock of the same name excludes this one, and the other way round. But a Lock that waits
// isn't told when a SpinLock is released. It notices when the holder's lease would have run out,
// or by polling (holdfast.WithPollFallback). Use one kind for a name.
type SpinLock struct{ single }

// NewSpinLock makes a lock on a client's services. Users call Client.SpinLock.
func NewSpinLock(s *hold.Services, name string, b Backoff, opts ...LockOption) *SpinLock {
	b, err := backoff(b)
	l := &SpinLock{newSingle(s, spinKind(b), name, opts)}
	l.m.Refuse(err)
	return l
}

// spinKind is the lock without a channel.
func spinKind(b Backoff) *lock.Kind {
	k := *plainKind
	k.ID = "spin"
	k.Channel = nil
	k.Delay = b.Delay
	return &k
}
