package topologies

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/integration/internal/programs"
	"github.com/holdfast-go/holdfast/integration/internal/scenario"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/feature/job"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Kvrocks implements Redis' commands independently, on disk, and runs scripts on LuaJIT.
func TestKvrocks(t *testing.T) {
	t.Parallel()
	bin := programs.Find(t, "others", "kvrocks-2.14.0", "kvrocks")
	kvrocks := func(t *testing.T, strict string, args ...string) scenario.Place {
		return at(redistest.StartProgram(t, bin, func(dir string, port int) []string {
			return append([]string{
				"--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--dir", dir, "--log-dir", "stdout", "--workers", "2",
				"--lua-strict-key-accessing", strict,
			}, args...)
		}))
	}
	p := kvrocks(t, "no") // the default
	t.Run("Smoke", func(t *testing.T) { t.Parallel(); p.Smoke(t) })
	t.Run("PermitsCountOnce", func(t *testing.T) { t.Parallel(); p.PermitsCountOnce(t) })
	t.Run("QueueNotesNoRefusal", func(t *testing.T) { t.Parallel(); p.QueueNotesNoRefusal(t) })
	t.Run("Ping", func(t *testing.T) { require.NoError(t, p.Connect(t).Ping(t.Context())) }) // it claims to be Redis 4.0.0
	t.Run("Listing", func(t *testing.T) { t.Parallel(); testListingSeeks(t, kvrocks(t, "no")) })
	t.Run("FormerPrimary", func(t *testing.T) { // its HELLO calls a replica "slave"
		t.Parallel()
		p := kvrocks(t, "no")
		rdb := p.Endpoint.Client()
		defer rdb.Close()
		l := p.Connect(t).Lock("n")
		require.NoError(t, l.Do(t.Context(), func(context.Context) error { return nil }))
		primary := kvrocks(t, "no")
		host, port, _ := strings.Cut(primary.Addrs[0], ":")
		require.NoError(t, rdb.Do(t.Context(), "slaveof", host, port).Err())
		_, err := l.IsLocked(t.Context())
		require.ErrorIs(t, err, holdfast.ErrUnavailable)
		require.ErrorContains(t, err, "has become a replica")
	})
	t.Run("ListingInACluster", func(t *testing.T) {
		t.Parallel()
		p := kvrocks(t, "no", "--cluster-enabled", "yes")
		rdb := p.Endpoint.Client()
		defer rdb.Close()
		id := strings.Repeat("a", 40)
		require.NoError(t, rdb.Do(t.Context(), "clusterx", "setnodeid", id).Err())
		nodes := id + " " + strings.Replace(p.Addrs[0], ":", " ", 1) + " master - 0-16383"
		require.NoError(t, rdb.Do(t.Context(), "clusterx", "setnodes", nodes, 1).Err())
		require.NoError(t, rdb.HSet(t.Context(), "app:{7}:order", "c:1", 1).Err())
		var names []string
		for info, err := range p.Connect(t).Locks(t.Context(), "app:{*}:order") {
			require.NoError(t, err)
			names = append(names, info.Name)
		}
		require.Equal(t, []string{"app:{7}:order"}, names)
	})

	// Where scripts may write only to declared keys, everything but read-write locks works.
	t.Run("UndeclaredKeysForbidden", func(t *testing.T) {
		t.Parallel()
		p := kvrocks(t, "yes")
		a, b := p.Connect(t), p.Connect(t)
		for kind, try := range scenario.Trials() {
			if err := try(t.Context(), a, b, kind); kind == "read" || kind == "write" {
				require.ErrorContains(t, err, "rwlock_timeout")
			} else {
				require.NoError(t, err, kind)
			}
		}
	})
}

// Kvrocks seeks to the literal beginning of a pattern. Without one, a single SCAN can read the whole database.
func testListingSeeks(t *testing.T, p scenario.Place) {
	ctx := t.Context()
	proxy := faultproxy.New(t, p.Addrs[0])
	var mu sync.Mutex
	var patterns []string
	proxy.Add(faultproxy.Rule{Match: func(cmd []string) bool {
		mu.Lock()
		defer mu.Unlock()
		if strings.EqualFold(cmd[0], "scan") {
			patterns = append(patterns, cmd[3])
		}
		return false
	}})
	rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: redistest.Hang})
	defer rdb.Close()
	c, err := holdfast.New(rdb, holdfast.WithPrefix("locks:"), holdfast.WithCommandTimeout(redistest.Hang), holdfast.WithLease(redistest.Never))
	require.NoError(t, err)
	defer c.Close()

	var want []string
	for _, tag := range []string{"", "{tag}", `\`} { // helper keys add braces to a name that has none
		want = append(want, "lock"+tag, "token"+tag, "permits"+tag, "queue"+tag, "job"+tag)
		_, err := c.Lock("lock" + tag).Lock(holdfast.WithOwner(ctx))
		require.NoError(t, err)
		fenced, err := c.FencedLock("token" + tag).Lock(ctx)
		require.NoError(t, err)
		require.NoError(t, fenced.Unlock(ctx))
		_, err = c.ExpirableSemaphore("permits"+tag).WithLimit(1).Acquire(ctx, holdfast.Lease(time.Hour))
		require.NoError(t, err)
		require.NoError(t, rdb.Set(ctx, job.RecordKey("locks:job"+tag), "1 1 1 2 0", 0).Err())
		require.NoError(t, rdb.RPush(ctx, keys.Prefixed("redisson_lock_queue", "locks:queue"+tag), "java:1").Err())
	}
	list := func(pattern string) (names []string) {
		for info, err := range c.Locks(ctx, pattern) {
			require.NoError(t, err)
			names = append(names, info.Name)
		}
		return names
	}
	require.ElementsMatch(t, want, list("*"))
	for _, name := range want {
		require.Equal(t, []string{name}, list(name))
	}
	sent := func() (all []string) {
		mu.Lock()
		defer mu.Unlock()
		all, patterns = patterns, nil
		require.NotEmpty(t, all)
		return all
	}
	for _, pattern := range sent() {
		literal, _, _ := strings.Cut(pattern, "*")
		require.Contains(t, literal, "locks:", pattern)
	}

	ctx = inspect.WithoutIdleTokens(ctx)
	require.Len(t, list("*"), len(want)-3)
	require.NotContains(t, strings.Join(sent(), " "), "token")
}
