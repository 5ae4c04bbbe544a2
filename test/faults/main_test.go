// Package faults tests complete clients under production faults: lost replies, cut connections, unresponsive
// servers, data loss, stopped processes and competing owners.
package faults

import (
	"context"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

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

const (
	prompt = redistest.Hang
	never  = redistest.Never
)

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

// readTimeout is an option for connectVia that sets how soon a lost reply is noticed.
func readTimeout(d time.Duration) func(*redis.Options) {
	return func(o *redis.Options) { o.ReadTimeout = d }
}

// sending matches the commands that send one of the lock's scripts.
func sending(t testing.TB, file string) faultproxy.Match { return scripttest.Sends(t, file) }

func loadScripts(t testing.TB, rdb *redis.Client) {
	t.Helper()
	for _, text := range scripttest.Texts("") {
		require.NoError(t, rdb.ScriptLoad(context.Background(), text).Err())
	}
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

// requireNoChannels waits until no channel whose name contains part has subscribers.
func requireNoChannels(t testing.TB, rdb *redis.Client, part string) {
	t.Helper()
	eventually(t, "all subscriptions end", func() bool {
		channels, err := rdb.PubSubChannels(t.Context(), "*").Result()
		require.NoError(t, err)
		for _, c := range channels {
			if strings.Contains(c, part) {
				return false
			}
		}
		return true
	})
}

// goroutines returns the number of goroutines after each client has waited for a lock once, so that the goroutines
// it keeps until Close are included.
func goroutines(t testing.TB, makers ...func(name string) holdfast.Locker) int {
	t.Helper()
	for i, lock := range makers {
		l := lock("warm-" + t.Name() + strconv.Itoa(i))
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		_, err = l.TryLock(t.Context(), holdfast.Wait(20*time.Millisecond))
		require.Error(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	}
	return settled()
}

// running returns the number and the stacks of all goroutines except those of the proxy.
func running() (n int, stacks string) {
	buf := make([]byte, 4<<20)
	for s := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		if !strings.Contains(s, "internal/testkit/faultproxy") {
			n++
			stacks += s + "\n\n"
		}
	}
	return n, stacks
}

// settled returns the number of goroutines once it has stopped falling.
func settled() int {
	least, _ := running()
	for calm := 0; calm < 20; calm++ {
		<-time.After(5 * time.Millisecond)
		if n, _ := running(); n < least {
			least, calm = n, 0
		}
	}
	return least
}

// requireGoroutines waits until there are at most before goroutines.
func requireGoroutines(t testing.TB, before int) {
	t.Helper()
	if !within(prompt, func() bool { n, _ := running(); return n <= before }) {
		n, stacks := running()
		t.Fatalf("%d goroutines, %d before:\n%s", n, before, stacks)
	}
}

// within reports whether cond becomes true within d.
func within(d time.Duration, cond func() bool) bool {
	for end := time.Now().Add(d); ; <-time.After(2 * time.Millisecond) {
		if cond() {
			return true
		}
		if time.Now().After(end) {
			return cond()
		}
	}
}

// throughout fails the test if cond is false at any time during d.
func throughout(t testing.TB, d time.Duration, what string, cond func() bool) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(2 * time.Millisecond) {
		if !cond() {
			t.Fatal(what)
		}
	}
}

// result is the result of a call on another goroutine, and when it returned.
type result struct {
	hold *holdfast.Hold
	err  error
	at   time.Time
}

// async runs an acquisition on a goroutine of its own.
func async(f func() (*holdfast.Hold, error)) <-chan result {
	c := make(chan result, 1)
	go func() {
		h, err := f()
		c <- result{h, err, time.Now()}
	}()
	return c
}

// await returns an acquisition's result, and fails the test after d.
func await(t testing.TB, c <-chan result, d time.Duration, what string) result {
	t.Helper()
	select {
	case r := <-c:
		return r
	case <-time.After(d):
		t.Fatalf("not within %v: %s", d, what)
		return result{}
	}
}

// longest tracks the maximum of many durations.
type longest struct{ atomic.Int64 }

func (l *longest) note(d time.Duration) {
	for {
		old := l.Load()
		if int64(d) <= old || l.CompareAndSwap(old, int64(d)) {
			return
		}
	}
}

func (l *longest) value() time.Duration { return time.Duration(l.Load()) }
