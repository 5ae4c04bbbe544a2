package redisson_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const rwChannel = "redisson_rwlock:{%}"

var writeKind = kind{java: "WriteLock", channel: rwChannel, mine: func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Write() }}

var readKind = kind{java: "ReadLock", channel: rwChannel, mine: func(c *holdfast.Client, n string) holdfast.Locker { return c.RWLock(n).Read() }}

// Readers of both sides share the lock and block writers of both sides. A writer acquires when the last reader of
// either side releases.
func TestReadersOfBothSides(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		for _, last := range []string{"Go", "Java"} {
			t.Run("last "+last, func(t *testing.T) {
				t.Parallel()
				c, _ := connect(t)
				renews, _ := connect(t, holdfast.WithLease(watched))
				name := t.Name()
				theirs := j.Owner(t, "reader").Object("ReadLock", name)
				theirs.Call("lock").OK()
				mine, err := renews.RWLock(name).Read().Lock(t.Context())
				require.NoError(t, err)
				require.True(t, redisson.Get[bool](j.Owner(t, "another").Object("ReadLock", name).Call("tryLock")))
				j.Owner(t, "another").Object("ReadLock", name).Call("unlock").OK()

				require.False(t, redisson.Get[bool](j.Owner(t, "writer").Object("WriteLock", name).Call("tryLock")))
				_, err = c.RWLock(name).Write().TryLock(t.Context())
				require.ErrorIs(t, err, holdfast.ErrNotAcquired)

				javaWriter := j.Owner(t, "writer").Object("WriteLock", name)
				goWriter := writeKind.wait(t, c, name)
				awaitRenewal(t, server.Client(t), "{"+name+"}:"+mine.Owner()+":rwlock_timeout:1")
				require.Empty(t, goWriter, "a writer beside readers")
				giveBack := []func(){
					func() { theirs.Call("unlock").OK() },
					func() { require.NoError(t, mine.Unlock(t.Context())) },
				}
				if last == "Java" {
					giveBack[0], giveBack[1] = giveBack[1], giveBack[0]
				}
				giveBack[0]()
				require.False(t, redisson.Get[bool](javaWriter.Call("tryLock")), "a reader is left")
				giveBack[1]()
				w := receive(t, goWriter, "the write lock")
				waits := javaWriter.Call("lock")
				awaitParked(t, j.Owner(t, "writer"))
				require.NoError(t, w.hold.Unlock(t.Context()))
				waits.OK()
				_, err = c.RWLock(name).Read().TryLock(t.Context())
				require.ErrorIs(t, err, holdfast.ErrNotAcquired)

				// A writer's unlock admits all waiting readers of the other side.
				var readers []<-chan result
				for i := range 3 { // one client has one subscription
					c, _ := connect(t)
					readers = append(readers, readKind.waitWithOthers(i, t, c, name))
				}
				javaWriter.Call("unlock").OK()
				var in []*holdfast.Hold
				for _, got := range readers {
					in = append(in, receive(t, got, "a read lock").hold)
				}
				for _, h := range in {
					require.NoError(t, h.Unlock(t.Context()))
				}
			})
		}
	})
}

// Java readers wait for a Go writer, and all acquire when it unlocks.
func TestJavaReadersWaitForGo(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		c, _ := connect(t)
		w, err := c.RWLock(t.Name()).Write().Lock(t.Context(), holdfast.Lease(fixed))
		require.NoError(t, err)
		var got []*redisson.Future
		for _, who := range []string{"a", "b", "c"} {
			require.False(t, redisson.Get[bool](j.Owner(t, who).Object("ReadLock", t.Name()).Call("tryLock")))
			got = append(got, j.Owner(t, who).Object("ReadLock", t.Name()).Call("lock"))
			awaitParked(t, j.Owner(t, who))
		}
		require.NoError(t, w.Unlock(t.Context()))
		for _, f := range got {
			f.OK()
		}
		info, err := c.Inspect(t.Context(), t.Name())
		require.NoError(t, err)
		require.Len(t, info.Holders, 3)
		for _, who := range []string{"a", "b", "c"} {
			j.Owner(t, who).Object("ReadLock", t.Name()).Call("unlock").OK()
		}
	})
}

// After a downgrade, the other side's readers can acquire and its writers cannot. Redisson publishes nothing for a
// downgrade.
func TestDowngrade(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		c, _ := connect(t)
		name := t.Name()
		w, err := c.RWLock(name).Write().Lock(t.Context(), holdfast.Lease(fixed))
		require.NoError(t, err)
		r, err := c.RWLock(name).Read().Lock(w.Context(), holdfast.Lease(fixed))
		require.NoError(t, err)
		theirs := j.Owner(t, "a").Object("ReadLock", name)
		waits := theirs.Call("lock")
		awaitParked(t, j.Owner(t, "a"))
		require.NoError(t, w.Unlock(t.Context()))
		waits.OK()
		require.False(t, redisson.Get[bool](j.Owner(t, "w").Object("WriteLock", name).Call("tryLock")))
		theirs.Call("unlock").OK()
		require.NoError(t, r.Unlock(t.Context()))

		jw, jr := j.Owner(t, "b").Object("WriteLock", name), j.Owner(t, "b").Object("ReadLock", name)
		jw.Call("lock").OK()
		jr.Call("lock").OK()
		jw.Call("unlock").OK()
		mine, err := c.RWLock(name).Read().TryLock(t.Context())
		require.NoError(t, err)
		_, err = c.RWLock(name).Write().TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		jr.Call("unlock").OK()
		require.NoError(t, mine.Unlock(t.Context()))
		require.Zero(t, server.Client(t).Exists(t.Context(), name).Val())
	})
}

