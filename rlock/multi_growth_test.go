package rlock_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// allocatedPerMember returns the bytes that each call of a multi lock allocates, divided by its members.
func allocatedPerMember(t *testing.T, c *holdfast.Client, n int) map[string]uint64 {
	var members []holdfast.Locker
	for i := range n {
		members = append(members, c.Lock(fmt.Sprintf("%s:%d", t.Name(), i)))
	}
	l, allocated := c.MultiLock(members...), make(map[string]uint64)
	measure := func(call string, f func() error) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		require.NoError(t, f(), call)
		runtime.ReadMemStats(&after)
		allocated[call] = (after.TotalAlloc - before.TotalAlloc) / uint64(n)
	}
	var h *holdfast.Hold
	var handle string
	ctx := t.Context()
	measure("Lock", func() (err error) { h, err = l.Lock(ctx); return err })
	measure("IsHeld", func() error {
		held, err := l.IsHeld(h.Context())
		require.True(t, held)
		return err
	})
	measure("re-entry", func() error { return l.Do(h.Context(), func(context.Context) error { return nil }) })
	measure("Extend", func() error { return h.Extend(ctx, time.Minute) })
	measure("TTL", func() (err error) { _, err = l.TTL(ctx); return err })
	measure("Detach", func() (err error) { handle, err = h.Detach(); return err })
	measure("Resume", func() (err error) { h, err = c.Resume(ctx, handle); return err })
	measure("Unlock", func() error { return l.Unlock(h.Context()) })
	return allocated
}

// It isn't parallel, because it measures the whole process.
func TestMultiLockAllocatesLinearly(t *testing.T) {
	redistest.Long(t)
	c, err := holdfast.New(rlock.Redis(t), holdfast.WithCommandTimeout(redistest.Hang))
	require.NoError(t, err)
	defer c.Close()
	few, many := allocatedPerMember(t, c, 200), allocatedPerMember(t, c, 2000)
	for call := range few {
		require.Less(t, many[call], 3*few[call], call)
	}
}
