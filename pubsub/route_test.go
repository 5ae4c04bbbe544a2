package pubsub

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Channels in the lower and in the upper half of the slots.
const lowChannel, highChannel = "{b}", "{a}"

// The addresses only tell the nodes apart: connections are in memory. go-redis would look a host name up.
const highNode, deadNode, demotedNode, promotedNode = ":1", ":2", ":3", ":4"

// fakeCluster is a hub in a bubble. Its nodes confirm every SSUBSCRIBE, as a replica does for its master's slots.
// deadNode refuses connections.
type fakeCluster struct {
	*Hub
	lowMaster    atomic.Pointer[string] // the address that the slot map has for the lower half
	subscribedAt sync.Map               // channel -> address of its latest SSUBSCRIBE
	refused      atomic.Int64
}

func onFakeCluster(t *testing.T, lowMaster string, test func(*testing.T, *fakeCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c, tasks := new(fakeCluster), task.NewGroup()
		c.lowMaster.Store(&lowMaster)
		rdb := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: c.slots, Dialer: c.dial, Protocol: 2, DisableIdentity: true})
		c.Hub = New(rdb, func(context.Context) (bool, error) { return true, nil }, tasks, nil)
		defer func() {
			tasks.Stop()
			tasks.Wait()
			require.NoError(t, rdb.Close())
			time.Sleep(time.Second) // go-redis sleeps after it has reloaded the slot map
		}()
		test(t, c)
	})
}

func (c *fakeCluster) slots(context.Context) ([]redis.ClusterSlot, error) {
	return []redis.ClusterSlot{
		{Start: 0, End: 8191, Nodes: []redis.ClusterNode{{Addr: *c.lowMaster.Load()}}},
		{Start: 8192, End: 16383, Nodes: []redis.ClusterNode{{Addr: highNode}}},
	}, nil
}

func (c *fakeCluster) dial(_ context.Context, _, addr string) (net.Conn, error) {
	if addr == deadNode {
		c.refused.Add(1)
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go c.serve(server, addr)
	return client, nil
}

// serve replies until the connection is closed. No argument may contain a space.
func (c *fakeCluster) serve(conn net.Conn, addr string) {
	for in := bufio.NewReader(conn); ; {
		var n int
		if _, err := fmt.Fscanf(in, "*%d\n", &n); err != nil {
			return
		}
		args := make([]string, n)
		for i := range args {
			if _, err := fmt.Fscanf(in, "$%d\n%s\n", &n, &args[i]); err != nil {
				return
			}
		}
		reply := "-ERR unknown command '" + args[0] + "'\r\n"
		if args[0] == "ssubscribe" {
			c.subscribedAt.Store(args[1], addr)
			reply = fmt.Sprintf("*3\r\n+ssubscribe\r\n+%s\r\n:1\r\n", args[1])
		}
		if _, err := conn.Write([]byte(reply)); err != nil {
			return
		}
	}
}

func (c *fakeCluster) requireSubscribed(t *testing.T, channel, addr string) {
	t.Helper()
	synctest.Wait()
	got, _ := c.subscribedAt.Load(channel)
	require.Equal(t, addr, got, "the node at which %s is subscribed", channel)
}

func TestDeadNodeDelaysNoChannelOfAnother(t *testing.T) {
	onFakeCluster(t, deadNode, func(t *testing.T, c *fakeCluster) {
		c.Subscribe(lowChannel)
		for i := range 50 {
			time.Sleep(maxReconnect / 5)
			channel := fmt.Sprint(highChannel, i)
			c.Subscribe(channel)
			c.requireSubscribed(t, channel, highNode)
		}
		require.LessOrEqual(t, c.refused.Load(), int64(30), "the dead node is dialed without backoff")

		c.lowMaster.Store(new(promotedNode))
		time.Sleep(3 * maxReconnect)
		c.requireSubscribed(t, lowChannel, promotedNode)
	})
}

func TestChannelLeavesADemotedNode(t *testing.T) {
	onFakeCluster(t, demotedNode, func(t *testing.T, c *fakeCluster) {
		moved, other := c.Subscribe(lowChannel), c.Subscribe(highChannel)
		time.Sleep(minConnectionAge)
		c.requireSubscribed(t, lowChannel, demotedNode)

		c.lowMaster.Store(new(promotedNode))
		c.cluster.ReloadState(t.Context()) // as go-redis does when a command is redirected
		time.Sleep(masterCheckInterval + minReconnect)
		c.requireSubscribed(t, lowChannel, promotedNode)
		require.True(t, has(moved.Wake()), "a message may have been missed")
		require.False(t, has(other.Wake()))
	})
}
