package redisson_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// kind is a kind of lock that both sides have.
type kind struct {
	java string // Redisson's factory method without get
	mine func(c *holdfast.Client, name string) holdfast.Locker
	// channel is where its releases are published.
	channel string
	// silent means that Redisson publishes nothing when it unlocks.
	silent bool
	// once means that it isn't reentrant.
	once bool
}

const lockChannel = "redisson_lock__channel:{%}"

var kinds = []kind{
	{java: "Lock", channel: lockChannel, mine: func(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) }},
	{java: "FencedLock", channel: lockChannel, mine: func(c *holdfast.Client, n string) holdfast.Locker { return c.FencedLock(n) }},
	{java: "SpinLock", channel: lockChannel, silent: true, mine: func(c *holdfast.Client, n string) holdfast.Locker { return c.Lock(n) }},
	{java: "NonReentrantLock", channel: lockChannel, once: true, mine: func(c *holdfast.Client, n string) holdfast.Locker {
		return c.Lock(n, rlock.NonReentrant())
	}},
	// Each waiter of a fair lock has a channel of its own.
	{java: "FairLock", channel: "", mine: func(c *holdfast.Client, n string) holdfast.Locker { return c.FairLock(n) }},
	{java: "WriteLock", channel: "redisson_rwlock:{%}", mine: func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() }},
}

// eachKind runs a test for each kind against each version of Redisson.
func eachKind(t *testing.T, test func(t *testing.T, j *redisson.JVM, k kind)) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		for _, k := range kinds {
			if lacks(j.Version(), k.java) {
				continue
			}
			t.Run(k.java, func(t *testing.T) {
				t.Parallel()
				test(t, j, k)
			})
		}
	})
}

// wait starts a Go waiter and returns once it is subscribed.
func (k kind) wait(t *testing.T, c *holdfast.Client, name string) <-chan result {
	t.Helper()
	return k.waitWithOthers(0, t, c, name)
}

// waitWithOthers is like wait with the given number of other subscribers.
func (k kind) waitWithOthers(others int, t *testing.T, c *holdfast.Client, name string) <-chan result {
	t.Helper()
	lock := func() (*holdfast.Hold, error) { return k.mine(c, name).Lock(t.Context()) }
	rdb := server.Client(t)
	if k.channel == "" {
		got := async(lock)
		redistest.Eventually(t, func() bool {
			n, err := rdb.PubSubChannels(context.Background(), "redisson_lock__channel:{"+name+"}:"+c.ID()+":*").Result()
			return err == nil && len(n) == 1
		}, "the Go waiter listens")
		return got
	}
	return waiting(t, rdb, strings.ReplaceAll(k.channel, "%", name), others, lock)
}

// A lock held in Java is busy for Go. Go waits, and is notified when Java releases it.
func TestHeldInJava(t *testing.T) {
	eachKind(t, func(t *testing.T, j *redisson.JVM, k kind) {
		poll := redistest.Never
		if k.silent {
			poll = 50 * time.Millisecond
		}
		c, _ := connect(t, holdfast.WithPollFallback(poll))
		name := t.Name()
		theirs := j.Owner(t, "a").Object(k.java, name)
		theirs.Call("lock").OK()

		_, err := k.mine(c, name).TryLock(t.Context())
		var refused *holdfast.NotAcquiredError
		require.ErrorAs(t, err, &refused)
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		require.Greater(t, refused.Remaining, fixed-redistest.Hang)
		require.LessOrEqual(t, refused.Remaining, fixed)
		locked, err := k.mine(c, name).IsLocked(t.Context())
		require.NoError(t, err)
		require.True(t, locked)

		got := k.wait(t, c, name)
		require.Empty(t, got, "two holders")
		theirs.Call("unlock").OK()
		r := receive(t, got, "the lock")
		require.Contains(t, server.Client(t).HKeys(t.Context(), name).Val(), field(k, r.hold.Owner()))
		require.NoError(t, r.hold.Unlock(t.Context()))
	})
}

// field returns an owner's field in the hash.
func field(k kind, owner string) string {
	if k.java == "WriteLock" {
		return owner + ":write"
	}
	return owner
}

// A lock held in Go is busy for Java. Java waits and acquires it when Go releases it.
func TestHeldInGo(t *testing.T) {
	eachKind(t, func(t *testing.T, j *redisson.JVM, k kind) {
		c, _ := connect(t)
		name := t.Name()
		h, err := k.mine(c, name).Lock(t.Context())
		require.NoError(t, err)
		a, b := j.Owner(t, "a").Object(k.java, name), j.Owner(t, "b").Object(k.java, name)
		require.True(t, redisson.Get[bool](a.Call("isLocked")))
		require.False(t, redisson.Get[bool](a.Call("tryLock")))
		require.False(t, redisson.Get[bool](a.Call("isHeldByCurrentThread")))

		got := b.Call("lock")
		if !k.silent { // a spin lock polls
			awaitParked(t, j.Owner(t, "b"))
		}
		requireBlocked(t, got, "two holders")
		require.NoError(t, h.Unlock(t.Context()))
		got.OK()
		require.True(t, redisson.Get[bool](b.Call("isHeldByCurrentThread")))
		require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
		b.Call("unlock").OK()
	})
}

