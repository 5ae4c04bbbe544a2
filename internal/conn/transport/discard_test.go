package transport

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// The connections behind it may still lead to a demoted primary.
func TestDiscardGoesOnAfterAConnectionThatTheServerHasClosed(t *testing.T) {
	t.Parallel()
	idle := []error{errDiscard, ErrClosedByServer, errDiscard}
	discard(func() uint32 { return uint32(len(idle)) }, func(context.Context, redis.Cmder) (err error) {
		err, idle = idle[0], idle[1:]
		return err
	})
	require.Empty(t, idle)
}
