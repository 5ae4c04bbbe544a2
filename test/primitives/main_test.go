// Package primitives tests whole clients on real servers, for state and order: competing owners, cut connections, data loss,
// stopped processes, replicas and clusters. Its files are named as in integration/simulation/primitives, which has the tests
// that depend on time.
package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

//go:noinline
func TestMain(m *testing.M) {
	lock.EnableInvariantChecks()
	redistest.Main(m, nil)
}

// newClient returns a client on rdb whose lease, poll interval and command timeout don't end during a test.
func newClient(t testing.TB, rdb redis.UniversalClient, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return clienttest.New(t, rdb, opts...)
}

// connect returns a client on the test's server.
func connect(t testing.TB, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return clienttest.Connect(t, opts...)
}

// exists reports whether a key exists.
func exists(t testing.TB, rdb *redis.Client, key string) bool {
	t.Helper()
	n, err := rdb.Exists(context.Background(), key).Result()
	require.NoError(t, err)
	return n == 1
}

// eventually polls until cond is true, and fails the test after redistest.Hang.
func eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	redistest.Eventually(t, cond, "%s", what)
}

// connectVia returns a client that reaches srv through its own proxy. It loads the scripts first. Otherwise the
// first call of each would get NOSCRIPT, and a fault would hit a command that does nothing.
func connectVia(t testing.TB, srv *redistest.Server, mod func(*redis.Options), opts ...holdfast.Option) (*faultproxy.Proxy, *holdfast.Client) {
	t.Helper()
	p := faultproxy.New(t, srv.Addr())
	rdb := srv.Client(t, func(o *redis.Options) {
		o.Addr = p.Addr()
		if mod != nil {
			mod(o)
		}
	})
	loadScripts(t, srv.Client(t))
	c := newClient(t, rdb, opts...)
	t.Cleanup(p.Cut) // before the client's Close, which would wait for a blocked read
	return p, c
}

// unhurried is an option for a go-redis client that never repeats a command because its reply is slow. A retry may
// skip a fencing token, and can't tell a lost hold from one that its first attempt has released.
func unhurried(o *redis.Options) { o.ReadTimeout, o.ContextTimeoutEnabled = redistest.Hang, false }

// connectUnhurried is connect with that option.
func connectUnhurried(t testing.TB) *holdfast.Client {
	t.Helper()
	return newClient(t, redistest.For(t).Client(t, unhurried))
}

// safeLease is for a test that needs a renewal by a real server. It is renewed after 3 s, and then outlasts a stall of 5 s.
const safeLease = 9 * time.Second

// requireRenewal waits until a hold's deadline has moved past the given one.
func requireRenewal(t testing.TB, h *holdfast.Hold, deadline time.Time) {
	t.Helper()
	eventually(t, "the hold is renewed", func() bool {
		require.NoError(t, context.Cause(h.Context()))
		return h.ExpiresAt().After(deadline)
	})
}

// sending matches the commands that send one of the lock's scripts.
func sending(t testing.TB, file string) faultproxy.Match { return scripttest.Sends(t, file) }

func loadScripts(t testing.TB, rdb *redis.Client) {
	t.Helper()
	pipe := rdb.Pipeline()
	for _, text := range scripttest.Texts("") {
		pipe.ScriptLoad(t.Context(), text)
	}
	require.NoError(t, errOf(pipe.Exec(t.Context())))
}

// anyScript matches every script.
var anyScript = faultproxy.Cmd("evalsha", "eval")

// remainingKeys returns the keys whose names contain part, except for the bookkeeping that expires on its own.
func remainingKeys(t testing.TB, rdb *redis.Client, part string) []string {
	t.Helper()
	left, err := redistest.Keys(t.Context(), rdb, part)
	require.NoError(t, err)
	return left
}

// requireNoKeys waits until remainingKeys finds nothing.
func requireNoKeys(t testing.TB, rdb *redis.Client, part string) {
	t.Helper()
	eventually(t, "all keys are deleted", func() bool { return len(remainingKeys(t, rdb, part)) == 0 })
}

// acquisition is the result of a call on another goroutine.
type acquisition struct {
	hold *holdfast.Hold
	err  error
}

// async runs an acquisition on a goroutine of its own.
func async(f func() (*holdfast.Hold, error)) <-chan acquisition {
	c := make(chan acquisition, 1)
	go func() {
		h, err := f()
		c <- acquisition{h, err}
	}()
	return c
}
