package holdfast

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

func TestCommandTimeoutTurnsTheStallTimeoutOff(t *testing.T) {
	t.Parallel()
	for want, option := range map[time.Duration]Option{5 * time.Second: nil, 1500 * time.Millisecond: WithCommandTimeout(3 * time.Second)} {
		c, err := Open("rediss://127.0.0.1:1?skip_verify=true", option)
		require.NoError(t, err)
		require.Equal(t, want, c.owned.(*redis.Client).Options().ReadTimeout)
		require.NoError(t, c.Close())
	}
}
