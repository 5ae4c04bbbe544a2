package primitives

import (
	"context"
	"log/slog"
	"runtime"
	"strings"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// renewalSlack is the least time between two scans of the leases. A renewal that is due in between waits.
const renewalSlack = renewal / 64

// brief is a wait that ends before its client reports it. A report may occupy the idle connection, and cost the next
// attempt two more round trips.
const brief = 700 * time.Millisecond

// party is a client with its own fault proxy, command counter and log.
type party struct {
	*holdfast.Client
	proxy *faultproxy.Proxy
	sent  redistest.CommandCounter
	log   redistest.Diary
}

// party returns a party on the first server.
func (s scene) party(opts ...holdfast.Option) *party { return s.partyOn(0, opts...) }

// partyOn returns a party that is already connected to a server. Its read timeout is the one that holdfast.Open sets.
func (s scene) partyOn(server int, opts ...holdfast.Option) *party {
	proxy, rdb := s.DialVia(server, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = commandTimeout / 2 })
	require.NoError(s, rdb.Ping(s.Ctx).Err())
	// Pipelines have their own connections.
	require.NoError(s, bubble.ErrOf(rdb.Pipelined(s.Ctx, func(pipe redis.Pipeliner) error { return pipe.Ping(s.Ctx).Err() })))
	p := &party{proxy: proxy}
	rdb.AddHook(&p.sent)
	p.Client = s.Client(rdb, append(opts, holdfast.WithLogger(slog.New(slog.NewTextHandler(&p.log, nil))))...)
	return p
}

// scripts returns how many scripts the party has sent.
func (p *party) scripts() int { return int(p.sent.Count("evalsha", "eval")) }

// logged returns how often text is in the party's log.
func (p *party) logged(text string) int {
	synctest.Wait()
	return strings.Count(p.log.String(), text)
}

// disconnect closes the party's connections, and refuses new ones until reconnect.
func (p *party) disconnect() {
	p.proxy.Refuse(true)
	p.proxy.Cut()
}

func (p *party) reconnect() { p.proxy.Refuse(false) }

// acquiring matches the attempts on a plain lock.
func (s scene) acquiring(name string) faultproxy.Match {
	return faultproxy.All(s.sending("acquire.lua"), func(cmd []string) bool { return cmd[3] == name })
}

// lock acquires l, or fails the test. The hold stays reachable, because the leak check would log from outside the bubble.
func (s scene) lock(l holdfast.Locker, opts ...rlock.Option) *holdfast.Hold {
	s.Helper()
	h, err := l.Lock(s.Ctx, opts...)
	require.NoError(s, err)
	s.Cleanup(func() { runtime.KeepAlive(h) })
	return h
}

// waiter calls l.Lock on a goroutine of its own.
func (s scene) waiter(l holdfast.Locker, opts ...rlock.Option) <-chan bubble.Result {
	return bubble.Async(func() (*holdfast.Hold, error) { return l.Lock(s.Ctx, opts...) })
}

// passer is like waiter, but releases the lock at once.
func (s scene) passer(l holdfast.Locker) <-chan bubble.Result {
	return bubble.Async(func() (*holdfast.Hold, error) { return nil, l.Do(s.Ctx, nothing) })
}

// granted waits for an acquisition that must succeed.
func (s scene) granted(c <-chan bubble.Result) *holdfast.Hold {
	s.Helper()
	r := <-c
	require.NoError(s, r.Err)
	return r.Hold
}

// requireLost waits for the end of a hold, which must be a loss.
func (s scene) requireLost(h *holdfast.Hold) {
	s.Helper()
	select {
	case <-h.Context().Done():
	case <-time.After(2 * lease):
	}
	require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrLost)
	err := h.Unlock(s.Ctx)
	require.ErrorIs(s, err, holdfast.ErrNotHeld)
	require.ErrorIs(s, err, holdfast.ErrLost)
}

// keys returns the keys of all servers whose names contain part, except for the bookkeeping that expires on its own.
func (s scene) keys(part string) (found []string) {
	s.Helper()
	for i := range s.Servers {
		found = append(found, s.keysOn(i, part)...)
	}
	return found
}

func (s scene) keysOn(server int, part string) []string {
	s.Helper()
	found, err := redistest.Keys(s.Ctx, s.Dial(server, bubble.Instant), part)
	require.NoError(s, err)
	return found
}

// channels returns the channels of all servers that have subscribers.
func (s scene) channels() (found []string) {
	s.Helper()
	for i := range s.Servers {
		names, err := s.Dial(i, bubble.Instant).PubSubChannels(s.Ctx, "*").Result()
		require.NoError(s, err)
		found = append(found, names...)
	}
	return found
}

// del deletes a key of the first server, which publishes nothing.
func (s scene) del(key string) {
	s.Helper()
	require.NoError(s, s.Admin.Del(s.Ctx, key).Err())
}

func channelOf(name string) string { return "redisson_lock__channel:{" + name + "}" }
