package pubsub

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/transport"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Messages published without a connection are lost, so a reconnect wakes every waiter. It must do so only after the
// confirmation, or they would retry too early.
func TestReconnectWakesEverybody(t *testing.T) {
	t.Parallel()
	const n = 50
	srv := redistest.Start(t)
	p := faultproxy.New(t, srv.Addr())
	b := newFixture(t, srv, p)
	var subs []*Subscription
	for i := range n {
		subs = append(subs, b.ready(b.channel(i)), b.ready(b.channel(i)))
	}
	for range 3 {
		gate := make(chan struct{})
		fault := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.HoldReply(gate)})
		before := b.subscribes()
		require.NoError(t, b.admin.ClientKillByFilter(t.Context(), "type", "pubsub").Err())
		b.await(fault.Done(), "SUBSCRIBE on a new connection")
		for _, s := range subs {
			require.False(t, has(s.Wake()), "woken before the new connection stood")
		}
		fault.Remove()
		close(gate)
		for _, s := range subs {
			b.await(s.Wake(), "wake-up by the reconnect")
		}
		after := b.subscribes()
		require.Equal(t, before+1, after, "go-redis has subscribed by itself, too")
		b.caughtUp()
		for _, s := range subs {
			require.False(t, has(s.Wake()), "woken twice")
		}
		b.publish(b.channel(0))
		b.await(subs[0].Wake(), "message on the new connection")
		b.await(subs[1].Wake(), "message on the new connection")
	}
	require.Equal(t, 3, b.log.count(lostText), b.log)
	for _, s := range subs {
		s.Close()
	}
	b.nothingLeft()
	require.LessOrEqual(t, b.pubsubConns(), 1)
}

func TestResubscribesAfterServerRestart(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	b := newFixture(t, srv, nil)
	s := b.ready(b.channel(1))
	srv.Kill()
	fresh := b.Subscribe(b.channel(2))
	redistest.Eventually(t, func() bool { return b.log.count(lostText) >= 3 }, "no attempt to connect")
	require.False(t, has(fresh.Ready()))
	srv.Restart()
	b.await(s.Wake(), "wake-up by the reconnect")
	b.await(fresh.Ready(), "confirmation")
	b.publish(b.channel(1))
	b.await(s.Wake(), "message")
}

// The ACL may deny PING. That reply must not be taken for the one to a SUBSCRIBE that follows it.
func TestDeniedPingRefusesNoChannel(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	b := newFixture(t, redistest.For(t), p)
	b.ready(b.channel(1))
	gate := make(chan struct{})
	subscribe := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.HoldReply(gate)})
	s := b.Subscribe(b.channel(2))
	b.await(subscribe.Done(), "SUBSCRIBE")
	admin := redistest.For(t).Client(t)
	require.NoError(t, admin.Do(t.Context(), "acl", "setuser", "default", "-ping").Err())
	require.Empty(t, b.plain.receive(nil, admin.Ping(t.Context()).Err()))
	close(gate)
	b.await(s.Ready(), "confirmation")
}

