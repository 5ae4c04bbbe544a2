package server

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// scripts run one after the other, on the same data.
var scripts = []string{
	`return {1, 'a', false, 3}`,
	`return {1, nil, 3}`,
	`return 3.99`,
	`return true`,
	`return {ok = 'FINE'}`,
	`return {err = 'NOPE why'}`,
	`return redis.error_reply('NOPE')`,
	`return redis.error_reply('NOPE why')`,
	`return redis.status_reply('FINE')`,
	`return #ARGV + #KEYS`,
	`return KEYS[1] .. ARGV[2]`,
	`return redis.call('HSET', KEYS[1], 'a', 1, 'b', 2)`,
	`return redis.call('HKEYS', KEYS[1])`,
	`return redis.call('HMGET', KEYS[1], 'a', 'none')`,
	`return redis.call('HGET', KEYS[1], 'none')`,
	`return type(redis.call('HGET', KEYS[1], 'none'))`,
	`redis.replicate_commands() return type(redis.call('TIME')[1])`,
	`return redis.call('PTTL', KEYS[1])`,
	`return redis.call('PTTL', 'none')`,
	`return redis.call('SET', 'n', 123456789012345678)`,
	`return redis.call('GET', 'n')`,
	`return redis.call('SET', 'n', 1785000000000 + 0.5)`,
	`return redis.call('GET', 'n')`,
	`return redis.call('SET', 'n', 1785000000000 + 5)`,
	`return redis.call('GET', 'n')`,
	`return redis.call('PUBLISH', 'nobody', 'x')`,
	`return redis.call('GET', KEYS[1])`,
	`return redis.pcall('GET', KEYS[1]).err`,
	`return redis.pcall('GET', KEYS[1])`,
	`redis.call('HDEL', KEYS[1], 'a', 'b') return redis.call('EXISTS', KEYS[1])`,
	`undeclared = 1`,
	`return undeclared`,
	`return nothing.here`,
	`return redis.call('NOSUCH')`,
	`return redis.call('SET', {}, 1)`,
	"return redis.call('INCR', 'n')\n",
	`this is no Lua`,
}

// what differs in the texts of errors, and means nothing.
var chatter = regexp.MustCompile(`( script: [0-9a-f]{40}.*|Error (compiling|running) script.*|user_script:.*)$`)

// Scripts are answered as a real server answers them.
func TestScriptsAnswerAsInRedis(t *testing.T) {
	real := redistest.Start(t).Client(t, func(o *redis.Options) { o.Protocol = 2 })
	s, err := New()
	require.NoError(t, err)
	defer s.Close()
	ours := client(s)
	defer ours.Close()
	answer := func(rdb *redis.Client, script string) string {
		v, err := rdb.Eval(t.Context(), script, []string{"key"}, "x", "y").Result()
		return chatter.ReplaceAllString(fmt.Sprintf("%#v %v", v, err), "…")
	}
	for _, script := range scripts {
		require.Equal(t, answer(real, script), answer(ours, script), script)
	}
	const flags = "#!lua flags=allow-oom\nreturn 7" // Redis 6 doesn't know them
	require.Equal(t, "7 <nil>", answer(ours, flags))
}

// client has an IP address that it never dials. go-redis would look up its default, localhost, and the resolver can't be shared
// between a bubble and other tests.
func client(s *Server) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: "127.0.0.1:1", Protocol: 2, Dialer: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		s.Serve(theirs)
		return ours, nil
	}})
}

// Keys end at a moment on the server's clock, which goes with the bubble's and may jump.
func TestKeysEndByTheServersClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New()
		require.NoError(t, err)
		defer time.Sleep(time.Second) // go-redis ends in the background
		defer s.Close()
		rdb := client(s)
		defer rdb.Close()
		there := func(after time.Duration) int64 {
			time.Sleep(after)
			n, err := rdb.Exists(t.Context(), "key").Result()
			require.NoError(t, err)
			return n
		}
		set := func() { require.NoError(t, rdb.Set(t.Context(), "key", 1, time.Minute).Err()) }

		set()
		require.EqualValues(t, 1, there(time.Minute-time.Nanosecond))
		require.Zero(t, there(time.Nanosecond))

		set()
		s.MoveClock(50 * time.Second)
		require.EqualValues(t, 1, there(9*time.Second))
		require.Zero(t, there(time.Second))

		set()
		s.MoveClock(-time.Hour)
		require.EqualValues(t, 1, there(time.Hour+59*time.Second))
		require.Zero(t, there(time.Second))
		now, err := rdb.Time(t.Context()).Result()
		require.NoError(t, err)
		require.Equal(t, 50*time.Second-time.Hour, time.Until(now))
	})
}
