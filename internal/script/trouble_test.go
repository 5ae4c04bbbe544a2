package script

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

// A server that can't be reached is another matter than a caller who left.
func TestFailureOf(t *testing.T) {
	timedOut := &net.OpError{Op: "dial", Net: "tcp", Err: context.DeadlineExceeded}
	for name, c := range map[string]struct {
		err  error
		want int32
	}{
		"the caller left":            {context.Canceled, failNone},
		"the caller's time was over": {context.DeadlineExceeded, failNone},
		"a dial that the caller left": {
			fmt.Errorf("redis: %w", &net.OpError{Op: "dial", Err: context.Canceled}), failNone,
		},
		"a dial that took too long": {fmt.Errorf("redis: %w", timedOut), failDisconnect},
		"refused":                   {&net.OpError{Op: "dial", Err: errors.New("connection refused")}, failDisconnect},
		"broken":                    {io.EOF, failDisconnect},
		"no answer":                 {&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}, failTimeout},
		"the pool":                  {redis.ErrPoolTimeout, failNone},
		"not a master":              {reply("READONLY You can't write against a read only replica."), failDisconnect},
		"another reply":             {reply("ERR wrong number of arguments"), failNone},
	} {
		require.Equal(t, c.want, failureOf(c.err), name)
	}
}

// Commands that work again after failures tell of it, once, and what they were.
func TestRecoveredIsCalledOncePerOutage(t *testing.T) {
	var calls []bool
	r := &Runner{Recovered: func(disconnected bool) { calls = append(calls, disconnected) }}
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
	require.Equal(t, []bool{false, true}, calls, "the worst counts")
}