// Java cannot acquire during Go's minimum hold time, even though Go released at once. A Java waiter acquires when
// that time ends, without a message.
func TestMinimumHoldTimeBlocksJava(t *testing.T) {
	eachKind(t, func(t *testing.T, j *redisson.JVM, k kind) {
		c, _ := connect(t)
		released := func(least time.Duration) *redisson.Object {
			name := t.Name() + least.String()
			h, err := k.mine(c, name).TryLock(t.Context(), holdfast.AtLeast(least))
			require.NoError(t, err)
			require.NoError(t, h.Unlock(t.Context()))
			return j.Owner(t, "a").Object(k.java, name)
		}
		require.False(t, redisson.Get[bool](released(fixed/2).Call("tryLock")))
		if j.Version() == oldest && k.java == "FairLock" {
			return // its waiter needs a message if it retries an instant before the key expires; see README.md
		}
		theirs := released(time.Second)
		theirs.Call("lock").OK()
		theirs.Call("unlock").OK()
	})
}

// renamed moves the count of one owner to another.
var renamed = redis.NewScript(`
	redis.call('HSET', KEYS[1], ARGV[2], redis.call('HGET', KEYS[1], ARGV[1]))
	return redis.call('HDEL', KEYS[1], ARGV[1])`)

// Each side reads the other's re-entry count correctly.
func TestReentry(t *testing.T) {
	eachKind(t, func(t *testing.T, j *redisson.JVM, k kind) {
		c, _ := connect(t)
		name := t.Name()
		a := j.Owner(t, "a").Object(k.java, name)
		a.Call("lock").OK()
		if k.once {
			require.Error(t, a.Call("lock").Err())
			a.Call("unlock").OK()
			return
		}
		a.Call("lock").OK()
		info, err := c.Inspect(t.Context(), name)
		require.NoError(t, err)
		require.Len(t, info.Holders, 1)
		require.EqualValues(t, 2, info.Holders[0].Count)
		require.Equal(t, j.Owner(t, "a").Field(), info.Holders[0].Owner)
		a.Call("unlock").OK()
		_, err = k.mine(c, name).TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired, "one hold is left")
		a.Call("unlock").OK()

		both := func() (outer, inner *holdfast.Hold) {
			outer, err := k.mine(c, name).Lock(holdfast.WithOwner(t.Context()), holdfast.Lease(fixed))
			require.NoError(t, err)
			inner, err = k.mine(c, name).Lock(outer.Context(), holdfast.Lease(fixed))
			require.NoError(t, err)
			return outer, inner
		}
		// Java reads and increments Go's count. It queries only its own threads, so the field is renamed to one of
		// them.
		outer, inner := both()
		require.NoError(t, renamed.Run(t.Context(), server.Client(t), []string{name},
			field(k, outer.Owner()), field(k, j.Owner(t, "a").Field())).Err())
		require.Equal(t, 2, redisson.Get[int](a.Call("getHoldCount")))
		a.Call("lock").OK()
		require.Equal(t, 3, redisson.Get[int](a.Call("getHoldCount")))
		for left := 2; left >= 0; left-- {
			require.True(t, redisson.Get[bool](a.Call("isHeldByCurrentThread")))
			a.Call("unlock").OK()
			require.Equal(t, left, redisson.Get[int](a.Call("getHoldCount")))
		}
		require.False(t, redisson.Get[bool](a.Call("isLocked")))
		require.ErrorIs(t, inner.Unlock(t.Context()), holdfast.ErrNotHeld)

		outer, inner = both()
		require.NoError(t, inner.Unlock(t.Context()))
		require.False(t, redisson.Get[bool](a.Call("tryLock")), "one hold is left")
		require.NoError(t, outer.Unlock(t.Context()))
		require.True(t, redisson.Get[bool](a.Call("tryLock")))
		a.Call("unlock").OK()
	})
}

// holder starts a process that holds and renews one lock of every kind, named after name and the kind, until it is
// killed. The channel is closed when it has exited.
func holder(t *testing.T, name string) (*exec.Cmd, <-chan struct{}) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), holderEnv+"="+server.Addr()+" "+name)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	gone := make(chan struct{})
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // normally it is already dead
		<-gone
	})
	holds := make(chan bool, 1)
	go func() {
		defer close(gone)
		lines := bufio.NewScanner(out)
		holds <- lines.Scan()
		_ = cmd.Wait() // it was killed
	}()
	require.True(t, redistest.Receive(t, holds, "it holds the locks"), "it has ended")
	return cmd, gone
}

