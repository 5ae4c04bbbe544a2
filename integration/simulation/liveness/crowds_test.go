package liveness

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// A crowd is clients whose workers keep a name saturated. docs/reliability.md states the bounds for one more waiter.

const (
	crowdWorkers = 16 // of each client, for each name
	crowdHold    = 2 * time.Millisecond
)

type locker func(c *holdfast.Client, name string) holdfast.Locker

func usualLock(c *holdfast.Client, name string) holdfast.Locker  { return c.Lock(name) }
func fencedLock(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) }
func fairLock(c *holdfast.Client, name string) holdfast.Locker   { return c.FairLock(name) }
func readLock(c *holdfast.Client, name string) holdfast.Locker   { return c.RWLock(name).Read() }
func writeLock(c *holdfast.Client, name string) holdfast.Locker  { return c.RWLock(name).Write() }

// terms is how a call asks for its lock.
type terms string

const (
	renewed terms = "renewed"
	leased  terms = "lease"
	owned   terms = "owner"
)

func (t terms) do(ctx context.Context, l holdfast.Locker, opts ...rlock.Option) error {
	switch t {
	case leased:
		opts = append(opts, holdfast.Lease(10*time.Second))
	case owned:
		ctx = holdfast.WithOwner(ctx)
	case renewed:
	}
	return l.Do(ctx, func(context.Context) error {
		time.Sleep(crowdHold)
		return nil
	}, opts...)
}

// party is the calls of a waiter or of a crowd.
type party struct {
	name  string
	lock  locker
	terms terms
}

func crowdsOf(lock locker) []party {
	return []party{{"renewed", lock, renewed}, {"lease", lock, leased}, {"owners", lock, owned}}
}

var readWriteCrowds = []party{
	{"readers", readLock, renewed}, {"writers", writeLock, renewed}, {"lease", writeLock, leased}, {"owners", writeLock, owned},
}

// meeting is one cell of the table.
type meeting struct {
	waiter, crowd party
	names         []string // with two, the waiter is a multi lock
	clients       int      // of the crowd
	isNotified    bool     // the waiter is
}

func TestEveryWaiterIsServedBesideEveryCrowd(t *testing.T) {
	one, two := []string{"a"}, []string{"a", "b"}
	for _, row := range []struct {
		waiter party
		names  []string
		crowds []party
	}{
		{party{"plain", usualLock, renewed}, one, crowdsOf(usualLock)},
		{party{"lease", usualLock, leased}, one, crowdsOf(usualLock)},
		{party{"owner", usualLock, owned}, one, crowdsOf(usualLock)},
		{party{"fenced", fencedLock, renewed}, one, crowdsOf(fencedLock)},
		{party{"fair", fairLock, renewed}, one, crowdsOf(fairLock)},
		{party{"reader", readLock, renewed}, one, readWriteCrowds},
		{party{"writer", writeLock, renewed}, one, readWriteCrowds},
		{party{"multi", usualLock, renewed}, two, crowdsOf(usualLock)},
		{party{"multi-writer", writeLock, renewed}, two, readWriteCrowds},
	} {
		for _, crowd := range row.crowds {
			for _, clients := range []int{3, 32} {
				for how, isNotified := range map[string]bool{"notified": true, "polling": false} {
					m := meeting{row.waiter, crowd, row.names, clients, isNotified}
					t.Run(fmt.Sprint(clients, "/", how, "/", row.waiter.name, "/", crowd.name), func(t *testing.T) {
						t.Parallel()
						bubble.Play(t, m.play)
					})
				}
			}
		}
	}
}

// bound returns how long the waiter may wait. If it may starve, its call only has to end then.
func (m meeting) bound() (_ time.Duration, mayStarve bool) {
	const (
		pollInterval  = 5 * time.Second
		grant         = crowdHold + 4*bubble.RoundTrip
		turn          = 20*bubble.RoundTrip + grant // a time slice and its last hold
		multiLockWait = 10 * time.Second
	)
	if len(m.names) > 1 {
		isRoundTooLong := m.crowd.name == "renewed" && m.clients >= 20
		return multiLockWait, isRoundTooLong || !m.isNotified
	}
	wait := time.Duration(m.clients+1) * turn
	switch {
	case m.waiter.name == "fair":
		wait = time.Duration(m.clients*crowdWorkers+1) * grant
	case m.waiter.name == "reader", m.crowd.name == "readers":
		wait = 2 * turn
	}
	if !m.isNotified {
		wait += pollInterval
	}
	return wait, false
}

func (m meeting) play(s *bubble.Scene) {
	proxy, c := s.ConnectVia()
	if !m.isNotified {
		refusal := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.Refusal("NOPERM no permissions to access a channel")})
		defer refusal.Remove() // a reader among readers never subscribes
	}
	l := m.waiter.lock(c, m.names[0])
	if len(m.names) > 1 {
		l = c.MultiLock(l, m.waiter.lock(c, m.names[1]))
	}
	grants, stop := m.startCrowd(s)
	defer stop()

	calls := 1
	if _, mayStarve := m.bound(); m.isNotified && !mayStarve && m.waiter.name != "fair" { // other calls take seconds
		calls = 3
	}
	for range calls {
		m.requireServed(s, l, grants)
		time.Sleep(70 * time.Millisecond)
	}
}

func (m meeting) requireServed(s *bubble.Scene, l holdfast.Locker, grants *atomic.Int64) {
	bound, mayStarve := m.bound()
	start := time.Now()
	before := grants.Load()
	err := m.waiter.terms.do(s.Ctx, l, holdfast.Wait(bound))
	s.Logf("waited %v of %v, beside %d grants; served: %t", time.Since(start).Round(time.Millisecond), bound, grants.Load()-before, err == nil)
	if mayStarve && err != nil {
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.Greater(s, grants.Load(), before, "the crowd is served meanwhile")
		return
	}
	require.NoError(s, err)
	require.Less(s, time.Since(start), bound)
}

// startCrowd returns when the crowd has a backlog.
func (m meeting) startCrowd(s *bubble.Scene) (grants *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(s.Ctx)
	grants = new(atomic.Int64)
	var workers sync.WaitGroup
	clients := make([]*holdfast.Client, m.clients)
	for i := range clients {
		clients[i] = s.Connect()
	}
	for _, name := range m.names {
		for i := range crowdWorkers * m.clients {
			l := m.crowd.lock(clients[i%m.clients], name)
			workers.Go(func() {
				err := m.crowd.terms.do(ctx, l)
				for ; err == nil; err = m.crowd.terms.do(ctx, l) {
					grants.Add(1)
				}
				assert.ErrorIs(s, err, context.Canceled)
			})
		}
		time.Sleep(113 * time.Millisecond) // names that are released in step would favor a multi lock
	}
	return grants, func() {
		cancel()
		workers.Wait()
	}
}
