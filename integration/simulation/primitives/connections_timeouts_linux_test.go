package primitives

import (
	"bytes"
	"context"
	"net"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// TestHowLongAConnectionAwaitsAReply lists the results of the rules of package timeouts. It needs
// Linux, as the stall timeout does.
func TestHowLongAConnectionAwaitsAReply(t *testing.T) {
	const (
		plain, secure = "redis://127.0.0.1:1?protocol=2", "rediss://127.0.0.1:1?protocol=2&skip_verify=true"
		short         = 6 * time.Second // a lease, of which a renewal finds almost 4 s left
	)
	command, replicas, leaseOf := holdfast.WithCommandTimeout, holdfast.WithReplicas, holdfast.WithLease
	type row struct {
		client                       clientMaker
		call, query, renewal, extend float64 // seconds
	}
	rows := map[string]row{ // a limited pool has room for all first commands: waiting would use a timer that bubbles share
		"Open":                                   {opened(plain), 1.5, 1.5, 1.5, 1.5},
		"Open, read_timeout=500ms":               {opened(plain + "&read_timeout=500ms"), 0.5, 0.5, 0.5, 0.5},
		"Open, read_timeout=10s":                 {opened(plain + "&read_timeout=10s"), 1.5, 1.5, 9.85, 1.5},
		"Open, read_timeout=0":                   {opened(plain + "&read_timeout=0"), 1.5, 1.5, 9.85, 1.5},
		"Open, command timeout 200ms":            {opened(plain, command(200*time.Millisecond)), 0.5, 0.5, 0.5, 0.5},
		"Open, command timeout 10s":              {opened(plain, command(10*time.Second)), 5, 5, 5, 5},
		"Open, replicas 1s":                      {opened(plain, replicas(1, time.Second)), 1.5, 1.5, 1.5, 1.5},
		"Open, replicas 2s":                      {opened(plain, replicas(1, 2*time.Second)), 2.5, 2.5, 2.5, 2.5},
		"Open, limited pool":                     {opened(plain + "&max_active_conns=8"), 1.5, 1.5, 1.5, 1.5},
		"TLS":                                    {opened(secure), 5, 5, 5, 5},
		"TLS, lease 6s":                          {opened(secure, leaseOf(short)), 5, 5, 1.97, 5},
		"TLS, lease 3s":                          {opened(secure, leaseOf(short/2)), 5, 5, 1.5, 5},
		"TLS, read_timeout=10s":                  {opened(secure + "&read_timeout=10s"), 1.5, 1.5, 9.85, 1.5},
		"TLS, read_timeout=1500ms":               {opened(secure + "&read_timeout=1500ms"), 1.5, 1.5, 1.5, 1.5},
		"TLS, command timeout 3s":                {opened(secure, command(commandTimeout)), 1.5, 1.5, 1.5, 1.5},
		"TLS, command timeout 10s":               {opened(secure, command(10*time.Second)), 5, 5, 5, 5},
		"TLS, replicas 1s":                       {opened(secure, replicas(1, time.Second)), 5, 5, 5, 5},
		"TLS, replicas 1s, lease 6s":             {opened(secure, replicas(1, time.Second), leaseOf(short)), 5, 5, 2.97, 5},
		"TLS, limited pool":                      {opened(secure + "&max_active_conns=8"), 5, 5, 5, 5},
		"TLS, limited pool, lease 29s":           {opened(secure+"&max_active_conns=8", leaseOf(29*time.Second)), 1.5, 1.5, 1.5, 1.5},
		"TLS, limited pipeline pool, lease 29s":  {opened(secure+"&pipeline_pool_size=2", leaseOf(29*time.Second)), 1.5, 1.5, 1.5, 1.5},
		"Dial":                                   {dialed(plain), 1.5, 1.5, 5, 1.5},
		"Dial, TLS":                              {dialed(secure), 1.5, 1.5, 5, 1.5},
		"Dial, TLS, command timeout 10s":         {dialed(secure, command(10*time.Second)), 5, 5, 5, 5},
		"Dial, read_timeout=500ms":               {dialed(plain + "&read_timeout=500ms"), 0.5, 0.5, 0.5, 0.5},
		"Dial, command timeout 200ms":            {dialed(plain, command(200*time.Millisecond)), 1.5, 1.5, 5, 1.5},
		"Dial, replicas 1s":                      {dialed(plain, replicas(1, time.Second)), 2.5, 2.5, 5, 2.5},
		"go-redis defaults":                      {ownClient(0), 5, 5, 5, 5},
		"go-redis defaults, command timeout 20s": {ownClient(0, command(20*time.Second)), 5, 5, 5, 5},
		"go-redis, ReadTimeout 1.5s":             {ownClient(1500 * time.Millisecond), 1.5, 1.5, 1.5, 1.5},
	}
	t.Parallel()
	for name, r := range rows {
		for column, want := range map[string]float64{"call": r.call, "query": r.query, "renewal": r.renewal, "Extend": r.extend} {
			playAs(t, name+"/"+column, func(s scene) {
				s.Servers[0].AddReplica(bubble.Instant)
				hook := &swallower{dial: s.Dial(0, timeoutsRoundTrip).Options().Dialer, kept: make(chan time.Duration, 1)}
				c := r.client(s, hook)
				defer func() { assert.NoError(s, c.Close()) }()
				h := s.must(c.Lock("held").Lock(s.Ctx))
				var calls sync.WaitGroup
				defer calls.Wait()
				switch column { // the results don't matter: a retry may or may not come in time
				case "call":
					hook.swallowNext("free")
					calls.Go(func() { _, _ = c.Lock("free").TryLock(s.Ctx) })
				case "query":
					hook.swallowNext("free")
					calls.Go(func() { _, _ = c.Lock("free").IsLocked(s.Ctx) })
				case "renewal":
					hook.swallowNext("held")
				case "Extend":
					hook.swallowNext("held")
					calls.Go(func() { _ = h.Extend(s.Ctx, time.Hour) })
				}
				require.InDelta(s, want, (<-hook.kept).Seconds(), 3*timeoutsRoundTrip.Seconds())
			})
		}
	}
}

// timeoutsRoundTrip is too long for a caller to send inline, which has a timeout of its own.
const timeoutsRoundTrip = 6 * time.Millisecond

// A clientMaker returns a client whose go-redis client has the hook.
type clientMaker func(scene, redis.Hook) *holdfast.Client

func opened(url string, opts ...holdfast.Option) clientMaker {
	return func(_ scene, hook redis.Hook) *holdfast.Client {
		c := must(holdfast.Open(url, opts...))
		// Open takes no dialer, and real sockets would stop the bubble's clock.
		rdb := reflect.ValueOf(c).Elem().FieldByName("owned").Elem()
		(*redis.Client)(rdb.UnsafePointer()).AddHook(hook)
		return c
	}
}

func dialed(url string, opts ...holdfast.Option) clientMaker {
	return func(s scene, hook redis.Hook) *holdfast.Client { return s.newOn(must(holdfast.Dial(url)), hook, opts) }
}

// ownClient makes a client of New without ContextTimeoutEnabled. A read timeout of 0 is the default.
func ownClient(readTimeout time.Duration, opts ...holdfast.Option) clientMaker {
	return func(s scene, hook redis.Hook) *holdfast.Client {
		return s.newOn(redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Protocol: 2, ReadTimeout: readTimeout}), hook, opts)
	}
}

