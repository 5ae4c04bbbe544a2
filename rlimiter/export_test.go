package rlimiter

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Server returns the server of the examples.
func Server() *redistest.Server { return server }

// permitsOf returns the number of permits in a member of the sorted set.
func permitsOf(member string) int64 {
	return int64(binary.LittleEndian.Uint32([]byte(member[len(member)-4:])))
}

// Grant is one grant as Redis stores it.
type Grant struct {
	Member string
	At, N  int64 // ms of the server's clock; permits
}

// Grants returns the grants in a limiter's shared window, oldest first.
func Grants(t testing.TB, name string) (all []Grant) {
	t.Helper()
	zs, err := redistest.For(t).Client(t).ZRangeWithScores(context.Background(), "{"+name+"}:permits", 0, -1).Result()
	require.NoError(t, err)
	for _, z := range zs {
		m := z.Member.(string)
		all = append(all, Grant{m[:17], int64(z.Score), permitsOf(m)})
	}
	return all
}
