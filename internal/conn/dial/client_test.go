package dial

import (
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestOnlyAPrivateClientWithTLSIgnoresMinIdleConns(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	tlsAddr, _ := server.ListenTLS(t)
	type minIdle struct{ main, pipeline int }
	const query = "?min_idle_conns=4&pipeline_min_idle_conns=2"
	withTLS := "://" + tlsAddr + query + "&skip_verify=true"
	for name, c := range map[string]struct {
		url       string
		isPrivate bool
		want      minIdle
	}{
		"single":      {"rediss" + withTLS, true, minIdle{}},
		"sentinel":    {"rediss+sentinel" + withTLS + "&master=m", true, minIdle{}},
		"cluster":     {"rediss+cluster" + withTLS, true, minIdle{}},
		"shared":      {"rediss" + withTLS, false, minIdle{4, 2}},
		"without TLS": {"redis://" + server.Options().Addr + query, true, minIdle{4, 2}},
	} {
		rdb, err := NewClient(c.url, Defaults{Private: c.isPrivate})
		require.NoError(t, err, name)
		var got minIdle
		if cluster, ok := rdb.(*redis.ClusterClient); ok {
			o := cluster.Options()
			got = minIdle{o.MinIdleConns, o.PipelineMinIdleConns}
		} else {
			o := rdb.(*redis.Client).Options()
			got = minIdle{o.MinIdleConns, o.PipelineMinIdleConns}
		}
		assert.Equal(t, c.want, got, name)
		assert.NoError(t, rdb.Close(), name)
	}
}

func TestIgnoredMinIdleConnsAreValidated(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"min_idle_conns", "pipeline_min_idle_conns"} {
		for _, value := range []string{"many", "-2"} {
			_, err := NewClient("rediss://127.0.0.1:1?"+name+"="+value, Defaults{Private: true})
			require.ErrorIs(t, err, errs.ErrInvalid)
			require.ErrorContains(t, err, name)
		}
	}
}
