package primitives

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/pubsub"
)

// The timers of package pubsub.
const (
	linger           = sched.Linger
	pingAfter        = 3 * time.Second
	probeTimeout     = 500 * time.Millisecond
	minConnectionAge = time.Second
	idleAfter        = 30 * time.Second
	rejectedBackoff  = 5 * time.Second
	maxReconnect     = 500 * time.Millisecond
)

// reconnect is how many round trips a new connection takes: the first backoff, the dial, HELLO and SUBSCRIBE.
const reconnect = 5 + 3

// hub is a pub/sub hub behind a fault proxy.
type hub struct {
	scene
	*pubsub.Hub
	proxy *faultproxy.Proxy
	tasks *task.Group
	log   redistest.Diary
}

func playHub(t *testing.T, f func(h *hub), mod ...func(*redis.Options)) {
	t.Helper()
	playSerially(t, func(s scene) {
		p, rdb := s.DialVia(0, bubble.RoundTrip, mod...)
		h := &hub{scene: s, proxy: p, tasks: task.NewGroup()}
		h.Hub = pubsub.New(rdb, nil, h.tasks, slog.New(slog.NewTextHandler(&h.log, nil)))
		defer h.stop()
		f(h)
	})
}

func (h *hub) stop() {
	h.tasks.Stop()
	h.tasks.Wait()
}

// ready subscribes and waits for the confirmation.
func (h *hub) ready(channel string) *pubsub.Subscription {
	h.Helper()
	s := h.Subscribe(channel)
	redistest.Receive(h, s.Ready(), "the confirmation")
	return s
}

// requireDelivers requires that a message wakes s, whose hub is the only subscriber.
func (h *hub) requireDelivers(channel string, s *pubsub.Subscription) {
	h.Helper()
	start := time.Now()
	require.EqualValues(h, 1, bubble.Val(h, h.Admin.Publish(h.Ctx, channel, "0")))
	redistest.Receive(h, s.Wake(), "the message")
	h.RequireElapsed(start, 0, 1, "the message arrived")
}

// count counts the given commands from now on.
func (h *hub) count(commands ...string) *faultproxy.Fault {
	return h.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd(commands...)})
}

// requireLostAfter requires that the hub gives its connection up as unresponsive exactly after d.
func (h *hub) requireLostAfter(d time.Duration) {
	h.Helper()
	synctest.Sleep(d - 1)
	require.Empty(h, h.log.String())
	synctest.Sleep(time.Nanosecond)
	require.Contains(h, h.log.String(), "pub/sub connection is unresponsive")
}

// Reconnects back off. Otherwise a server that is down would cost a CPU core.
func TestReconnectIsNoBusyLoop(t *testing.T) {
	t.Parallel()
	var dials atomic.Int64
	var up atomic.Bool
	playHub(t, func(h *hub) {
		const outage = 10 * time.Second
		s := h.Subscribe(watchedName)
		time.Sleep(time.Second) // the backoff reaches its limit
		dials.Store(0)
		time.Sleep(outage)
		// An attempt may dial twice, and waits at least half of its backoff.
		require.LessOrEqual(h, dials.Load(), int64(2*outage/(maxReconnect/2)))
		up.Store(true)
		start := time.Now()
		redistest.Receive(h, s.Ready(), "the confirmation")
		require.Less(h, time.Since(start), maxReconnect+reconnect*bubble.RoundTrip)
	}, func(o *redis.Options) {
		o.DialerRetries, o.DialerRetryTimeout = 1, time.Nanosecond // no backoff inside go-redis
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if dials.Add(1); !up.Load() {
				return nil, errors.New("nobody there")
			}
			return dial(ctx, network, addr)
		}
	})
}

func TestBlackHoleIsNoticed(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		s := h.ready(watchedName)
		h.proxy.Blackhole(true)
		h.requireLostAfter(2 * pingAfter)
		h.proxy.Blackhole(false)
		start := time.Now()
		redistest.Receive(h, s.Wake(), "the wake-up by the reconnect")
		h.RequireElapsed(start, 0, reconnect, "the reconnect")
		h.requireDelivers(watchedName, s)
	})
}

// An idle connection that replies to pings is kept.
func TestIdleConnectionIsKept(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		s, pings := h.ready(watchedName), h.count("ping")
		time.Sleep(20*pingAfter + pingAfter/2)
		require.Equal(h, 20, pings.Hits())
		require.Empty(h, h.log.String())
		require.Empty(h, s.Wake())
		h.requireDelivers(watchedName, s)
	})
}

// A channel added between a ping and its pong doesn't wait for the next ping.
func TestSubscribeDoesntWaitForPong(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		const late = time.Second
		h.ready("first")
		ping := h.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("ping"), Do: faultproxy.Delay(late)})
		redistest.Receive(h, ping.Done(), "the ping")
		start := time.Now()
		h.ready("second") // its confirmation follows the pong
		h.RequireElapsed(start, late, 1, "the confirmation")
	})
}

func TestConnectionWithoutChannelsIsClosed(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		h.ready(watchedName).Close()
		time.Sleep(linger + idleAfter - bubble.RoundTrip)
		require.Equal(h, 1, h.proxy.Conns())
		time.Sleep(2 * bubble.RoundTrip)
		require.Zero(h, h.proxy.Conns())
		require.Empty(h, h.log.String())
		h.requireDelivers(watchedName, h.ready(watchedName))
	})
}

