package wire

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) {
	Enter()
	os.Exit(m.Run())
}

// A command sent during an outage runs afterwards, even though its connection was closed. Other links are unaffected.
func TestDelayedCommandsRunAfterTheOutage(t *testing.T) {
	ctx := t.Context()
	n, err := New()
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	l, err := n.Link()
	require.NoError(t, err)

	look := redis.NewClient(&redis.Options{Addr: n.Steady().Addr()})
	defer look.Close()
	rdb := redis.NewClient(&redis.Options{Addr: l.Addr(), ReadTimeout: redistest.Hang, MaxRetries: -1})
	require.NoError(t, rdb.Ping(ctx).Err()) // establishes one connection

	require.NoError(t, l.Break())
	require.Error(t, rdb.WithTimeout(time.Second).Incr(ctx, "n").Err())
	require.NoError(t, rdb.Close())
	left, err := l.Unsent()
	require.NoError(t, err)
	require.Equal(t, 1, left, "what the kernel has still to send")
	require.ErrorIs(t, look.Get(ctx, "n").Err(), redis.Nil)

	require.NoError(t, l.Mend())
	redistest.Eventually(t, func() bool { return look.Get(ctx, "n").Val() == "1" }, "the command runs late")
	redistest.Eventually(t, func() bool {
		left, err := l.Unsent()
		return err == nil && left == 0
	}, "the kernel has nothing left to send")
}

// A command whose reply is dropped has still run.
func TestCommandRunsWhenItsReplyIsDropped(t *testing.T) {
	ctx := context.Background()
	n, err := New()
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	l, err := n.Link()
	require.NoError(t, err)

	look := redis.NewClient(&redis.Options{Addr: n.Steady().Addr()})
	defer look.Close()
	rdb := redis.NewClient(&redis.Options{Addr: l.Addr(), ReadTimeout: redistest.Hang, MaxRetries: -1})
	defer rdb.Close()
	require.NoError(t, rdb.Ping(ctx).Err())

	require.NoError(t, l.LoseAnswers())
	require.Error(t, rdb.WithTimeout(time.Second).Incr(ctx, "n").Err())
	redistest.Eventually(t, func() bool { return look.Get(ctx, "n").Val() == "1" }, "the command runs")
}

func TestTableOfConnections(t *testing.T) {
	table := `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100640A:9C40 0200640A:18EB 01 00000000:00000000 00:00000000 00000000     0        0 1 1 0 20 4 30 10 -1
   1: 0100640A:9C42 0200640A:18EB 04 0000001F:00000000 01:00000014 00000002     0        0 0 2 0 40 4 30 10 -1
   2: 0100640A:9C44 0200640A:18EB 02 00000001:00000000 01:00000014 00000002     0        0 1 2 0 40 4 30 10 -1
   3: 0101640A:9C46 0201640A:18EB 01 0000001F:00000000 01:00000014 00000002     0        0 1 2 0 40 4 30 10 -1
`
	waiting, err := unsent(strings.NewReader(table))
	require.NoError(t, err)
	require.Equal(t, map[string]int{"10.100.0.2": 1, "10.100.1.2": 1}, waiting, "the first has nothing to send, the third isn't open yet")
}
