package transport

import (
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

func TestRoleIsReadFromHello(t *testing.T) {
	for told, want := range map[string]role{"master": rolePrimary, "replica": roleReplica, "slave": roleReplica, "": roleHidden} {
		require.Equal(t, want, roleOf(redis.NewCmdResult([]any{"role", told}, nil)), told)
	}
}
