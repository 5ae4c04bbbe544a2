// Package bubble sets up servers and clients in a testing/synctest bubble, connected by links that have a latency.
package bubble

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// SilenceLogs discards the log of go-redis, which reports every connection that a deadline closes, and that of clients
// without a logger, which lose holds by the thousand.
func SilenceLogs() {
	redis.SetLogger(silent{})
	slog.SetDefault(slog.New(slog.DiscardHandler))
}

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

// World is the servers and processes of one bubble.
type World struct {
	Servers []*server.Server
	// Fate decides what happens to each command. It may be nil. Set it before the first process starts.
	Fate func(command []byte) link.Fate

	t       *testing.T
	clients []*holdfast.Client
	dialed  []*redis.Client
	rdbs    map[*holdfast.Client]*redis.Client
	links   map[*redis.Client]*link.Link
}

// New starts servers. It must be called in a bubble, and closes everything when the test ends.
func New(t *testing.T, servers int) *World {
	w := &World{t: t, rdbs: make(map[*holdfast.Client]*redis.Client), links: make(map[*redis.Client]*link.Link)}
	t.Cleanup(w.close)
	for range servers {
		s, err := server.New()
		require.NoError(t, err)
		w.Servers = append(w.Servers, s)
	}
	return w
}

// Process starts a process at the given distance from all servers. It has one client for each.
func (w *World) Process(roundTrip time.Duration, opts ...holdfast.Option) (clients []*holdfast.Client) {
	for i := range w.Servers {
		clients = append(clients, w.Client(w.Dial(i, roundTrip), opts...))
	}
	return clients
}

// Client returns a client on a go-redis client of Dial or DialVia.
func (w *World) Client(rdb *redis.Client, opts ...holdfast.Option) *holdfast.Client {
	c, err := holdfast.New(rdb, opts...)
	require.NoError(w.t, err)
	w.clients, w.rdbs[c] = append(w.clients, c), rdb
	return c
}

// WithTLS makes a client take its connections for TLS connections. The link still carries plain text; see
// server.Server.SetHandshakeTime.
func WithTLS(o *redis.Options) { o.TLSConfig = &tls.Config{} }

// Instant is the round trip of a link that takes no time.
const Instant = time.Nanosecond

// Dial returns a go-redis client at the given distance from the server with index i. Each mod may change its options.
func (w *World) Dial(i int, roundTrip time.Duration, mod ...func(*redis.Options)) *redis.Client {
	return w.dial(i, w.Servers[i].Serve, roundTrip, mod)
}

// DialVia is like Dial, with a fault proxy next to the server.
func (w *World) DialVia(i int, roundTrip time.Duration, mod ...func(*redis.Options)) (*faultproxy.Proxy, *redis.Client) {
	back := link.New(rand.New(rand.NewPCG(0, 0)), w.Servers[i].Serve, noFate)
	back.RoundTrip = Instant
	p := faultproxy.InMemory(w.t, func(ctx context.Context) (net.Conn, error) { return back.Dial(ctx, "", "") })
	return p, w.dial(i, p.Serve, roundTrip, mod)
}

func noFate([]byte) link.Fate { return link.Fate{} }

func (w *World) dial(i int, serve func(net.Conn), roundTrip time.Duration, mod []func(*redis.Options)) *redis.Client {
	const bufferSize = 4096 // the defaults are expensive to clear for every connection
	fate := w.Fate
	if fate == nil {
		fate = noFate
	}
	l := link.New(rand.New(rand.NewPCG(1, uint64(len(w.dialed)))), serve, fate)
	l.RoundTrip = roundTrip
	opts := &redis.Options{
		Addr:                     fmt.Sprint("127.0.0.1:", 7000+i), // only tells the servers apart: the link is in memory
		Dialer:                   l.Dial,
		PoolSize:                 1000, // waiting for a connection would use a timer that bubbles share
		ContextTimeoutEnabled:    true, // as holdfast.Open sets it
		Protocol:                 2,
		ReadBufferSize:           bufferSize,
		WriteBufferSize:          bufferSize,
		PipelineReadBufferSize:   bufferSize,
		PipelineWriteBufferSize:  bufferSize,
		DisableIdentity:          true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	for _, m := range mod {
		m(opts)
	}
	rdb := redis.NewClient(opts)
	w.dialed, w.links[rdb] = append(w.dialed, rdb), l
	return rdb
}

// LoadScripts loads the library's scripts into all servers. Otherwise the first call of each gets NOSCRIPT, which
// costs a round trip, and a fault would hit a command that does nothing.
func (w *World) LoadScripts() {
	for _, s := range w.Servers {
		for _, sc := range script.All {
			s.Load(sc.Source())
		}
	}
}

// Link returns the link between a client and its server.
func (w *World) Link(c *holdfast.Client) *link.Link { return w.links[w.rdbs[c]] }

// Redis returns the go-redis client of a client.
func (w *World) Redis(c *holdfast.Client) *redis.Client { return w.rdbs[c] }

// Kill ends a client as the death of its process does: nothing more reaches the server.
func (w *World) Kill(c *holdfast.Client) {
	w.Link(c).Refuse(true)
	w.Link(c).Cut(false)
	require.NoError(w.t, c.Close())
}

func (w *World) close() {
	for _, c := range w.clients {
		assert.NoError(w.t, c.Close())
	}
	for _, rdb := range w.dialed {
		if err := rdb.Close(); !errors.Is(err, redis.ErrClosed) { // the test may have closed it
			assert.NoError(w.t, err)
		}
	}
	for _, s := range w.Servers {
		s.Close()
	}
	time.Sleep(time.Minute) // lets the background goroutines of go-redis exit
}
