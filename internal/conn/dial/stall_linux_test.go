package dial

import (
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const stallTimeout = timeouts.DefaultStall

func stalling(overdue, stall time.Duration) Defaults {
	return Defaults{Private: true, Timeouts: timeouts.Set{Overdue: overdue, Stall: stall, Socket: max(overdue, stall)}}
}

func TestWhichURLsGetTheStallTimeout(t *testing.T) {
	t.Parallel()
	const usual, short = 30 * time.Second, 29 * time.Second
	for _, c := range []struct {
		url         string
		lease, want time.Duration
	}{
		{"rediss://h", short, stallTimeout},
		{"rediss+cluster://h?dial_timeout=1s", usual, stallTimeout},
		{"rediss+sentinel://h?master=m", usual, stallTimeout},
		{"rediss://h?max_active_conns=2", usual, stallTimeout},
		{"rediss://h?max_active_conns=2", short, 0},
		{"rediss://h?pool_size=1&pipeline_pool_size=1", short, 0},
		{"rediss://h?read_timeout=1500ms", usual, 0},
		{"rediss://h?read_timeout=0", usual, 0},
		{"redis://h", usual, 0},
	} {
		u, err := ParseURL(c.url)
		require.NoError(t, err)
		assert.Equal(t, c.want, timeouts.ForOpen(timeouts.Options{Lease: c.lease}, ConnectionOf(u)).Stall, "%s, %v", c.url, c.lease)
	}
}

func TestOnlyTheStallTimeoutLimitsTheWaitForAnAck(t *testing.T) {
	t.Parallel()
	conn, _ := connectTLS(t, "rediss", "", stalling(redistest.Never, 0))
	require.Nil(t, conn.(*checkedConn).acks)

	conn, _ = connectTLS(t, "rediss", "", stalling(redistest.Never, stallTimeout))
	acks := conn.(*checkedConn).acks
	require.Equal(t, redistest.Never, acks.timeout)
	_, err := conn.Write([]byte("unread"))
	require.NoError(t, err)
	redistest.Eventually(t, func() bool { return !acks.hasUnacked() }, "a server that doesn't read acknowledges")
	require.Equal(t, stallTimeout, conn.(transport.Socket).StallTimeout())
}

// The server doesn't read, so its receive buffer fills.
func TestEveryReadTimesOutAfterAnUnacknowledgedWrite(t *testing.T) {
	t.Parallel()
	conn, _ := connectTLS(t, "rediss", "", stalling(100*time.Millisecond, stallTimeout))
	var writing sync.WaitGroup
	defer writing.Wait()
	defer conn.Close()
	writing.Go(func() {
		for chunk := make([]byte, 1<<16); ; {
			if _, err := conn.Write(chunk); err != nil {
				return
			}
		}
	})
	for range 2 {
		require.NoError(t, conn.SetReadDeadline(time.Time{}))
		ended := make(chan error, 1)
		go func() {
			_, err := conn.Read(make([]byte, 1))
			ended <- err
		}()
		require.ErrorIs(t, redistest.Receive(t, ended, "the read's end"), os.ErrDeadlineExceeded)
	}
	redistest.Eventually(t, func() bool { return conn.(transport.Socket).StallTimeout() == 0 }, "a subscriber sees it too")
}

func TestSentinelsAndTheSlotMapDontGetTheStallTimeout(t *testing.T) {
	t.Parallel()
	hung := redistest.Start(t)
	require.NoError(t, hung.TryPause())
	for _, url := range []string{"redis+sentinel://" + hung.Addr() + "?master=m", "redis+cluster://" + hung.Addr()} {
		defaults := stalling(time.Millisecond, redistest.Never)
		defaults.DialTimeout = redistest.Never
		rdb, err := NewClient(url, defaults)
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, rdb.Close()) })
		socket, _ := transport.ReadOptionsOf(rdb)
		require.Equal(t, redistest.Never, socket, "of a primary")

		ended := make(chan error, 1)
		go func() { ended <- rdb.Exists(t.Context(), "k").Err() }()
		err = redistest.Receive(t, ended, "the command's end")
		require.True(t, script.IsTimeout(err), err)
	}
}