func TestCloseLeavesNothing(t *testing.T) {
	for desc, use := range map[string]func(b *fixture, p *faultproxy.Proxy){
		"unused":  func(*fixture, *faultproxy.Proxy) {},
		"ready":   func(b *fixture, _ *faultproxy.Proxy) { b.ready(b.channel(1)); b.ready(b.channel(2)) },
		"emptied": func(b *fixture, _ *faultproxy.Proxy) { b.ready(b.channel(1)).Close(); b.nothingLeft() },
		"asking": func(b *fixture, p *faultproxy.Proxy) {
			f := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.DropReply})
			b.Subscribe(b.channel(1))
			b.await(f.Done(), "SUBSCRIBE")
		},
		"connecting": func(b *fixture, p *faultproxy.Proxy) {
			p.Blackhole(true)
			b.Subscribe(b.channel(1))
			redistest.Eventually(b.t, func() bool { return p.Conns() > 0 }, "no connection")
		},
		"between attempts": func(b *fixture, p *faultproxy.Proxy) {
			p.Refuse(true)
			b.Subscribe(b.channel(1))
			redistest.Eventually(b.t, func() bool { return b.log.count(lostText) > 0 }, "no attempt")
		},
	} {
		t.Run(desc, func(t *testing.T) {
			srv := redistest.Start(t)
			p := faultproxy.New(t, srv.Addr())
			b := newFixture(t, srv, p, func(o *redis.Options) { o.ReadTimeout = time.Second }) // bounds Close
			require.NoError(t, b.admin.Ping(t.Context()).Err())
			before := goleak.IgnoreCurrent()
			use(b, p)
			closed := make(chan struct{})
			go func() {
				defer close(closed)
				b.close()
			}()
			b.await(closed, "end")
			p.Blackhole(false)
			p.Cut() // the proxy's own goroutines
			redistest.Eventually(t, func() bool { return goleak.Find(before) == nil }, "goroutines are left")
			redistest.Eventually(t, func() bool { return b.pubsubConns() == 0 }, "a connection is left")

			s := b.Subscribe(b.channel(3))
			require.False(t, has(s.Ready()))
			s.Close()
			require.Zero(t, b.pubsubConns())
		})
	}
}

// A session can have nothing to send, because its channels were just closed.
func TestCloseEndsSessionWithoutCommands(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	for range 300 {
		b := &fixture{t: t, tasks: task.NewGroup(), log: &logBuffer{}}
		b.Hub = New(rdb, nil, b.tasks, slog.New(slog.NewTextHandler(b.log, nil)))
		s := b.Subscribe(b.channel(1))
		go s.Close()
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			b.close()
		}()
		b.await(closed, "end")
	}
}

// hookedConn is a connection that calls a function before it sends a SUBSCRIBE.
type hookedConn struct {
	net.Conn
	hook func()
}

func (e *hookedConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("subscribe")) {
		e.hook()
	}
	return e.Conn.Write(p)
}

func TestCloseDuringSubscribeLeavesNoConnection(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	var b *fixture
	ended := make(chan struct{})
	b = newFixture(t, redistest.For(t), p, func(o *redis.Options) {
		dial := redis.NewDialer(o)
		o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			conn, err := dial(ctx, network, p.Addr())
			return &hookedConn{conn, sync.OnceFunc(func() { b.tasks.Stop(); close(ended) })}, err
		}
	})
	s := b.Subscribe(b.channel(1))
	b.await(ended, "SUBSCRIBE")
	b.close()
	require.False(t, has(s.Ready()))
	redistest.Eventually(t, func() bool { return p.Conns() == 0 }, "the connection is left")
}

