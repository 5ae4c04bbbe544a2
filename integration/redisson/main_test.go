package redisson_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	newest = redisson.Newest
	older  = "3.52.0"
	// oldest is tested for what docs/redisson.md says works with it.
	oldest = "3.17.7"

	// holderEnv makes this binary a process that holds a lock. It has the address and the name.
	holderEnv = "HOLDFAST_REDISSON_HOLDER"

	// watched is the lease of holds whose renewal or expiry a test waits for, on both sides.
	watched = 12 * time.Second
	// fixed is the lease of all other holds. It outlasts a test, so only a message can wake a waiter.
	fixed = redistest.Never
)

var (
	// server belongs to this package alone.
	server *redistest.Server
	// home is where the peer was compiled.
	home string
)

//go:noinline
func TestMain(m *testing.M) {
	if addr, name, ok := strings.Cut(os.Getenv(holderEnv), " "); ok {
		exitWith(hold(addr, name))
	}
	flag.Parse()
	// The tests mostly sleep, so CPUs are not the limit.
	if err := flag.Set("test.parallel", "16"); err != nil {
		panic(err)
	}
	out, err := exec.Command("../../scripts/redisson.sh", newest, older, oldest).Output()
	if err != nil {
		fmt.Println("the Java peer can't be compiled here:", err)
		if exit, ok := err.(*exec.ExitError); ok { //nolint:errorlint // straight from Output
			fmt.Println(string(exit.Stderr))
		}
		fmt.Println("install JDK 25 and Maven 3.10, or newer ones")
		os.Exit(1)
	}
	home = strings.TrimSpace(string(out))
	os.Exit(run(m))
}

// exitWith ends a child process.
func exitWith(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func run(m *testing.M) int {
	srv, stop, err := redistest.StartMain()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	server = srv
	code := m.Run()
	for _, j := range launched {
		j.Kill()
	}
	stop()
	if err := goleak.Find(); code == 0 && err != nil {
		fmt.Println("goroutines are left:", err)
		return 1
	}
	return code
}

// alone is a JVM on the shared server.
func alone(version string) redisson.Config {
	return redisson.Config{Version: version, Watchdog: fixed, Addrs: []string{server.Addr()}}
}

// renewing is like alone, with a lease that is renewed during a test.
func renewing(version string) redisson.Config {
	c := alone(version)
	c.Watchdog = watched
	return c
}

// launched holds the shared JVMs, one per version, started on first use. Versions are tested one after the other.
var launched = make(map[string]*redisson.JVM)

func shared(t testing.TB, version string) *redisson.JVM {
	t.Helper()
	if launched[version] == nil {
		j, err := redisson.Launch(home, alone(version))
		require.NoError(t, err)
		launched[version] = j
	}
	return launched[version]
}

// lacking is the kinds of object that a version doesn't have.
var lacking = map[string][]string{
	older:  {"NonReentrantLock", "NonReentrantFairLock"},
	oldest: {"NonReentrantLock", "NonReentrantFairLock", "FencedLock"},
}

func lacks(version, kind string) bool { return slices.Contains(lacking[version], kind) }

// selected returns the given versions, or only the newest if the environment asks for that. Such a run must also pass
// -skip OldestVersion.
func selected(all ...string) []string {
	if os.Getenv("HOLDFAST_REDISSON") == "newest" {
		return []string{newest}
	}
	return all
}

// versions runs a test against each version. Its subtests may be parallel.
func versions(t *testing.T, test func(t *testing.T, j *redisson.JVM)) {
	withVersions(t, []string{newest, older, oldest}, test)
}

// recentVersions is like versions, for what the oldest version lacks.
func recentVersions(t *testing.T, test func(t *testing.T, j *redisson.JVM)) {
	withVersions(t, []string{newest, older}, test)
}

func withVersions(t *testing.T, all []string, test func(t *testing.T, j *redisson.JVM)) {
	for _, v := range selected(all...) {
		t.Run(v, func(t *testing.T) { test(t, shared(t, v)) })
	}
}

// connect makes a client that waits for messages instead of polling, and counts its commands.
func connect(t testing.TB, opts ...holdfast.Option) (*holdfast.Client, *redistest.CommandCounter) {
	t.Helper()
	sent := &redistest.CommandCounter{}
	rdb := server.Client(t)
	rdb.AddHook(sent)
	return clienttest.New(t, rdb, append(opts, holdfast.WithoutReports())...), sent
}

type result struct {
	hold *holdfast.Hold
	err  error
}

// waiting starts a Lock call and returns once it has subscribed, alongside the given number of others. It first waits
// for the lingering subscriptions of earlier waiters to end.
func waiting(t *testing.T, rdb *redis.Client, channel string, others int, lock func() (*holdfast.Hold, error)) <-chan result {
	t.Helper()
	listening(t, rdb, channel, others)
	got := async(lock)
	listening(t, rdb, channel, others+1)
	return got
}

// listening waits for a number of subscribers.
func listening(t *testing.T, rdb *redis.Client, channel string, n int) {
	t.Helper()
	redistest.Eventually(t, func() bool { return listeners(t, rdb, channel) == int64(n) }, "%d listen on %s", n, channel)
}

// awaitParked waits until a Java thread is parked in a call, so that a release will wake it.
func awaitParked(t *testing.T, o *redisson.Owner) {
	t.Helper()
	redistest.Eventually(t, o.Parked, "the Java waiter sleeps")
}

func async(lock func() (*holdfast.Hold, error)) <-chan result {
	got := make(chan result, 1)
	go func() {
		h, err := lock()
		got <- result{h, err}
	}()
	return got
}

func listeners(t *testing.T, rdb *redis.Client, channel string) int64 {
	t.Helper()
	n, err := rdb.PubSubNumSub(context.Background(), channel).Result()
	require.NoError(t, err)
	return n[channel]
}

// receive waits for a successful acquisition.
func receive(t *testing.T, got <-chan result, what string) result {
	t.Helper()
	r := redistest.Receive(t, got, what)
	require.NoError(t, r.err, what)
	return r
}

// requireBlocked checks that a Java call hasn't returned.
func requireBlocked(t *testing.T, f *redisson.Future, what string) {
	t.Helper()
	select {
	case <-f.Done():
		require.Fail(t, what)
	default:
	}
}

// awaitRenewal waits until the TTL of each key has grown.
func awaitRenewal(t *testing.T, rdb redis.UniversalClient, keys ...string) {
	t.Helper()
	last := make(map[string]time.Duration)
	redistest.Eventually(t, func() bool {
		keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
			ttl, err := rdb.PTTL(t.Context(), key).Result()
			require.NoError(t, err)
			require.Positive(t, ttl, "%s has expired", key)
			before, ok := last[key]
			last[key] = ttl
			return ok && ttl > before
		})
		return len(keys) == 0
	}, "%v are renewed", keys)
}
