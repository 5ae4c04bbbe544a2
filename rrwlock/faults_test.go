package rrwlock_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rrwlock"
)

// sending matches the commands that send a script, by its hash or as text.
func sending(t testing.TB, file string) faultproxy.Match {
	t.Helper()
	text, ok := rrwlock.Sources()[file]
	require.True(t, ok, file)
	names := []string{text, redis.NewScript(text).Hash()}
	return func(cmd []string) bool {
		return len(cmd) > 1 && strings.HasPrefix(strings.ToLower(cmd[0]), "eval") && slices.Contains(names, cmd[1])
	}
}

// connectVia returns a client on the test's server behind its own proxy. It loads the scripts first,
// so that no command gets NOSCRIPT.
func connectVia(t testing.TB, readTimeout time.Duration, opts ...holdfast.Option) (*faultproxy.Proxy, *holdfast.Client) {
	t.Helper()
	rdb := plainClient(t)
	for _, text := range rrwlock.Sources() {
		require.NoError(t, rdb.ScriptLoad(t.Context(), text).Err())
	}
	p := faultproxy.New(t, rdb.Options().Addr)
	via := redis.NewClient(&redis.Options{Addr: p.Addr(), ReadTimeout: readTimeout})
	t.Cleanup(func() { require.NoError(t, via.Close()) })
	c, err := holdfast.New(via, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	t.Cleanup(p.Cut) // before the client's Close, which would wait for a read to time out
	return p, c
}

var sides = map[string]func(*rrwlock.RWLock) rrwlock.Locker{
	"read":  (*rrwlock.RWLock).Read,
	"write": (*rrwlock.RWLock).Write,
}

// A caller that cancels while its grant is in flight leaves nothing behind.
func TestCancelDuringGrantLeavesNothing(t *testing.T) {
	t.Parallel()
	for mode, side := range sides {
		t.Run(mode, func(t *testing.T) {
			p, c := connectVia(t, time.Minute)
			sendReply := make(chan struct{})
			granted := p.Add(faultproxy.Rule{Match: sending(t, "acquire.lua"), Times: 1, Do: faultproxy.HoldReply(sendReply)})
			ctx, cancel := context.WithCancel(t.Context())
			call := locking(ctx, side(c.RWLock(t.Name())))
			<-granted.Done()
			require.True(t, locked(t, side(connect(t).RWLock(t.Name()))), "the server has granted it")
			cancel()
			r := <-call
			require.ErrorIs(t, r.err, context.Canceled)
			require.Nil(t, r.hold)
			close(sendReply)
			nothingLeft(t, plainClient(t), t.Name())
		})
	}
}

// A waiter that is notified of a release while its attempt is in flight retries immediately, because
// the reply is older than the notification.
func TestReleaseDuringAttemptCausesRetry(t *testing.T) {
	t.Parallel()
	p, c := connectVia(t, time.Minute, holdfast.WithPollFallback(time.Hour))
	blocker := connect(t)
	held, err := blocker.RWLock(t.Name()).Write().Lock(t.Context())
	require.NoError(t, err)
	marked, err := blocker.Lock(t.Name() + "-mark").Lock(t.Context())
	require.NoError(t, err)

	mark := make(chan error, 1)
	go func() {
		h, err := c.Lock(t.Name() + "-mark").Lock(t.Context())
		if err == nil {
			err = h.Unlock(t.Context())
		}
		mark <- err
	}()
	redistest.Eventually(t, func() bool { return listeners(t, "*"+t.Name()+"-mark*") == 1 }, "the mark has a waiter")

	sendReply := make(chan struct{})
	first := p.Add(faultproxy.Rule{Match: sending(t, "acquire.lua"), Times: 1})
	second := p.Add(faultproxy.Rule{Match: sending(t, "acquire.lua"), Times: 1, Do: faultproxy.HoldReply(sendReply)})
	call := locking(t.Context(), c.RWLock(t.Name()).Read())
	<-first.Done()
	<-second.Done() // sent once the subscription is confirmed
	require.NoError(t, held.Unlock(t.Context()))
	require.NoError(t, marked.Unlock(t.Context()))
	require.NoError(t, <-mark) // same connection, so the notification has arrived too
	close(sendReply)
	select {
	case r := <-call:
		require.NoError(t, r.err)
		require.NoError(t, r.hold.Unlock(t.Context()))
	case <-time.After(3 * time.Second): // a reader retries unprompted every 4 s
		t.Fatal("the waiter sleeps on")
	}
}

// listeners returns how many channels that match a pattern have subscribers.
func listeners(t testing.TB, pattern string) int {
	t.Helper()
	channels, err := plainClient(t).PubSubChannels(t.Context(), pattern).Result()
	require.NoError(t, err)
	return len(channels)
}

// An acquisition or release takes effect once, even if its first reply is lost.
func TestLostRepliesCountOnce(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for mode, side := range sides {
		for _, do := range []struct {
			name  string
			fault faultproxy.Action
		}{{"reply dropped", faultproxy.DropReply}, {"request dropped", faultproxy.DropRequest}} {
			t.Run(mode+"/"+do.name, func(t *testing.T) {
				p, c := connectVia(t, 200*time.Millisecond)
				l := side(c.RWLock(t.Name()))
				ctx := as(t, "a")
				lose := func(script string) {
					p.Add(faultproxy.Rule{Match: sending(t, script), Times: 1, Do: do.fault})
				}
				for i := range 2 {
					lose([]string{"acquire.lua", "update.lua"}[i])
					mustLock(t, l, ctx)
					require.Equal(t, i+1, count(t, l, ctx))
				}
				for i := range 2 {
					lose([]string{"update.lua", "release.lua"}[i])
					require.NoError(t, l.Unlock(ctx))
					require.Equal(t, 1-i, count(t, l, ctx))
				}
				require.ErrorIs(t, l.Unlock(ctx), holdfast.ErrNotHeld)
				nothingLeft(t, plainClient(t), t.Name())
			})
		}
	}
}

// Each reader is renewed, and no reader renews another.
func TestReadersAreRenewedOneByOne(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const lease = 3 * time.Second
	clients := []*holdfast.Client{connect(t, holdfast.WithLease(lease)), connect(t, holdfast.WithLease(lease))}
	writer := connect(t).RWLock(t.Name()).Write()
	var holds []*rrwlock.Hold
	for i := range 50 {
		holds = append(holds, mustLock(t, clients[i%2].RWLock(t.Name()).Read(), as(t, fmt.Sprint(i))))
	}
	requireBusy(t, writer, as(t, "w"), rrwlock.Wait(lease*3/2))
	for i, h := range holds {
		require.NoError(t, h.Context().Err(), i)
		unlock(t, h)
		require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrNotHeld)
		if i < len(holds)-1 {
			requireBusy(t, writer, as(t, "w"))
		}
	}
	unlock(t, awaitHold(t, locking(as(t, "w"), writer), "the last reader is gone"))
	nothingLeft(t, plainClient(t), t.Name())
}