// The test drives link.next with chosen times.
func TestLinkSchedule(t *testing.T) {
	now := time.Now()
	fresh := func() *link {
		l := New(nil, nil, task.NewGroup(), slog.New(slog.DiscardHandler)).plain
		l.begin()
		l.conn.markAlive(now)
		l.lastDrop = now
		return l
	}
	const wanted, confirmed = false, true
	topicIn := func(l *link, channel string, isConfirmed bool) *topic {
		tp := &topic{channel: channel, ready: make(chan struct{}), subs: map[*Subscription]bool{{}: true}, confirmed: isConfirmed}
		l.topics[channel] = tp
		l.markUnsettledLocked(tp)
		return tp
	}
	kind := func(l *link, after time.Duration) string {
		verb, _, _, err := l.next(now.Add(after))
		return verb + map[error]string{errDead: "dead", errIdle: "idle", errMoved: "moved"}[err]
	}

	l := fresh()
	topicIn(l, "a", confirmed)
	_, _, sleep, _ := l.next(now)
	require.Equal(t, pingAfter, sleep)
	require.Empty(t, kind(l, pingAfter-1))
	require.Equal(t, "ping", kind(l, pingAfter))
	require.Empty(t, kind(l, pingAfter), "one ping is enough")
	topicIn(l, "b", wanted)
	require.Equal(t, "subscribe", kind(l, pingAfter), "the pong holds nothing up")
	require.Empty(t, kind(l, 2*pingAfter-1))
	require.Equal(t, "dead", kind(l, 2*pingAfter))

	l = fresh() // pongs arrive, but the reply to SUBSCRIBE doesn't
	topicIn(l, "a", wanted)
	require.Equal(t, "subscribe", kind(l, 0))
	l.conn.markAlive(now.Add(2*pingAfter - time.Second))
	require.Empty(t, kind(l, 2*pingAfter-1))
	require.Equal(t, "dead", kind(l, 2*pingAfter))

	l = fresh()
	require.Empty(t, kind(l, 0))
	for d := time.Duration(0); d < idleAfter; d += time.Second {
		l.conn.markAlive(now.Add(d))
		require.Empty(t, kind(l, d))
	}
	l.conn.markAlive(now.Add(idleAfter))
	require.Equal(t, "idle", kind(l, idleAfter))

	l = fresh()
	refused := topicIn(l, "a", wanted)
	refused.retryAt = now.Add(time.Second)
	k, _, sleep, _ := l.next(now)
	require.Empty(t, k)
	require.Equal(t, time.Second, sleep)
	require.Equal(t, "subscribe", kind(l, time.Second))

	l = fresh()
	leaving := topicIn(l, "a", confirmed)
	clear(leaving.subs)
	leaving.idleSince = now
	l.markUnsettledLocked(leaving)
	k, _, sleep, _ = l.next(now)
	require.Empty(t, k)
	require.Equal(t, linger, sleep)
	require.Equal(t, "unsubscribe", kind(l, linger))
}

// A Sentinel client that only waits has no command that could fail, so its link polls for the master's address.
func TestIdleLinkDetectsNewMaster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	b := newFixture(t, redistest.For(t), nil)
	addrs := make(chan string)
	b.plain.masterAddr = func(ctx context.Context) (string, error) {
		select {
		case at := <-addrs:
			return at, nil
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
	s := b.ready(b.channel(1))
	before := b.subscribes()
	addrs <- "a"
	addrs <- "a"
	after := b.subscribes()
	require.Equal(t, before, after)
	addrs <- "b"
	b.await(s.Wake(), "wake-up by the new connection")
	addrs <- "b" // the check on the new connection
	after = b.subscribes()
	require.Equal(t, before+1, after)
	require.Zero(t, b.log.count(lostText))
}

// If the server rejects CLIENT INFO, the link tries only once per connection, because the server logs each rejection.
func TestRejectedMasterCheckIsNotRetried(t *testing.T) {
	t.Parallel()
	b := newFixture(t, redistest.For(t), nil)
	b.plain.masterAddr = b.masterAddr
	require.False(t, transport.IsFailover(b.rdb))
	at, err := b.masterAddr(t.Context())
	require.NoError(t, err)
	require.Equal(t, redistest.For(t).Addr(), at)

	denied := newFixture(t, redistest.For(t), nil, user(t, redistest.For(t).Client(t), "allchannels", "-client|info"))
	_, err = denied.masterAddr(t.Context())
	require.True(t, redis.HasErrorPrefix(err, "NOPERM"), "%v", err)
	checks := make(chan struct{}, 10)
	denied.plain.masterAddr = func(ctx context.Context) (string, error) {
		checks <- struct{}{}
		return denied.masterAddr(ctx)
	}
	denied.ready(denied.channel(1))
	redistest.Eventually(t, func() bool {
		denied.mu.Lock()
		defer denied.mu.Unlock()
		return !denied.plain.watchingMaster
	}, "the link keeps checking")
	require.Len(t, checks, 1)
}
