package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// An unreachable server counts as a failure. A caller's cancellation doesn't.
func TestFailureOf(t *testing.T) {
	timedOut := &net.OpError{Op: "dial", Net: "tcp", Err: context.DeadlineExceeded}
	for name, c := range map[string]struct {
		err  error
		want int32
	}{
		"the caller canceled":          {context.Canceled, failNone},
		"the caller's deadline passed": {context.DeadlineExceeded, failNone},
		"a canceled dial": {
			fmt.Errorf("redis: %w", &net.OpError{Op: "dial", Err: context.Canceled}), failNone,
		},
		"a dial that took too long": {fmt.Errorf("redis: %w", timedOut), failDisconnect},
		"refused":                   {&net.OpError{Op: "dial", Err: errors.New("connection refused")}, failDisconnect},
		"broken":                    {io.EOF, failDisconnect},
		"read timeout":              {&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}, failTimeout},
		"at a context's deadline":   {errors.Join(context.DeadlineExceeded, os.ErrDeadlineExceeded), failTimeout},
		"the pool":                  {redis.ErrPoolTimeout, failNone},
		"not a master":              {reply("READONLY You can't write against a read only replica."), failDisconnect},
		"another reply":             {reply("ERR wrong number of arguments"), failNone},
	} {
		require.Equal(t, c.want, failureOf(c.err), name)
	}
}

// The first reply after failures calls Recovered once, with the worst kind of failure.
func TestRecoveredIsCalledOncePerOutage(t *testing.T) {
	var calls []bool
	r := &Transport{cfg: Config{Recovered: func(disconnected bool) { calls = append(calls, disconnected) }}}
	r.recovered()
	require.Empty(t, calls, "nothing had failed")
	r.failed(&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded})
	r.recovered()
	r.recovered()
	require.Equal(t, []bool{false}, calls)
	r.failed(io.EOF)
	r.failed(&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded})
	r.failed(context.Canceled)
	r.recovered()
	require.Equal(t, []bool{false, true}, calls, "a disconnect outranks a timeout")
}
