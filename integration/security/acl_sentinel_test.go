package security

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A sentinel refuses the whole subscription if one channel is missing, and go-redis doesn't report that.
func TestACLSentinel(t *testing.T) {
	t.Parallel()
	row := documented(t)["at the sentinels, for their own user"]
	require.NotEmpty(t, row.channels)
	sentinel := redistest.StartSentinel(t)
	admin := sentinel.Server().Client(t)
	row.make(t, admin, "watcher", "")

	c := open(t, "redis+sentinel://"+sentinel.SentinelAddr()+"?master="+sentinel.MasterName()+"&sentinel_username=watcher&sentinel_password="+escaped)
	require.NoError(t, c.Lock("n").Do(bounded(t), func(context.Context) error { return nil }))
	refusals := func() []string {
		entries, err := admin.ACLLog(t.Context(), 10).Result()
		require.NoError(t, err)
		var refused []string
		for _, entry := range entries {
			if entry.Reason == "channel" || !isOptional(entry.Object) {
				refused = append(refused, entry.Object)
			}
		}
		return refused
	}
	redistest.Eventually(t, func() bool {
		require.Empty(t, refusals())
		clients, err := admin.ClientList(t.Context()).Result()
		require.NoError(t, err)
		return strings.Contains(clients, fmt.Sprintf(" sub=%d ", len(row.channels)))
	}, "the client subscribes")
}

// isOptional reports whether a command only describes a connection.
func isOptional(command string) bool { return strings.HasPrefix(command, "client") }