// lastWithTheirHash counts the read holds, KEYS[3] and KEYS[4], that expire at most ARGV[1] ms before their hashes.
const lastWithTheirHash = `
	local n = 0
	for i = 1, 2 do
		if redis.call('PTTL', KEYS[i]) - redis.call('PTTL', KEYS[i + 2]) <= tonumber(ARGV[1]) then n = n + 1 end
	end
	return n`

// Redisson 3.52.0 renews the keys of read holds only for the first name of a batch. Those of the other names expire
// although their hash remains, so the next script, Redisson's or ours, treats those readers as gone.
func TestOlderRenewsTheFirstReadLockOnly(t *testing.T) {
	for _, version := range selected(newest, older) {
		renewed := map[string]int{newest: 2, older: 1}[version]
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			j := redisson.Start(t, home, renewing(version))
			rdb := server.Client(t)
			var holds []string
			for _, who := range []string{"a", "b"} {
				name := t.Name() + who
				j.Owner(t, who).Object("ReadLock", name).Call("lock").OK()
				holds = append(holds, "{"+name+"}:"+j.Owner(t, who).Field()+":rwlock_timeout:1")
			}
			require.EqualValues(t, 2, rdb.Exists(t.Context(), holds...).Val())
			names := []string{t.Name() + "a", t.Name() + "b"}
			awaitRenewal(t, rdb, names...)
			redistest.Eventually(t, func() bool { // at the first renewal that has both names in one batch
				n, err := rdb.Eval(t.Context(), lastWithTheirHash, append(names, holds...), (watched / 6).Milliseconds()).Int()
				return err == nil && n == renewed
			}, "%d of the read holds are renewed", renewed)
		})
	}
}

// Redisson drops a writer's release message for a waiter that is not parked yet. It wakes only the parked threads, so
// one that just got a busy reply sleeps until the TTL that it saw has passed. Here the reply arrives after the
// message, on a different connection.
func TestReleaseOfAWriterIsMissed(t *testing.T) {
	for _, version := range selected(newest, older) {
		t.Run(version, func(t *testing.T) {
			name := t.Name()
			proxy := faultproxy.New(t, server.Addr())
			config := alone(version)
			config.Addrs = []string{proxy.Addr()}
			j := redisson.Start(t, home, config)
			c, _ := connect(t)
			w, err := c.RWLock(name).Write().Lock(t.Context())
			require.NoError(t, err)

			asleep := j.Owner(t, "asleep")
			woken := asleep.Field()
			got := asleep.Object("ReadLock", name).Call("lock")
			awaitParked(t, asleep)

			// The second reader tries, shares the first reader's subscription, and tries again. That reply is held
			// back.
			answer := make(chan struct{})
			tries := 0
			id := j.Owner(t, "late").Field()
			held := proxy.Add(faultproxy.Rule{
				Match: func(cmd []string) bool {
					if slices.Contains(cmd, name) && slices.Contains(cmd, id) {
						tries++
					}
					return tries == 2
				},
				Times: 1,
				Do:    faultproxy.HoldReply(answer),
			})
			late := j.Owner(t, "late").Object("ReadLock", name).Call("lock")
			redistest.Receive(t, held.Done(), "the second reader tries again")
			// Don't wait for its reply, which may use the connection that is held back.
			again := proxy.Add(faultproxy.Rule{Match: func(cmd []string) bool {
				return slices.Contains(cmd, name) && slices.Contains(cmd, woken)
			}})
			require.NoError(t, w.Unlock(t.Context()))
			redistest.Receive(t, again.Done(), "the first reader retries") // so the message has arrived
			close(answer)
			got.OK()
			awaitParked(t, j.Owner(t, "late"))
			require.True(t, redisson.Get[bool](j.Owner(t, "third").Object("ReadLock", name).Call("tryLock")), "readers may acquire")
			requireBlocked(t, late, "it has heard the message")

			// The last reader's release is another message, which isn't lost.
			j.Owner(t, "third").Object("ReadLock", name).Call("unlock").OK()
			asleep.Object("ReadLock", name).Call("unlock").OK()
			late.OK()
			j.Owner(t, "late").Object("ReadLock", name).Call("unlock").OK()
		})
	}
}
