package primitives

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// Unlock with the context of a nested hold waits for the reply, although the release cancels that context.
func TestUnlockWithTheContextOfAnInnerHold(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	for what, c := range map[string]struct {
		outer, inner func(c *holdfast.Client, name string) rlock.Locker
	}{
		"two locks": {
			func(c *holdfast.Client, name string) rlock.Locker { return c.Lock(name + ":a") },
			func(c *holdfast.Client, name string) rlock.Locker { return c.Lock(name + ":b") },
		},
		"downgrade": {
			func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Write() },
			func(c *holdfast.Client, name string) rlock.Locker { return c.RWLock(name).Read() },
		},
		"multi lock": {
			func(c *holdfast.Client, name string) rlock.Locker {
				return c.MultiLock(c.Lock(name+":a"), c.Lock(name+":b"))
			},
			func(c *holdfast.Client, name string) rlock.Locker { return c.Lock(name + ":c") },
		},
		"multi lock of types around locks": {
			func(c *holdfast.Client, name string) rlock.Locker {
				return c.MultiLock(opaque{c.Lock(name + ":a")}, opaque{c.Lock(name + ":b")})
			},
			func(c *holdfast.Client, name string) rlock.Locker { return c.Lock(name + ":c") },
		},
	} {
		for how, unlock := range map[string]func(l rlock.Locker, h *holdfast.Hold, ctx context.Context) error{
			"hold": func(_ rlock.Locker, h *holdfast.Hold, ctx context.Context) error { return h.Unlock(ctx) },
			"lock": func(l rlock.Locker, _ *holdfast.Hold, ctx context.Context) error { return l.Unlock(ctx) },
		} {
			t.Run(what+"/"+how, func(t *testing.T) {
				p, client := connectVia(t, redistest.For(t), unhurried)
				l := c.outer(client, t.Name())
				outer, err := l.Lock(t.Context())
				require.NoError(t, err)
				inner, err := c.inner(client, t.Name()).Lock(outer.Context())
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(inner.Context(), redistest.Never)
				defer cancel()

				arrives := make(chan struct{})
				held := p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.HoldReply(arrives)})
				call := async(func() (*holdfast.Hold, error) { return nil, unlock(l, outer, ctx) })
				redistest.Receive(t, held.Done(), "the command has run")
				redistest.Receive(t, ctx.Done(), "the inner hold ends")
				close(arrives)
				require.NoError(t, redistest.Receive(t, call, "the unlock").err)
				require.NoError(t, inner.Unlock(t.Context()))
				requireNoKeys(t, rdb, t.Name())
			})
		}
	}
}

// A holder is notified of a ForceUnlock even if its caller canceled before the reply.
func TestCanceledForceUnlockStillEndsTheHold(t *testing.T) {
	t.Parallel()
	p, c := connectVia(t, redistest.For(t), unhurried)
	l := c.Lock(t.Name())
	h, err := l.Lock(t.Context(), rlock.Lease(redistest.Never))
	require.NoError(t, err)
	arrives := make(chan struct{})
	held := p.Add(faultproxy.Rule{Match: sending(t, "force.lua"), Times: 1, Do: faultproxy.HoldReply(arrives)})
	ctx, cancel := context.WithCancel(t.Context())
	call := async(func() (*holdfast.Hold, error) { _, err := l.ForceUnlock(ctx); return nil, err })
	redistest.Receive(t, held.Done(), "the command has run")
	cancel()
	require.ErrorIs(t, redistest.Receive(t, call, "the canceled call returns").err, context.Canceled)
	require.NoError(t, h.Context().Err())
	close(arrives)
	redistest.Receive(t, h.Context().Done(), "the hold ends")
	require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost)
}
