package pace

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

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
		p := Probe{dial: dial, Addrs: []string{FailoverAddr}}
		require.Equal(t, Pace{Connect: sentinelReplies*sentinel + primary, Reply: sentinel - primary}, p.Measure(t.Context()))
	})
}
