package rrwlock_test

import (
	"context"
	"sync"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rrwlock"
)

func TestContract(t *testing.T) {
	t.Parallel()
	for name, side := range map[string]func(*rrwlock.RWLock) rrwlock.Locker{
		"Read":  (*rrwlock.RWLock).Read,
		"Write": (*rrwlock.RWLock).Write,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			locks := make(map[rrwlock.Locker]*rrwlock.RWLock)
			clients := make(map[rrwlock.Locker]*holdfast.Client)
			k := locktest.Kind{
				Redis: redistest.For(t).Client(t),
				New: func(t *testing.T) func(string) rrwlock.Locker {
					c := clienttest.Connect(t)
					return func(name string) rrwlock.Locker {
						rw := c.RWLock(name)
						l := side(rw)
						mu.Lock()
						defer mu.Unlock()
						locks[l], clients[l] = rw, c
						return l
					}
				},
				Resume: func(l rrwlock.Locker, ctx context.Context, handle string) (*rrwlock.Hold, error) {
					return clients[l].Resume(ctx, handle)
				},
				ReadWrite: true,
			}
			if name == "Read" {
				k.Rival = func(l rrwlock.Locker) rrwlock.Locker { return locks[l].Write() }
			}
			locktest.Run(t, k)
		})
	}
}
