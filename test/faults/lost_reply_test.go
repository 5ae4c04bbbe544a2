package faults

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// locks lists the kinds that use a new holder ID for each attempt.
var locks = map[string]struct {
	take string // the acquire script
	make func(c *holdfast.Client, name string) rlock.Locker
}{
	"lock":   {"acquire.lua", func(c *holdfast.Client, name string) rlock.Locker { return c.Lock(name) }},
	"fenced": {"acquire_fenced.lua", func(c *holdfast.Client, name string) rlock.Locker { return c.FencedLock(name) }},
	"fair":   {"acquire_fair.lua", func(c *holdfast.Client, name string) rlock.Locker { return c.FairLock(name) }},
	"read":   {"acquire.lua", func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Read() }},
	"write":  {"acquire.lua", func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Write() }},
}

// runOnlyFirstAttempt lets the first call of a script run but drops its reply, and blocks all retries.
func runOnlyFirstAttempt(t *testing.T, p *faultproxy.Proxy, script string) (end func()) {
	first := p.Add(faultproxy.Rule{Match: sending(t, script), Times: 1, Do: faultproxy.DropReply})
	others := p.Add(faultproxy.Rule{Match: sending(t, script), Do: faultproxy.DropRequest})
	return func() {
		first.Remove()
		others.Remove()
		require.NotZero(t, others.Hits(), "there was a second try")
	}
}

// A caller gives up after several attempts. The hold of the first is released, although the last, with its own
// holder ID, never arrived.
func TestUnconfirmedFirstAttemptIsReleased(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for kind, l := range locks {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			p, c := connectVia(t, redistest.For(t), readTimeout(100*time.Millisecond), holdfast.WithLease(never), holdfast.WithCommandTimeout(1500*time.Millisecond))
			end := runOnlyFirstAttempt(t, p, l.take)
			_, err := l.make(c, t.Name()).TryLock(t.Context())
			require.ErrorIs(t, err, holdfast.ErrUnavailable)
			end()
			h, err := l.make(connect(t), t.Name()).Lock(t.Context(), rlock.Wait(prompt))
			require.NoError(t, err)
			require.NoError(t, h.Unlock(t.Context()))
		})
	}
}

// In the same situation, a handle stays valid.
func TestUnconfirmedResumeKeepsTheHandleValid(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for kind, l := range locks {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			p, c := connectVia(t, redistest.For(t), readTimeout(100*time.Millisecond), holdfast.WithLease(never), holdfast.WithCommandTimeout(2*time.Second))
			h, err := l.make(c, t.Name()).Lock(t.Context())
			require.NoError(t, err)
			handle, err := h.Detach()
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
			defer cancel()
			end := runOnlyFirstAttempt(t, p, "transfer.lua")
			_, err = c.Resume(ctx, handle)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			end()
			h, err = c.Resume(t.Context(), handle)
			require.NoError(t, err)
			require.NoError(t, h.Unlock(t.Context()))
		})
	}
}

// A caller cancels a Resume. The command that restores the handle is lost once and retried.
func TestRestoringAHandleIsRetried(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for kind, l := range locks {
		t.Run(kind, func(t *testing.T) {
			p, c := connectVia(t, redistest.For(t), readTimeout(time.Second), holdfast.WithLease(never))
			h, err := l.make(c, t.Name()).Lock(t.Context())
			require.NoError(t, err)
			handle, err := h.Detach()
			require.NoError(t, err)
			arrives := make(chan struct{})
			resumed := p.Add(faultproxy.Rule{Match: sending(t, "transfer.lua"), Times: 1, Do: faultproxy.HoldReply(arrives)})
			back := p.Add(faultproxy.Rule{Match: sending(t, "transfer.lua"), Times: 1, Do: faultproxy.DropRequest})
			ctx, cancel := context.WithCancel(t.Context())
			call := async(func() (*holdfast.Hold, error) { return c.Resume(ctx, handle) })
			<-resumed.Done()
			cancel()
			require.ErrorIs(t, await(t, call, prompt, "the canceled call returns").err, context.Canceled)
			close(arrives)
			<-back.Done()
			other := connect(t)
			eventually(t, "the handle is good again", func() bool {
				h, err = other.Resume(t.Context(), handle)
				return err == nil
			})
			require.NoError(t, h.Unlock(t.Context()))
		})
	}
}

// A fair lock is granted to a waiter whose reply is lost, and another waiter of the same client cancels. Its
// dequeue takes neither the lock nor the queue position from the first, even if connections fail for a while
// afterwards.
func TestUnconfirmedGrantSurvivesAnotherWaitersDequeue(t *testing.T) {
	t.Parallel()
	for what, cutOff := range map[string]bool{"lost": false, "lost, and no connection": true} {
		t.Run(what, func(t *testing.T) {
			var unreachable atomic.Bool
			p, c := connectVia(t, redistest.For(t), func(o *redis.Options) {
				o.ReadTimeout, o.DialerRetries = 100*time.Millisecond, 1
				o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
					if unreachable.Load() {
						return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
					}
					return new(net.Dialer).DialContext(ctx, network, addr)
				}
			}, holdfast.WithCommandTimeout(600*time.Millisecond))
			held, err := connect(t).FairLock(t.Name()).Lock(t.Context())
			require.NoError(t, err)
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			stands := func(ctx context.Context, c *holdfast.Client, place int64) <-chan result {
				got := async(func() (*holdfast.Hold, error) { return c.FairLock(t.Name()).Lock(ctx) })
				eventually(t, "it is queued", func() bool {
					return redistest.For(t).Client(t).LLen(t.Context(), "redisson_lock_queue:{"+t.Name()+"}").Val() == place
				})
				return got
			}
			first, second, behind := stands(t.Context(), c, 1), stands(ctx, c, 2), stands(t.Context(), connect(t), 3)

			lost := p.Add(faultproxy.Rule{Match: sending(t, "acquire_fair.lua"), Times: 1, Do: faultproxy.DropReply})
			require.NoError(t, held.Unlock(t.Context()))
			<-lost.Done()
			if cutOff {
				unreachable.Store(true)
				p.Cut()
				_, err := c.FairLock(t.Name()).TryLock(t.Context()) // meanwhile the first waiter's retry has failed
				require.ErrorIs(t, err, holdfast.ErrUnavailable)
			}
			leave()
			require.Error(t, (<-second).err)
			unreachable.Store(false)
			for _, next := range []<-chan result{first, behind} {
				got := await(t, next, prompt, "it is its turn")
				require.NoError(t, got.err)
				require.NoError(t, got.hold.Unlock(t.Context()))
			}
		})
	}
}
