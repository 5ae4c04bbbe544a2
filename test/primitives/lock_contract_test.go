package primitives

import (
	"context"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestContract(t *testing.T) {
	for name, lock := range map[string]func(c *holdfast.Client, name string, opts ...rlock.CreateOption) rlock.Locker{
		"Lock": func(c *holdfast.Client, name string, opts ...rlock.CreateOption) rlock.Locker {
			return c.Lock(name, opts...)
		},
		"FencedLock": func(c *holdfast.Client, name string, opts ...rlock.CreateOption) rlock.Locker {
			return c.FencedLock(name, opts...)
		},
		"FairLock": func(c *holdfast.Client, name string, opts ...rlock.CreateOption) rlock.Locker {
			return c.FairLock(name, opts...)
		},
		"SpinLock": func(c *holdfast.Client, name string, opts ...rlock.CreateOption) rlock.Locker {
			return c.SpinLock(name, nil, opts...)
		},
	} {
		for suffix, opts := range map[string][]rlock.CreateOption{"": nil, "NonReentrant": {rlock.NonReentrant()}} {
			t.Run(name+suffix, func(t *testing.T) {
				t.Parallel()
				clients := make(map[rlock.Locker]*holdfast.Client)
				locktest.Run(t, locktest.Kind{
					Redis:        redistest.For(t).Client(t),
					NonReentrant: opts != nil,
					Polls:        name == "SpinLock",
					New: func(t *testing.T) func(string) rlock.Locker {
						c := clienttest.Connect(t)
						return func(name string) rlock.Locker {
							l := lock(c, name, opts...)
							clients[l] = c
							return l
						}
					},
					Resume: func(l rlock.Locker, ctx context.Context, handle string) (*rlock.Hold, error) {
						return clients[l].Resume(ctx, handle)
					},
				})
			})
		}
	}
}
