package main

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

func TestProbeOpensNoIdleConnections(t *testing.T) {
	p, err := newProbe("rediss://127.0.0.1:1?min_idle_conns=8&pipeline_min_idle_conns=8&read_timeout=7s")
	require.NoError(t, err)
	defer p.close()
	o := p.rdb.(*redis.Client).Options()
	require.Zero(t, o.MinIdleConns)
	require.Zero(t, o.PipelineMinIdleConns)
	require.Equal(t, 7*time.Second, p.ReadTimeout)
}
