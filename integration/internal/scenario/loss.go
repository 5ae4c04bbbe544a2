package scenario

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Evicted makes a server evict all holds, and checks that their holders are notified by the next renewal. It needs
// dedicated servers.
func (p Place) Evicted(t *testing.T) {
	rdb := p.Redis(t)
	configure := func(key, value string) {
		t.Helper()
		require.NoError(t, redistest.EachMaster(t.Context(), rdb, func(ctx context.Context, m redis.UniversalClient) error {
			return m.ConfigSet(ctx, key, value).Err()
		}))
	}
	configure("maxmemory-policy", "volatile-lru")
	c := p.With(t, locktest.Link{Lease: RenewedLease})
	var all []*holdfast.Hold
	for _, l := range Locks() {
		h, err := l.Make(c, t.Name()+l.Name).Lock(t.Context())
		require.NoError(t, err)
		all = append(all, h)
	}
	redistest.Eventually(t, func() bool {
		configure("maxmemory", "1")
		keys, err := redistest.Keys(t.Context(), rdb, t.Name())
		n := 0
		for _, k := range keys { // fencing tokens have no expiry
			if ttl, err := rdb.PTTL(t.Context(), k).Result(); err != nil || ttl > 0 {
				n++
			}
		}
		return err == nil && n == 0
	}, "keys are not evicted")
	configure("maxmemory", "0")
	for _, h := range all {
		redistest.Receive(t, h.Context().Done(), "the holder of "+h.Name()+" is notified")
		require.ErrorIs(t, context.Cause(h.Context()), holdfast.ErrLost, h.Name())
		require.ErrorIs(t, h.Unlock(t.Context()), holdfast.ErrLost, h.Name())
	}
}
