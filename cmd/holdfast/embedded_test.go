package main

import (
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// The scripts rely on this, as Redis guarantees it.
func TestEmbeddedServerExpiresNoKeyDuringAScript(t *testing.T) {
	t.Parallel()
	const outlastKey = `
		local function micros() local t = redis.call('TIME') return t[1] * 1000000 + t[2] end
		redis.call('SET', KEYS[1], 'x', 'PX', 1)
		local from = micros()
		while micros() < from + 5000 do end
		return redis.call('EXISTS', KEYS[1])`
	addr, stop, err := startEmbedded()
	require.NoError(t, err)
	defer stop()
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()

	exists, err := rdb.Eval(t.Context(), outlastKey, []string{"key"}).Bool()
	require.NoError(t, err)
	require.True(t, exists, "the key expired during the script")
	require.Zero(t, rdb.Exists(t.Context(), "key").Val(), "the key didn't expire afterward")
}
