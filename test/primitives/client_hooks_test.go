package primitives

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// prefixing is a hook that prefixes the first key of every script, in place.
type prefixing struct{}

func (prefixing) DialHook(next redis.DialHook) redis.DialHook { return next }

func (prefixing) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (prefixing) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if args := cmd.Args(); len(args) > 3 && anyScript([]string{cmd.Name()}) {
			args[3] = "prefixed:" + args[3].(string)
		}
		return next(ctx, cmd)
	}
}

// A hook's changes to one request don't affect the next.
func TestHookThatChangesArguments(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	loadScripts(t, rdb)
	hooked := redistest.For(t).Client(t, unhurried)
	hooked.AddHook(prefixing{})
	l := newClient(t, hooked, holdfast.WithoutReplicas()).Lock(t.Name()) // it sends no pipeline
	for range 3 {
		h, err := l.TryLock(t.Context())
		require.NoError(t, err)
		require.Equal(t, map[string]string{h.Owner(): "1"}, rdb.HGetAll(t.Context(), "prefixed:"+t.Name()).Val())
		require.NoError(t, h.Unlock(t.Context()))
		require.False(t, exists(t, rdb, "prefixed:"+t.Name()))
	}
}
