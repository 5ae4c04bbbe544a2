package pubsub

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The timers of a hub are tested in fake time, in integration/simulation/primitives.

// fixture is a hub, with a separate connection through which the test inspects the server.
type fixture struct {
	*Hub
	t     testing.TB
	tasks *task.Group
	admin *redis.Client
	log   *logBuffer
}

// newFixture returns a hub on srv, connected through proxy unless that is nil.
func newFixture(t testing.TB, srv *redistest.Server, proxy *faultproxy.Proxy, mod ...func(*redis.Options)) *fixture {
	t.Helper()
	mod = append(mod, func(o *redis.Options) {
		o.ReadTimeout = cmp.Or(o.ReadTimeout, redistest.Hang)
		if proxy != nil {
			o.Addr = proxy.Addr()
		}
	})
	b := &fixture{t: t, tasks: task.NewGroup(), admin: srv.Client(t), log: &logBuffer{}}
	b.Hub = New(srv.Client(t, mod...), nil, b.tasks, slog.New(slog.NewTextHandler(b.log, nil)))
	t.Cleanup(b.close)
	return b
}

// close stops the hub. Further calls do nothing.
func (b *fixture) close() {
	b.tasks.Stop()
	b.tasks.Wait()
}

// channel returns a channel name that no other test uses.
func (b *fixture) channel(i int) string { return fmt.Sprintf("%s:%d", b.t.Name(), i) }

func (b *fixture) publish(channel string) {
	b.t.Helper()
	n, err := b.admin.Publish(context.Background(), channel, "0").Result()
	require.NoError(b.t, err)
	require.EqualValues(b.t, 1, n, "%s has another number of subscribers", channel)
}

// ready subscribes and waits for the confirmation.
func (b *fixture) ready(channel string) *Subscription {
	b.t.Helper()
	s := b.Subscribe(channel)
	b.await(s.Ready(), "confirmation")
	return s
}

func (b *fixture) await(c <-chan struct{}, desc string) {
	b.t.Helper()
	timer := time.NewTimer(redistest.Hang)
	defer timer.Stop()
	select {
	case <-c:
	case <-timer.C:
		b.t.Fatalf("no %s within %v; log:\n%s", desc, redistest.Hang, b.log)
	}
}

// awaitRefusal blocks until the channel of s is refused. It returns the hub's connection at that time.
func (b *fixture) awaitRefusal(s *Subscription) (c *connection) {
	b.t.Helper()
	redistest.Eventually(b.t, func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		c = b.plain.conn
		return s.topic.isRefused
	}, "a channel wasn't refused")
	return c
}

// caughtUp blocks until everything published so far has been dispatched. It relies on the order of the connection.
func (b *fixture) caughtUp() {
	b.t.Helper()
	s := b.ready(b.t.Name() + ":barrier")
	defer s.Close()
	b.publish(b.t.Name() + ":barrier")
	b.await(s.Wake(), "message")
}

// handled blocks until the link's goroutine has received its pending wake-up.
func (b *fixture) handled() {
	b.t.Helper()
	redistest.Eventually(b.t, func() bool { return len(b.plain.wake) == 0 }, "the hub didn't wake")
}

func has(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// pubsubConns is the number of subscribed connections at the server.
func (b *fixture) pubsubConns() int {
	b.t.Helper()
	list, err := b.admin.Do(context.Background(), "client", "list", "type", "pubsub").Text()
	require.NoError(b.t, err)
	return strings.Count(list, "\n")
}

// subscribes returns how often the server ran SUBSCRIBE.
func (b *fixture) subscribes() (calls int) {
	b.t.Helper()
	info, err := b.admin.InfoMap(context.Background(), "commandstats").Result()
	require.NoError(b.t, err)
	_, err = fmt.Sscanf(info["Commandstats"]["cmdstat_subscribe"], "calls=%d", &calls)
	require.NoError(b.t, err)
	return calls
}

// nothingLeft waits until neither the server nor the hub has a channel.
func (b *fixture) nothingLeft() {
	b.t.Helper()
	redistest.Eventually(b.t, func() bool {
		names, err := b.admin.PubSubChannels(context.Background(), b.t.Name()+"*").Result()
		require.NoError(b.t, err)
		return len(names) == 0
	}, "channels are left on the server")
	redistest.Eventually(b.t, func() bool { return b.channels() == 0 }, "channels are left in the hub")
}

// logBuffer collects the hub's log.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

func (l *logBuffer) count(text string) int { return strings.Count(l.String(), text) }

const (
	lostText    = "pub/sub connection lost"
	refusedText = "SUBSCRIBE was refused"
)