// hold is the main function of that process.
func hold(addr, name string) error {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	c, err := holdfast.New(rdb, holdfast.WithLease(watched))
	if err != nil {
		return err
	}
	for _, k := range kinds {
		if _, err := k.mine(c, name+k.java).Lock(context.Background()); err != nil {
			return err
		}
	}
	fmt.Println("holds all")
	time.Sleep(redistest.Never) // real time: until it is killed
	return nil
}

// Each side's renewals keep the other waiting. Go acquires the lock of a killed JVM when its lease expires, and vice
// versa.
func TestTheOtherSideDies(t *testing.T) {
	for _, version := range selected(newest, older) {
		survivor := shared(t, version)
		known := slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return lacks(version, k.java) })
		t.Run(version+"/Go", func(t *testing.T) {
			t.Parallel()
			dying, killed := holder(t, t.Name())
			var names []string
			waits := make(map[string]*redisson.Future)
			for _, k := range known {
				o, name := survivor.Owner(t, k.java), t.Name()+k.java
				require.False(t, redisson.Get[bool](o.Object(k.java, name).Call("tryLock")))
				names, waits[k.java] = append(names, name), o.Object(k.java, name).Call("lock")
				if !k.silent { // a spin lock polls
					awaitParked(t, o)
				}
			}
			awaitRenewal(t, server.Client(t), names...)
			for java, f := range waits {
				requireBlocked(t, f, "two holders: "+java)
			}
			require.NoError(t, dying.Process.Kill())
			<-killed
			for java, f := range waits {
				f.OK()
				survivor.Owner(t, java).Object(java, t.Name()+java).Call("unlock").OK()
			}
		})
		t.Run(version+"/Java", func(t *testing.T) {
			t.Parallel()
			victim := redisson.Start(t, home, renewing(version))
			var names []string
			waiters := make(map[string]<-chan result)
			for _, k := range known {
				name := t.Name() + k.java
				victim.Owner(t, "a").Object(k.java, name).Call("lock").OK()
				c, _ := connect(t)
				names, waiters[k.java] = append(names, name), k.wait(t, c, name)
			}
			awaitRenewal(t, server.Client(t), names...)
			for java, got := range waiters {
				require.Empty(t, got, "two holders: %s", java)
			}
			victim.Kill()
			for java, got := range waiters {
				require.NoError(t, receive(t, got, java).hold.Unlock(t.Context()))
			}
		})
	}
}

// The holder notices a force unlock by the other side.
func TestForcedByTheOtherSide(t *testing.T) {
	eachKind(t, func(t *testing.T, j *redisson.JVM, k kind) {
		c, _ := connect(t, holdfast.WithLease(watched))
		name := t.Name()
		a := j.Owner(t, "a").Object(k.java, name)

		h, err := k.mine(c, name).Lock(t.Context())
		require.NoError(t, err)
		require.True(t, redisson.Get[bool](a.Call("forceUnlock")))
		redistest.Receive(t, h.Context().Done(), "the next renewal notifies the Go holder")
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
		require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost)

		a.Call("lock").OK()
		got := k.wait(t, c, name)
		forced, err := k.mine(c, name).ForceUnlock(t.Context())
		require.NoError(t, err)
		require.True(t, forced)
		r := receive(t, got, "the lock that was forced open")
		require.Error(t, a.Call("unlock").Err(), "Java doesn't hold it any more")
		require.NoError(t, r.hold.Context().Err())
		require.NoError(t, r.hold.Unlock(t.Context()))
	})
}

// Tokens increase across both sides, and a re-entry in Go keeps its token.
func TestFencingTokensGrow(t *testing.T) {
	recentVersions(t, func(t *testing.T, j *redisson.JVM) {
		c, _ := connect(t)
		last := int64(0)
		a := j.Owner(t, "a").Object("FencedLock", t.Name())
		for range 5 {
			token := redisson.Get[int64](a.Call("lockAndGetToken"))
			require.Greater(t, token, last)
			a.Call("unlock").OK()
			h, err := c.FencedLock(t.Name()).Lock(t.Context())
			require.NoError(t, err)
			require.Greater(t, h.Token(), token)
			again, err := c.FencedLock(t.Name()).Lock(h.Context())
			require.NoError(t, err)
			require.Equal(t, h.Token(), again.Token())
			require.Equal(t, h.Token(), redisson.Get[int64](a.Call("getToken")))
			last = h.Token()
			require.NoError(t, again.Unlock(t.Context()))
			require.NoError(t, h.Unlock(t.Context()))
		}
	})
}
