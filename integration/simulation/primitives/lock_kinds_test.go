package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// process has one client for each server.
type process []*holdfast.Client

// kind is a kind of lock.
type kind struct {
	lock func(p process, name string) rlock.Locker
	// rival is the lock that conflicts with lock. If it is nil, lock conflicts with itself.
	rival func(p process, name string) rlock.Locker
	// rivalShares is set if rival is a read lock.
	rivalShares bool
	// servers is 0 for one server.
	servers int
	// steps is how many round trips an acquisition may take; 0 means one. A composite lock has one to spare for its
	// random backoff or check.
	steps int
	// backoff is the longest pause of a waiter that isn't notified.
	backoff time.Duration
}

func read(p process, name string) rlock.Locker  { return p[0].RWLock(name).Read() }
func write(p process, name string) rlock.Locker { return p[0].RWLock(name).Write() }

var contractKinds = map[string]kind{
	"Lock":          {lock: func(p process, n string) rlock.Locker { return p[0].Lock(n) }},
	"Fenced":        {lock: func(p process, n string) rlock.Locker { return p[0].FencedLock(n) }},
	"Fair":          {lock: func(p process, n string) rlock.Locker { return p[0].FairLock(n) }},
	"Spin":          {lock: func(p process, n string) rlock.Locker { return p[0].SpinLock(n, nil) }, backoff: 128 * time.Millisecond},
	"Write":         {lock: write},
	"ReadThenWrite": {lock: read, rival: write},
	"WriteThenRead": {lock: write, rival: read, rivalShares: true},
	"Multi": {steps: 4, lock: func(p process, n string) rlock.Locker {
		return p[0].MultiLock(p[0].Lock(n), p[0].FairLock(n+":2"), p[0].Lock(n+":3"))
	}},
	"MultiWrapped": {steps: 3, lock: func(p process, n string) rlock.Locker {
		return p[0].MultiLock(opaque{p[0].Lock(n)}, opaque{p[0].Lock(n + ":2")})
	}},
	"Quorum": {servers: 3, steps: 3, lock: func(p process, n string) rlock.Locker {
		return rlock.Quorum(p[0].Lock(n), p[1].Lock(n), p[2].Lock(n))
	}},
}

// trial is a scene with two processes that use one kind of lock.
type trial struct {
	scene
	kind
	us, them process
	// ours is the lock of us. local and theirs conflict with it, in us and in them.
	ours, local, theirs rlock.Locker
}

// eachKind runs f for every kind of lock. The processes have their connections and know the servers' clocks.
func eachKind(t *testing.T, f func(s scene, k *trial)) {
	t.Helper()
	eachKindBut(t, func(kind) bool { return false }, f)
}

// eachKindBut is eachKind without the kinds that lack what f tests.
func eachKindBut(t *testing.T, lacks func(kind) bool, f func(s scene, k *trial)) {
	t.Helper()
	t.Parallel()
	for kindName, k := range contractKinds {
		if lacks(k) {
			continue
		}
		t.Run(kindName, func(t *testing.T) {
			t.Parallel()
			if k.rival == nil {
				k.rival = k.lock
			}
			playSeriallyOn(t, max(k.servers, 1), func(s scene) {
				us, them := s.Process(bubble.RoundTrip), s.Process(bubble.RoundTrip)
				for _, p := range []process{us, them} {
					s.unlock(take(s, s.Ctx, k.lock(p, "warm")))
					time.Sleep(settle)
				}
				f(s, &trial{s, k, us, them, k.lock(us, lockName), k.rival(us, lockName), k.rival(them, lockName)})
			})
		})
	}
}

// requireAfter requires that want has passed since start, plus at most the given number of acquisitions or releases.
func (k *trial) requireAfter(start time.Time, want time.Duration, calls int, what string) {
	k.Helper()
	k.RequireElapsed(start, want, calls*max(k.steps, 1), what)
}

// requireWoken is like requireAfter for a waiter, which may be in its backoff.
func (k *trial) requireWoken(start time.Time, want time.Duration, calls int, what string) {
	k.Helper()
	k.RequireElapsed(start, want, calls*max(k.steps, 1)+int(k.backoff/bubble.RoundTrip), what)
}

// awaitLoss blocks until h ends, and requires that it was lost.
func awaitLoss(s scene, h *rlock.Hold) {
	s.Helper()
	redistest.Receive(s, h.Context().Done(), "the hold ends")
	require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrLost)
}
