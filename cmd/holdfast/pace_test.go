package main

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// internal/transport has the same test.
func TestSlowSentinelCountsAsASlowReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const primary, sentinel = 10 * time.Millisecond, time.Second
		replies := sentinelReplies // the first dial also connects to the sentinel
		dial := func(context.Context, string) (net.Conn, error) {
			time.Sleep(time.Duration(replies)*sentinel + primary)
			replies = 1
			client, server := net.Pipe()
			go func() {
				defer server.Close()
				if _, err := server.Read(make([]byte, 64)); err == nil {
					time.Sleep(primary)
					_, _ = server.Write([]byte("-")) // the result shows a failure
				}
			}()
			return client, nil
		}
		p := &probe{dial: dial, addrs: []string{failoverAddr}}
		require.Equal(t, pace{connect: sentinelReplies*sentinel + primary, reply: sentinel - primary}, p.measure(t.Context()))
	})
}

func TestProbeOpensNoIdleConnections(t *testing.T) {
	p, err := newProbe("rediss://127.0.0.1:1?min_idle_conns=8&pipeline_min_idle_conns=8&read_timeout=7s")
	require.NoError(t, err)
	defer p.close()
	o := p.rdb.(*redis.Client).Options()
	require.Zero(t, o.MinIdleConns)
	require.Zero(t, o.PipelineMinIdleConns)
	require.Equal(t, 7*time.Second, p.readTimeout)
}