// A dead reader expires with its lease, however long others keep reading.
func TestCrashedReaderExpiresWithItsLease(t *testing.T) {
	t.Parallel()
	const lease = time.Second
	dead, live := connect(t, holdfast.WithLease(lease)), connect(t, holdfast.WithLease(never))
	rw, rdb := live.RWLock(t.Name()), plainClient(t)
	crashed := mustLock(t, dead.RWLock(t.Name()).Read(), as(t, "crashed"))
	h := mustLock(t, rw.Read(), as(t, "live"))
	require.NoError(t, dead.Close()) // held locks are left to expire
	key := "{" + t.Name() + "}:" + crashed.Owner() + ":rwlock_timeout:1"
	redistest.Eventually(t, func() bool { return rdb.Exists(t.Context(), key).Val() == 0 }, "its own lease ends")
	requireBusy(t, connect(t).RWLock(t.Name()).Write(), as(t, "w"))
	require.NoError(t, h.Context().Err())
	unlock(t, h)
	unlock(t, mustLock(t, connect(t).RWLock(t.Name()).Write(), as(t, "w"))) // at once
	nothingLeft(t, rdb, t.Name())
}

// Nothing is published when a dead reader expires, so the waiter relies on the reported TTL.
func TestWriterWaitsOutADeadReader(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const lease = 3 * time.Second
	dead, c := connect(t, holdfast.WithLease(lease)), connectNoPoll(t)
	mustLock(t, dead.RWLock(t.Name()).Read(), as(t, "crashed"))
	w := locking(as(t, "w"), c.RWLock(t.Name()).Write())
	waiting(t, plainClient(t), t.Name(), "writers", 1)
	require.NoError(t, dead.Close())
	unlock(t, awaitHoldWithin(t, lease+prompt, w, "the lease is over"))
	nothingLeft(t, plainClient(t), t.Name())
}

// A read hold is lost when its own key is missing, even though the hash still exists.
func TestLostReadHoldIsReported(t *testing.T) {
	t.Parallel()
	c, other, rdb := connect(t, holdfast.WithLease(3*time.Second)), connect(t), plainClient(t)
	a, b := mustLock(t, c.RWLock(t.Name()).Read(), as(t, "a")), mustLock(t, other.RWLock(t.Name()).Read(), as(t, "b"))
	require.NoError(t, rdb.Del(t.Context(), "{"+t.Name()+"}:"+a.Owner()+":rwlock_timeout:1").Err())
	select {
	case <-a.Context().Done():
	case <-time.After(prompt):
		require.FailNow(t, "not notified")
	}
	require.ErrorIs(t, context.Cause(a.Context()), holdfast.ErrLost)
	require.NoError(t, b.Context().Err())
	unlock(t, b)
	nothingLeft(t, rdb, t.Name())
}

// Shutdown releases both modes, and waiters leave no tickets.
func TestShutdownReleasesBothModes(t *testing.T) {
	t.Parallel()
	c, rdb := connect(t, holdfast.WithLease(never)), plainClient(t)
	other := connectNoPoll(t)
	rw := c.RWLock(t.Name())
	mustLock(t, rw.Write(), as(t, "a"))
	mustLock(t, rw.Read(), as(t, "a"))
	w, r := locking(as(t, "b"), rw.Write()), locking(as(t, "c"), rw.Read())
	waiting(t, rdb, t.Name(), "writers", 1)
	waiting(t, rdb, t.Name(), "readers", 1)
	after := locking(as(t, "d"), other.RWLock(t.Name()).Write())
	require.NoError(t, c.Shutdown(t.Context()))
	require.ErrorIs(t, (<-w).err, holdfast.ErrClosed)
	require.ErrorIs(t, (<-r).err, holdfast.ErrClosed)
	unlock(t, awaitHold(t, after, "it was all released"))
	nothingLeft(t, rdb, t.Name())
}
