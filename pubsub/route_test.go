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

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// Channels in the lower and in the upper half of the slots.
const lowChannel, highChannel = "{b}", "{a}"

// The addresses only tell the nodes apart: connections are in memory. go-redis would look a host name up.
const (
	host                            = "127.0.0.1"
	highNode, deadNode, demotedNode = host + ":1", host + ":2", host + ":3"
	promotedNode, failedNode        = host + ":4", host + ":5"
)

// fakeCluster is a hub in a bubble. Its nodes confirm every SSUBSCRIBE, as a replica does for its master's slots.
// deadNode refuses connections, and the slot map says that failedNode has failed.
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
		options := &redis.ClusterOptions{ClusterSlots: c.slots, Dialer: c.dial, Protocol: 2, DisableIdentity: true}
		if lowMaster == failedNode { // only CLUSTER SHARDS can say that
			options.ClusterSlots, options.Addrs = nil, []string{highNode}
		}
		rdb := redis.NewClusterClient(options)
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

// shardReply returns one element of the reply to CLUSTER SHARDS.
func shardReply(firstSlot, lastSlot int, master string) string {
	health := "online"
	if master == failedNode {
		health = "failed"
	}
	return fmt.Sprintf("*4\r\n+slots\r\n*2\r\n:%d\r\n:%d\r\n+nodes\r\n*1\r\n", firstSlot, lastSlot) +
		fmt.Sprintf("*10\r\n+id\r\n+%s\r\n+endpoint\r\n+%s\r\n+port\r\n%s\r\n+role\r\n+master\r\n+health\r\n+%s\r\n",
			master, host, master[len(host):], health)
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
		switch args[0] {
		case "cluster":
			reply = "*2\r\n" + shardReply(0, 8191, *c.lowMaster.Load()) + shardReply(8192, 16383, highNode)
		case "ssubscribe":
			reply = ""
			for _, channel := range args[1:] {
				c.subscribedAt.Store(channel, addr)
				reply += fmt.Sprintf("*3\r\n+ssubscribe\r\n+%s\r\n:1\r\n", channel)
			}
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

// go-redis refuses to look up a channel of such a node. The hub looks up the channels that are due together.
func TestFailedNodeDelaysNoChannelOfAnother(t *testing.T) {
	onFakeCluster(t, failedNode, func(t *testing.T, c *fakeCluster) {
		for i := range 50 {
			c.Subscribe(fmt.Sprint(lowChannel, i))
			channel := fmt.Sprint(highChannel, i)
			c.Subscribe(channel)
			c.requireSubscribed(t, channel, highNode)
		}
		c.lowMaster.Store(new(promotedNode))
		time.Sleep(3 * maxReconnect)
		c.requireSubscribed(t, lowChannel+"0", promotedNode)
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
