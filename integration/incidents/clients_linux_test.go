//go:build verify

package incidents

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
)

// setup is how a client is made.
type setup string

const (
	opened  setup = "Open"
	dialed  setup = "Dial"
	advised setup = "New"      // on a go-redis client with the settings that docs/setup.md advises
	control setup = "go-redis" // such a client alone, but with the read timeout of Open

	patient        setup = "New-5s"      // advised, with the command timeout for a fleet with TLS
	patientControl setup = "go-redis-5s" // its go-redis client alone
)

// requestTimeout is the deadline of a request.
const requestTimeout = time.Second

// client is one process. It keeps some holds, unless it is a control, and makes one request after the other.
type client struct {
	setup   setup
	name    string
	request func(ctx context.Context, name string) error
	holds   []*holdfast.Hold

	servedAt []time.Time // the ends of the requests that succeeded in time
	failures int
}

// url returns the URL for Open.
func (d *deployment) url() string {
	e, query := d.Endpoint(), url.Values{}
	scheme := "redis"
	if d.caFile != "" {
		scheme = "rediss"
		query.Set("tls_ca_file", d.caFile)
	}
	if e.Kind != topology.Single {
		scheme += "+" + string(e.Kind)
	}
	if e.MasterName != "" {
		query.Set("master", e.MasterName)
	}
	if d.minIdleConns > 0 {
		query.Set("min_idle_conns", fmt.Sprint(d.minIdleConns))
	}
	return scheme + "://" + strings.Join(e.Addrs, ",") + "?" + query.Encode()
}

// goRedis returns a client with the settings that docs/setup.md advises. It keeps the default ReadTimeout of 5 s.
func (d *deployment) goRedis(t *testing.T, mods ...func(*redis.UniversalOptions)) redis.UniversalClient {
	e := d.Endpoint()
	o := &redis.UniversalOptions{
		Addrs: e.Addrs, MasterName: e.MasterName, TLSConfig: d.primary.Server().Options().TLSConfig,
		ContextTimeoutEnabled: true, DialerRetries: 1, DialTimeout: 3 * time.Second,
		MinIdleConns: d.minIdleConns,
	}
	if o.TLSConfig != nil && e.Kind != topology.Cluster {
		o.DialTimeout = 15 * time.Second
	}
	for _, mod := range mods {
		mod(o)
	}
	rdb := redis.NewUniversalClient(o)
	t.Cleanup(func() { assert.NoError(t, rdb.Close()) })
	return rdb
}

func shortReads(o *redis.UniversalOptions) { o.ReadTimeout = 1500 * time.Millisecond }

// connect returns n clients that have made one request.
func (d *deployment) connect(t *testing.T, s setup, n int) (clients []*client) {
	for i := range n {
		c := &client{setup: s, name: fmt.Sprint(tag, s, i)}
		if s == control {
			c.useGoRedis(d.goRedis(t, shortReads))
		} else {
			c.useHoldfast(t, d.holdfast(t, s))
		}
		require.NoError(t, c.request(t.Context(), c.name+":first"))
		clients = append(clients, c)
	}
	return clients
}

func (d *deployment) holdfast(t *testing.T, s setup, opts ...holdfast.Option) (c *holdfast.Client) {
	var err error
	switch s {
	case opened:
		c, err = holdfast.Open(d.url(), opts...)
	case dialed:
		rdb, dialErr := holdfast.Dial(d.url())
		require.NoError(t, dialErr)
		t.Cleanup(func() { assert.NoError(t, rdb.Close()) })
		c, err = holdfast.New(rdb, opts...)
	case patient:
		c, err = holdfast.New(d.goRedis(t), append(opts, holdfast.WithCommandTimeout(10*time.Second))...)
	default:
		c, err = holdfast.New(d.goRedis(t), opts...)
	}
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	return c
}

// useHoldfast takes two holds with different scripts, so that their renewal needs a pipeline.
func (c *client) useHoldfast(t *testing.T, locks *holdfast.Client) {
	for _, l := range []holdfast.Locker{locks.Lock(c.name), locks.RWLock(c.name + ":rw").Read()} {
		hold, err := l.Lock(context.WithoutCancel(t.Context()))
		require.NoError(t, err)
		c.holds = append(c.holds, hold)
	}
	c.request = func(ctx context.Context, name string) error {
		l := locks.Lock(name)
		return clienttest.DoConfirmed(ctx, l, func(ctx context.Context) error {
			_, err := l.IsLocked(ctx)
			return err
		})
	}
}

func (c *client) useGoRedis(rdb redis.UniversalClient) {
	c.request = func(ctx context.Context, name string) error {
		if err := rdb.SetNX(ctx, name, 1, 30*time.Second).Err(); err != nil {
			return err
		}
		return errors.Join(rdb.Exists(ctx, name).Err(), rdb.Del(ctx, name).Err())
	}
}

// work makes requests with a pause between them, until the end.
func (c *client) work(ctx context.Context, pause time.Duration, end time.Time) {
	for i := 0; task.Sleep(task.Jitter(pause), ctx.Done()) && time.Now().Before(end); i++ {
		bound, cancel := context.WithTimeout(ctx, requestTimeout)
		if c.request(bound, fmt.Sprint(c.name, ":", i)) == nil && bound.Err() == nil {
			c.servedAt = append(c.servedAt, time.Now())
		} else {
			c.failures++
		}
		cancel()
	}
}

// summary is what the clients of one setup have seen.
type summary struct {
	gap      time.Duration // the longest time in which one of them wasn't served
	failures int
	lost     []error // why holds have ended
}

func (s summary) String() string {
	return fmt.Sprintf("not served for %v, %d failed requests, %d lost holds", s.gap.Round(100*time.Millisecond), s.failures, len(s.lost))
}

// summarize covers the time from start to end.
func summarize(clients []*client, start, end time.Time) map[setup]summary {
	all := make(map[setup]summary)
	for _, c := range clients {
		s, last := all[c.setup], start
		for _, at := range append(c.servedAt, end) {
			s.gap, last = max(s.gap, at.Sub(last)), at
		}
		s.failures += c.failures
		for _, hold := range c.holds {
			if cause := context.Cause(hold.Context()); cause != nil {
				s.lost = append(s.lost, cause)
			}
		}
		all[c.setup] = s
	}
	return all
}
