package primitives

import (
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestQuorumInvalid(t *testing.T) {
	t.Parallel()
	c, sibling := connect(t), newClient(t, redistest.For(t).Client(t, func(o *redis.Options) { o.DB = 1 }))
	n := t.Name()
	for what, ls := range map[string][]rlock.Locker{
		"none": {}, "nil": {c.Lock(n), nil}, "one client": {c.Lock(n), c.Lock(n + "2")}, "one server": {c.Lock(n), sibling.Lock(n)},
		"bad name": {c.Lock("a{")}, "one twice": {opaque{c.Lock(n)}, opaque{c.Lock(n)}},
	} {
		if what == "one twice" {
			ls[1] = ls[0]
		}
		_, err := rlock.Quorum(ls...).Lock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid, what)
		require.ErrorIs(t, rlock.Quorum(ls...).Unlock(holdfast.WithOwner(t.Context())), holdfast.ErrInvalid, what)
	}
	require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), n))
}
