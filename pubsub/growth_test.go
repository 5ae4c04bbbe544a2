package pubsub

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Sharded channels need one command per slot. The commands are sent together, so the cost per channel doesn't grow
// with their number.
func BenchmarkShardedChannels(b *testing.B) {
	for _, n := range []int{1000, 20000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			hub := newShardFixture(b, 1)
			for b.Loop() {
				subs := make([]*Subscription, n)
				for i := range subs {
					subs[i] = hub.Subscribe(hub.channel(i))
				}
				for _, s := range subs {
					<-s.Ready()
				}
				for _, s := range subs {
					s.Close()
				}
				redistest.Eventually(b, func() bool { return hub.channels() == 0 }, "channels are left in the hub")
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*n), "µs/channel")
		})
	}
}

// newShardLink returns a sharded link that the test drives itself.
func newShardLink(channels ...string) *link {
	h := New(nil, func(context.Context) (bool, error) { return true, nil }, task.NewGroup(), slog.New(slog.DiscardHandler))
	l := h.linkLocked("shard", shardedVerbs)
	l.running = true // the test acts as its goroutine
	l.begin()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range channels {
		l.addLocked(&topic{channel: c, ready: make(chan struct{}), subs: map[*Subscription]bool{{}: true}})
	}
	return l
}

// replyError is an error that the server has sent.
type replyError string

func (e replyError) Error() string { return string(e) }
func (replyError) RedisError()     {}

const noPermission = replyError("NOPERM No permissions to access a channel")

// confirm passes the server's confirmation of one channel to l.
func confirm(l *link, verb, channel string) {
	l.receive(&redis.Subscription{Kind: verb, Channel: channel}, nil)
}

// If each slot waited for the previous reply and scanned all channels, 20,000 channels would take half a minute.
func TestAllSlotsAreSubscribedTogether(t *testing.T) {
	const n = 20000
	var names []string
	slots := map[int]bool{}
	for i := range n {
		names = append(names, fmt.Sprint(i))
		slots[keys.Slot(names[i])] = true
	}
	l := newShardLink(names...)
	kind, commands, _, _ := l.next(time.Now())
	require.Len(t, commands, len(slots))
	for _, channels := range commands {
		for _, c := range channels {
			confirm(l, kind, c)
		}
	}
	for _, c := range names {
		require.True(t, l.topics[c].confirmed)
	}
}

// With several commands in flight, an error reply belongs to the oldest pending one.
func TestRejectionAppliesToOldestPendingCommand(t *testing.T) {
	l := newShardLink("a{1}", "b{1}", "a{2}", "b{2}", "a{3}", "b{3}")
	const wanted, pending, confirmed = "wanted", "pending", "confirmed"
	states := func(channels []string) (s []string) {
		for _, c := range channels {
			switch {
			case l.conn.pending[c]:
				s = append(s, pending)
			case l.topics[c].confirmed:
				s = append(s, confirmed)
			default:
				s = append(s, wanted)
			}
		}
		return s
	}

	kind, commands, _, _ := l.next(time.Now())
	require.Equal(t, "ssubscribe", kind)
	require.Len(t, commands, 3)
	for _, channels := range commands {
		require.Len(t, channels, 2)
		require.Equal(t, keys.Slot(channels[0]), keys.Slot(channels[1]))
	}
	confirm(l, kind, commands[0][0])
	confirm(l, kind, commands[0][1])
	require.Empty(t, l.receive(nil, noPermission), "of several it isn't known which was refused")
	require.Equal(t, []string{confirmed, confirmed}, states(commands[0]))
	require.Equal(t, []string{wanted, wanted}, states(commands[1]))
	require.Equal(t, []string{pending, pending}, states(commands[2]))
	_, none, _, _ := l.next(time.Now())
	require.Empty(t, none, "the third has no reply yet")
	confirm(l, kind, commands[2][0])
	confirm(l, kind, commands[2][1])

	kind, again, _, _ := l.next(time.Now())
	require.Equal(t, "ssubscribe", kind)
	require.Len(t, again, 2, "one by one")
	confirm(l, kind, again[0][0])
	require.Equal(t, again[1][0], l.receive(nil, noPermission))
	_, none, _, _ = l.next(time.Now())
	require.Empty(t, none, "it is retried later")
}

// go-redis remembers the rejected channels of a connection, and a client may wait for a new name in every request.
func TestRejectedChannelsDontAccumulate(t *testing.T) {
	t.Parallel()
	b := newFixture(t, redistest.Start(t, "--rename-command", "SUBSCRIBE", ""), nil)
	stays := b.Subscribe("stays")
	first := b.awaitRefusal(stays)
	subs := make([]*Subscription, maxAbandoned)
	for i := range subs {
		subs[i] = b.Subscribe(b.channel(i))
	}
	for _, s := range subs {
		b.awaitRefusal(s)
		s.Close()
	}
	redistest.Eventually(t, func() bool { return b.awaitRefusal(stays) != first }, "the connection wasn't replaced")
}

// Otherwise each of thousands of waiting names would send its own SUBSCRIBE every few seconds.
func TestServerWithoutSubscribeRefusesAllChannelsTogether(t *testing.T) {
	t.Parallel()
	for _, reply := range []string{
		"ERR unknown command 'subscribe'", "ERR SUBSCRIBE is disabled", "ERR SUBSCRIBE is not supported in cluster mode yet", "ERR command 'subscribe' not support",
	} {
		t.Run(reply, func(t *testing.T) {
			l := &link{verbs: plainVerbs, hub: &Hub{}, wake: make(chan struct{}, 1), conn: &connection{verb: plainVerbs.subscribe, pending: map[string]bool{}}}
			l.topics = map[string]*topic{"a": {channel: "a", link: l}, "b": {channel: "b", link: l}, "c": {channel: "c", link: l}}
			for _, command := range [][]*topic{{l.topics["a"], l.topics["b"]}, {l.topics["c"]}} {
				l.conn.sent = l.sendLocked(command)
				require.NotEmpty(t, l.receive(nil, errorReply(reply)))
			}
			for _, topic := range l.topics {
				require.True(t, topic.isRefused)
				require.False(t, topic.alone)
				require.False(t, topic.retryAt.IsZero())
			}
			require.Equal(t, l.conn.sharedRetryAt, l.topics["c"].retryAt)
		})
	}
}

// errorReply is a redis.Error.
type errorReply string

func (e errorReply) Error() string { return string(e) }

func (errorReply) RedisError() {}

func TestChannelsOfAnUnsupportedCommandAreRetriedTogether(t *testing.T) {
	var c connection
	first := time.Now()
	second := first.Add(time.Second)
	due := c.retryTime(first, unsupported)
	require.Equal(t, first.Add(rejectedBackoff), due)
	require.Equal(t, due, c.retryTime(second, unsupported))
	require.Equal(t, second.Add(rejectedBackoff), c.retryTime(second, refused))
	require.Equal(t, due.Add(rejectedBackoff), c.retryTime(due, unsupported))
}
