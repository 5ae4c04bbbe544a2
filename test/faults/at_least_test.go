package faults

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// A side of a read-write lock lasts as long as its longest hold. What comes after the grant doesn't
// shorten a minimum time.
func TestMinimumTimeOfAReadWriteLock(t *testing.T) {
	const least = 3 * time.Second
	for how, then := range map[string]func(c *holdfast.Client, h *holdfast.Hold){
		"resumed for a shorter time": func(_ *holdfast.Client, h *holdfast.Hold) {
			handle, err := h.Detach()
			require.NoError(t, err)
			_, err = connect(t).Resume(t.Context(), handle, rlock.Lease(300*time.Millisecond))
			require.NoError(t, err)
		},
		"extended": func(c *holdfast.Client, h *holdfast.Hold) {
			require.NoError(t, h.Extend(t.Context(), 600*time.Millisecond))
			require.NoError(t, c.Close())
		},
	} {
		for side, l := range map[string]func(c *holdfast.Client, name string) rlock.Locker{
			"read":  func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Read() },
			"write": func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Write() },
		} {
			t.Run(side+", "+how, func(t *testing.T) {
				t.Parallel() // it waits for the end
				c, began := connect(t), time.Now()
				h, err := l(c, t.Name()).Lock(t.Context(), rlock.AtLeast(least), rlock.Lease(500*time.Millisecond))
				require.NoError(t, err)
				then(c, h)
				_, err = connect(t).RWLock(t.Name()).Write().Lock(t.Context())
				require.NoError(t, err)
				require.GreaterOrEqual(t, time.Since(began), least)
			})
		}
	}
}

// A multi lock that is refused has taken some of its members already: their minimum time is
// forgotten, and no other.
func TestMinimumTimeOfARefusedMultiLock(t *testing.T) {
	p, c := connectVia(t, server, nil)
	other := connect(t)
	a, b := c.Lock(t.Name()+"-a"), c.Lock(t.Name()+"-b")
	_, err := other.Lock(b.Name()).Lock(t.Context())
	require.NoError(t, err)

	outer, err := a.Lock(t.Context())
	require.NoError(t, err)
	_, err = c.MultiLock(a, b).TryLock(outer.Context(), rlock.AtLeast(time.Hour))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NoError(t, outer.Unlock(t.Context()))
	theirs, err := other.Lock(a.Name()).TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, theirs.Unlock(t.Context()))

	// The outer hold has one, and is released while the multi lock asks.
	outer, err = a.Lock(t.Context(), rlock.AtLeast(time.Hour))
	require.NoError(t, err)
	answer, take := make(chan struct{}), sending(t, "acquire.lua")
	asks := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return take(cmd) && cmd[3] == b.Name() }, Times: 1, Do: faultproxy.HoldReply(answer)})
	refused := async(func() (*holdfast.Hold, error) {
		return c.MultiLock(a, b).TryLock(outer.Context(), rlock.AtLeast(time.Second))
	})
	<-asks.Done()
	require.NoError(t, outer.Unlock(t.Context()))
	close(answer)
	require.Error(t, (<-refused).err)
	_, err = other.Lock(a.Name()).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

// The first member's lease is over before the last one answers.
func TestMinimumTimeOfAMultiLockThatTookTooLong(t *testing.T) {
	p, c := connectVia(t, server, nil)
	a, b := c.Lock(t.Name()+"-a"), c.Lock(t.Name()+"-b")
	answer, take := make(chan struct{}), sending(t, "acquire.lua")
	asks := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return take(cmd) && cmd[3] == b.Name() }, Do: faultproxy.HoldReply(answer)})
	got := async(func() (*holdfast.Hold, error) {
		return c.MultiLock(a, b).TryLock(t.Context(), rlock.AtLeast(time.Hour), rlock.Lease(300*time.Millisecond))
	})
	<-asks.Done()
	time.AfterFunc(500*time.Millisecond, func() { close(answer) })
	require.Error(t, (<-got).err)
	for _, l := range []rlock.Locker{a, b} {
		_, err := connect(t).Lock(l.Name()).TryLock(t.Context(), holdfast.Wait(prompt))
		require.NoError(t, err)
	}
}

// A lock is forced open in its minimum time. The answer to the next caller of that client is lost.
func TestMinimumTimeEndsWithForce(t *testing.T) {
	p, c := connectVia(t, server, readTimeout(200*time.Millisecond))
	l := c.Lock(t.Name())
	h, err := l.Lock(t.Context(), rlock.AtLeast(time.Hour))
	require.NoError(t, err)
	next := async(func() (*holdfast.Hold, error) { return l.TryLock(t.Context(), holdfast.Wait(prompt)) })
	channel := "redisson_lock__channel:{" + t.Name() + "}"
	require.NoError(t, h.Unlock(t.Context()))
	eventually(t, "the next one waits for the end of that time", func() bool {
		held, err := server.Client(t).HKeys(t.Context(), t.Name()).Result()
		require.NoError(t, err)
		listeners, err := server.Client(t).PubSubNumSub(t.Context(), channel).Result()
		return err == nil && listeners[channel] > 0 && len(held) == 1 && strings.HasPrefix(held[0], "done.")
	})
	never := make(chan struct{})
	defer close(never)
	take, rdb := sending(t, "acquire.lua"), server.Client(t)
	isGranted := func(cmd []string) bool { return take(cmd) && rdb.Exists(t.Context(), t.Name()).Val() == 0 }
	p.Add(faultproxy.Rule{Match: isGranted, Times: 1, Do: faultproxy.HoldReply(never)})
	opened, err := connect(t).Lock(t.Name()).ForceUnlock(t.Context())
	require.NoError(t, err)
	require.True(t, opened)
	got := <-next
	require.NoError(t, got.err)
	require.NoError(t, got.hold.Unlock(t.Context()))
}