func (s scene) newOn(rdb redis.UniversalClient, hook redis.Hook, opts []holdfast.Option) *holdfast.Client {
	s.Cleanup(func() { assert.NoError(s, rdb.Close()) })
	rdb.AddHook(hook)
	return must(holdfast.New(rdb, opts...))
}

// swallower is a hook that dials over a simulated link, and drops one command as a proxy would that has acknowledged it.
type swallower struct {
	dial redis.DialHook
	kept chan time.Duration // from that command until its connection is closed

	mu  sync.Mutex
	key []byte // of the command to drop
}

func (h *swallower) swallowNext(key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.key = []byte("\r\n" + key + "\r\n")
}

func (h *swallower) swallows(command []byte) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.key == nil || !bytes.Contains(command, h.key) {
		return false
	}
	h.key = nil
	return true
}

func (h *swallower) DialHook(redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := h.dial(ctx, network, addr)
		return &swallowingConn{Conn: conn, hook: h}, err
	}
}

func (*swallower) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (*swallower) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

type swallowingConn struct {
	net.Conn
	hook        *swallower
	swallowedAt time.Time
}

func (c *swallowingConn) Write(p []byte) (int, error) {
	if !c.hook.swallows(p) {
		return c.Conn.Write(p)
	}
	c.swallowedAt = time.Now()
	return len(p), nil
}

func (c *swallowingConn) Close() error {
	if !c.swallowedAt.IsZero() {
		c.hook.kept <- time.Since(c.swallowedAt)
	}
	return c.Conn.Close()
}
