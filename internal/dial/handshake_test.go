package dial

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHandshakeOutlastsTheDialTimeoutButNotACancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lasts := func(ctx context.Context) time.Duration {
			start := time.Now()
			handshake, cancel := handshakeContext(ctx)
			defer cancel()
			<-handshake.Done()
			return time.Since(start)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		require.Equal(t, handshakeTimeout, lasts(ctx))

		ctx, cancel = context.WithTimeout(t.Context(), 3*time.Second)
		time.AfterFunc(time.Second, cancel)
		require.Equal(t, time.Second, lasts(ctx))
	})
}