// A slow dial doesn't make the connection count as dead.
func TestSlowConnectionIsKept(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		h.requireDelivers(watchedName, h.ready(watchedName))
		require.Empty(h, h.log.String())
	}, func(o *redis.Options) {
		o.DialTimeout = time.Minute
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			time.Sleep(3 * pingAfter)
			return dial(ctx, network, addr)
		}
	})
}

// After Doubt, an unresponsive connection is replaced without the usual delay of seconds. A responsive one is kept.
func TestDoubtReplacesUnresponsiveConnection(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		s, subscribes := h.ready(watchedName), h.count("subscribe")
		h.Doubt(false)
		time.Sleep(2 * probeTimeout)
		require.Zero(h, subscribes.Hits(), "a responsive connection was replaced")

		h.proxy.Blackhole(true)
		h.Doubt(false)
		h.requireLostAfter(probeTimeout)
		h.proxy.Blackhole(false)
		redistest.Receive(h, s.Wake(), "the wake-up by the reconnect")
	})
}

// A former master may still reply but miss messages. The link reconnects and wakes every waiter, at most once a second.
func TestLinkFollowsTheMaster(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		start := time.Now()
		s, subscribes := h.ready(watchedName), h.count("subscribe")
		for i := 1; i <= 2; i++ {
			for range 10 {
				h.Doubt(true)
				time.Sleep(minConnectionAge / 20)
			}
			redistest.Receive(h, s.Wake(), "the wake-up by the new connection")
			h.RequireElapsed(start, time.Duration(i)*minConnectionAge, i*reconnect, "the reconnect")
			require.Equal(h, i, subscribes.Hits())
		}
		require.NotContains(h, h.log.String(), "connection lost")
		h.requireDelivers(watchedName, s)
	})
}

// Handoffs between waiters don't resubscribe, and unused channels share one UNSUBSCRIBE.
func TestChannelOutlivesItsWaiterForAMoment(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		subs := []*pubsub.Subscription{h.ready(watchedName)}
		for i := range 10 {
			subs = append(subs, h.ready(fmt.Sprint(i)))
		}
		sent := h.count("subscribe", "unsubscribe")
		for range 3 {
			subs[0].Close()
			time.Sleep(linger - 1)
			subs[0] = h.Subscribe(watchedName)
			require.True(h, task.IsClosed(subs[0].Ready()), "a channel that is subscribed is ready at once")
			h.requireDelivers(watchedName, subs[0])
		}
		time.Sleep(2 * linger)
		require.Zero(h, sent.Hits())

		start := time.Now()
		for _, s := range subs {
			s.Close()
		}
		redistest.Receive(h, sent.Done(), "UNSUBSCRIBE")
		h.RequireElapsed(start, linger, 1, "UNSUBSCRIBE")
		time.Sleep(linger)
		require.Equal(h, 1, sent.Hits())
		require.Empty(h, bubble.Val(h, h.Admin.PubSubChannels(h.Ctx, "*")))
	})
}

// A SUBSCRIBE without a reply is retried, and breaks neither its own channel nor others.
func TestSubscribeIsRetriedAfterTimeout(t *testing.T) {
	t.Parallel()
	for lost, do := range map[string]faultproxy.Action{"reply": faultproxy.DropReply, "request": faultproxy.DropRequest} {
		t.Run(lost, func(t *testing.T) {
			playHub(t, func(h *hub) {
				old := h.ready("old")
				fault := h.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: 1, Do: do})
				start, s := time.Now(), h.Subscribe(watchedName)
				redistest.Receive(h, fault.Done(), "SUBSCRIBE")
				s.Close() // gives up
				again := h.Subscribe(watchedName)
				h.ready("other")
				redistest.Receive(h, again.Ready(), "the confirmation")
				redistest.Receive(h, old.Wake(), "the wake-up by the reconnect")
				h.RequireElapsed(start, 2*pingAfter, reconnect, "the retry")
				h.requireDelivers(watchedName, again)
			})
		})
	}
}

var noPermission = faultproxy.Refusal("NOPERM this user has no permissions to access one of the channels used as arguments")

func TestRejectedChannelsAreRetried(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		h.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: 1, Do: noPermission})
		start, s := time.Now(), h.ready(watchedName)
		h.RequireElapsed(start, rejectedBackoff, 4, "the retry")
		require.Regexp(h, `^[^\n]*SUBSCRIBE was refused" channel=name [^\n]*NOPERM[^\n]*\n$`, h.log.String())
		h.requireDelivers(watchedName, s)
	})
}

func TestRejectionsOfManyWaitsAreLoggedOncePerBackoff(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		h.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: noPermission})
		for range 15 {
			s := h.Subscribe(watchedName)
			time.Sleep(rejectedBackoff / 20)
			s.Close()
			time.Sleep(rejectedBackoff / 20)
		}
		require.Equal(h, 2, strings.Count(h.log.String(), "SUBSCRIBE was refused"))
	})
}

// A session has nothing to send while its channels wait for a retry.
func TestStopEndsASessionWithoutCommands(t *testing.T) {
	t.Parallel()
	playHub(t, func(h *hub) {
		h.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: 1, Do: noPermission})
		h.Subscribe(watchedName)
		time.Sleep(time.Second)
		h.proxy.Cut()
		time.Sleep(time.Second)
		require.Equal(h, 1, strings.Count(h.log.String(), "connection lost"))
		start := time.Now()
		h.stop()
		h.RequireElapsed(start, 0, 0, "the hub stopped")
	})
}
