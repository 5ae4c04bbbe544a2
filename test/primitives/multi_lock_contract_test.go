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

// opaque hides a lock's type, as a user's wrapper does, so a multi lock can only call its methods.
type opaque struct{ rlock.Locker }

func TestContractMultiLock(t *testing.T) {
	plain := func(c *holdfast.Client, name string) rlock.Locker { return c.Lock(name) }
	for name, members := range map[string]func(c *holdfast.Client, name string) []rlock.Locker{
		"Plain": func(c *holdfast.Client, name string) []rlock.Locker {
			return []rlock.Locker{plain(c, name), plain(c, name+":2"), plain(c, name+":3")}
		},
		"Wrapped": func(c *holdfast.Client, name string) []rlock.Locker {
			return []rlock.Locker{opaque{plain(c, name)}, opaque{plain(c, name+":2")}}
		},
		"Mixed": func(c *holdfast.Client, name string) []rlock.Locker {
			return []rlock.Locker{plain(c, name+":0"), opaque{plain(c, name)}, plain(c, name+":2"), c.MultiLock(plain(c, name+":3"), plain(c, name+":4"))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clients := make(map[rlock.Locker]*holdfast.Client)
			locktest.Run(t, locktest.Kind{
				Redis: redistest.For(t).Client(t),
				New: func(t *testing.T) func(string) rlock.Locker {
					c := clienttest.Connect(t)
					return func(name string) rlock.Locker {
						l := c.MultiLock(members(c, name)...)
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
