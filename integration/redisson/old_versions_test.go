package redisson_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// These tests show the rows of "Which Redisson" in docs/redisson.md.

// The renewal of a 3.x reader gives the keys of all readers the watchdog timeout, also if they had a longer lease.
func TestReaderOfVersion3CutsALongerLease(t *testing.T) {
	for _, version := range selected(newest, older, oldest) {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			j := redisson.Start(t, home, renewing(version))
			c, _ := connect(t)
			rdb, name := server.Client(t), t.Name()+c.ID()
			mine, err := c.RWLock(name).Read().Lock(t.Context(), holdfast.Lease(fixed))
			require.NoError(t, err)
			java := j.Owner(t, "reader")
			java.Object("ReadLock", name).Call("lock").OK()
			keyOf := func(holder string) string { return "{" + name + "}:" + holder + ":rwlock_timeout:1" }
			awaitRenewal(t, rdb, keyOf(java.Field()))
			left, err := rdb.PTTL(t.Context(), keyOf(mine.Owner())).Result()
			require.NoError(t, err)
			require.Equal(t, version != newest, left <= watched, "%v are left", left)
		})
	}
}

func TestNameMapperOfTheOldestVersion(t *testing.T) {
	const prefix = "app:"
	config := alone(oldest)
	config.Prefix = prefix
	j := redisson.Start(t, home, config)
	c, _ := connect(t, holdfast.WithPrefix(prefix))
	rdb, java := server.Client(t), j.Owner(t, "a")

	for _, what := range []string{"Lock", "Semaphore", "CountDownLatch"} {
		t.Run(what+" is shared", func(t *testing.T) {
			p, name := primitives[what], c.ID()+what
			pair := pair{primitive: p, rdb: rdb, name: name, key: prefix + name, seen: func(*testing.T) {}}
			mine, javas := p.mine(t, c, name), p.java(t, j.Owner(t, "a"), name)
			pair.round(t, mine, javas)
			pair.round(t, javas, mine)
		})
	}
	t.Run("a read-write lock is mapped twice", func(t *testing.T) {
		name := c.ID() + "rw"
		java.Object("WriteLock", name).Call("lock").OK()
		_, err := c.RWLock(name).Write().TryLock(t.Context())
		require.NoError(t, err, "both sides write")
		_, err = c.RWLock(prefix + name).Write().TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	})
	t.Run("Go doesn't see the leases of Java's permits", func(t *testing.T) {
		name := c.ID() + "permits"
		theirs := java.Object("PermitExpirableSemaphore", name)
		theirs.Call("trySetPermits", 1).OK()
		id := redisson.Get[string](theirs.Call("acquire", time.Hour.Milliseconds(), redisson.Millis))
		_, err := c.ExpirableSemaphore(name).TryAcquire(t.Context())
		var busy *holdfast.NotAcquiredError
		require.ErrorAs(t, err, &busy)
		require.False(t, busy.Unset, "Go sees Java's counter")
		_, err = c.ExpirableSemaphore(name).LeaseOf(t.Context(), id)
		require.ErrorIs(t, err, holdfast.ErrNotHeld)
	})
}

// Leases and poll intervals are long, so only a message can wake a waiter.
func TestClusterWithTheOldestVersionNeedsPlainPubSub(t *testing.T) {
	nodes := redistest.StartCluster(t, 3)
	j := redisson.Start(t, home, redisson.Config{Version: oldest, Watchdog: fixed, Sharding: "OFF", Addrs: nodes.Addrs()})
	rdb := nodes.Client(t)
	c := clienttest.New(t, nodes.Client(t), holdfast.WithShardedPubSub(holdfast.Off))
	for _, name := range []string{"a", "b", "c"} { // one on each node
		java := j.Owner(t, name)
		theirs := java.Object("Lock", name)
		theirs.Call("lock").OK()
		got := async(func() (*holdfast.Hold, error) { return c.Lock(name).Lock(t.Context()) })
		redistest.Eventually(t, func() bool {
			channels, err := redistest.Channels(t.Context(), rdb, "{"+name+"}")
			return err == nil && len(channels) > 0
		}, "Go listens")
		require.Empty(t, got, "two holders")
		theirs.Call("unlock").OK()
		h := receive(t, got, "a message wakes Go").hold
		waits := theirs.Call("lock")
		awaitParked(t, java)
		require.NoError(t, h.Unlock(t.Context()))
		waits.OK()
		theirs.Call("unlock").OK()
	}
}