// Beside other readers of its client an abandoned Resume can't give the hold back to the handle.
func TestMinimumTimeOfAnAbandonedResume(t *testing.T) {
	p, c := connectVia(t, server, nil)
	other := connect(t)
	mine, err := c.RWLock(t.Name()).Read().Lock(t.Context())
	require.NoError(t, err)
	h, err := other.RWLock(t.Name()).Read().Lock(t.Context(), rlock.AtLeast(time.Hour))
	require.NoError(t, err)
	handle, err := h.Detach()
	require.NoError(t, err)
	answer := make(chan struct{})
	asks := p.Add(faultproxy.Rule{Match: sending(t, "transfer.lua"), Times: 1, Do: faultproxy.HoldReply(answer)})
	ctx, cancel := context.WithCancel(t.Context())
	resumed := async(func() (*holdfast.Hold, error) { return c.Resume(ctx, handle) })
	<-asks.Done()
	cancel()
	require.ErrorIs(t, (<-resumed).err, context.Canceled)
	close(answer)
	_, err = c.Resume(t.Context(), handle) // behind that answer
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.NoError(t, mine.Unlock(t.Context()))
	_, err = other.RWLock(t.Name()).Write().TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

// A request that comes late, or to a server whose clock is ahead, leaves less time to the key. If the process dies the
// name stays taken for the minimum time all the same, of a multi lock from when all were taken.
func TestMinimumTimeOfALateTake(t *testing.T) {
	const least, late = 20 * time.Second, 1400 * time.Millisecond
	p, c := connectVia(t, server, nil, holdfast.WithLease(3*time.Second))
	a, b := c.Lock(t.Name()+"-a"), c.Lock(t.Name()+"-b")
	arrives, take := make(chan struct{}), sending(t, "acquire.lua")
	p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return take(cmd) && cmd[3] == b.Name() }, Times: 1, Do: faultproxy.HoldRequest(arrives)})
	time.AfterFunc(late, func() { close(arrives) })
	_, err := c.MultiLock(a, b).Lock(t.Context(), rlock.AtLeast(least))
	require.NoError(t, err)
	for _, l := range []rlock.Locker{a, b} {
		eventually(t, l.Name()+" would stay taken for long enough", func() bool {
			return server.Client(t).PTTL(t.Context(), l.Name()).Val() > least-late/2
		})
	}
}

// A hold that gets its minimum time later has it as one that had it from the beginning, also if the process dies.
func TestMinimumTimeGivenLater(t *testing.T) {
	c, other := connect(t), connect(t)
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	require.ErrorIs(t, h.AtLeast(0), holdfast.ErrInvalid)
	require.NoError(t, h.AtLeast(time.Hour))
	eventually(t, "Redis hears of it", func() bool { return server.Client(t).PTTL(t.Context(), t.Name()).Val() > 59*time.Minute })
	require.NoError(t, h.Unlock(t.Context()))
	require.ErrorIs(t, h.AtLeast(time.Hour), holdfast.ErrNotHeld)
	_, err = other.Lock(t.Name()).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

// Detach had no answer: the hold is over, and released in the background, but not before its minimum time.
func TestMinimumTimeOfADetachWithoutAnswer(t *testing.T) {
	p, c := connectVia(t, server, readTimeout(100*time.Millisecond), holdfast.WithCommandTimeout(400*time.Millisecond))
	h, err := c.Lock(t.Name()).Lock(t.Context(), rlock.AtLeast(time.Hour))
	require.NoError(t, err)
	lost := p.Add(faultproxy.Rule{Match: sending(t, "transfer.lua"), Do: faultproxy.CloseAfterForward})
	_, err = h.Detach()
	require.ErrorIs(t, err, holdfast.ErrUncertain)
	lost.Remove()
	eventually(t, "it is released", func() bool {
		held, err := server.Client(t).HKeys(t.Context(), t.Name()).Result()
		require.NoError(t, err)
		require.NotEmpty(t, held, "the name is free")
		return strings.HasPrefix(held[0], "done.")
	})
}

// A try that sat out the read timeout would ask again when a short minimum time is over, and run the
// job a second time.
func TestLostRefusalIsAskedForAgainWithinTheMinimumTime(t *testing.T) {
	const least = 2 * time.Second
	p, c := connectVia(t, server, readTimeout(2*least), holdfast.WithCommandTimeout(5*least))
	_, err := c.Lock(t.Name()).IsLocked(t.Context()) // it connects
	require.NoError(t, err)
	lost := p.Add(faultproxy.Rule{Match: sending(t, "acquire.lua"), Times: 1, Do: faultproxy.DropReply})
	job := func(c *holdfast.Client) error {
		return c.Lock(t.Name()).Do(t.Context(), func(context.Context) error { return nil }, rlock.Wait(0), rlock.AtLeast(least))
	}
	require.NoError(t, job(connect(t)))
	require.ErrorIs(t, job(c), holdfast.ErrNotAcquired)
	require.Equal(t, 1, lost.Hits())
	require.NoError(t, server.Client(t).Del(t.Context(), t.Name()).Err())
}

// Asking again early doesn't keep a distant server from being heard.
func TestShortMinimumTimeOnASlowLink(t *testing.T) {
	p, c := connectVia(t, server, nil, holdfast.WithCommandTimeout(prompt))
	p.SetLatency(200*time.Millisecond, 200*time.Millisecond)
	h, err := c.Lock(t.Name()).TryLock(t.Context(), rlock.AtLeast(time.Second))
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
}
