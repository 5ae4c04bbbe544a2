package transport

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// failingServer is a server that fails each command after a while.
type failingServer struct {
	after time.Duration
	err   error
	sent  atomic.Int32
}

func (u *failingServer) DialHook(next redis.DialHook) redis.DialHook { return next }

func (u *failingServer) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(_ context.Context, cmd redis.Cmder) error {
		u.sent.Add(1)
		time.Sleep(u.after)
		cmd.SetErr(u.err)
		return u.err
	}
}

func (u *failingServer) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return u.ProcessHook(nil)(ctx, cmds[0]) }
}

// Retries against an unresponsive server add no backoff to the read timeout, so they notice a failover promptly.
// Retries against a server that fails at once do back off.
func TestBackoffCountsFromTheSendTime(t *testing.T) {
	const commandTimeout = 10 * time.Second
	timeout := &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}
	for name, c := range map[string]struct {
		server      *failingServer
		least, most int
	}{
		"unresponsive": {&failingServer{after: 500 * time.Millisecond, err: timeout}, 19, 20},
		"refuses":      {&failingServer{err: errors.New("connection refused")}, 20, 50},
		// Each retry finds another broken connection, and there may be a hundred.
		"broken connections": {&failingServer{err: &net.OpError{Op: "write", Err: syscall.ECONNRESET}}, 100, 250},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
				defer rdb.Close()
				rdb.AddHook(c.server)
				tasks := task.NewGroup()
				defer tasks.Wait()
				defer tasks.Stop()
				r := New(rdb, Config{Log: slog.New(slog.DiscardHandler), Tasks: tasks}).Runner().Do(t.Context(), time.Now().Add(commandTimeout), script.NewCall(script.New("nothing", "return 1"), []string{"key"}))
				require.Error(t, r.Err)
				require.GreaterOrEqual(t, int(c.server.sent.Load()), c.least)
				require.LessOrEqual(t, int(c.server.sent.Load()), c.most)
			})
		})
	}
}
