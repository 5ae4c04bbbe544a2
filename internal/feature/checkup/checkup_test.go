package checkup

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/info"
)

func TestVersion(t *testing.T) {
	for reply, want := range map[string]Status{
		"redis_version:5.0.14":                         Failed,
		"redis_version:6.0.20":                         Failed,
		"redis_version:6.2.0":                          OK,
		"redis_version:10.0.1":                         OK,
		"redis_version:4.0.0\r\nkvrocks_version:2.8.0": OK,
		"": Skipped,
	} {
		require.Equal(t, want, server{info: info.Parse(reply)}.checkVersion().Status, reply)
	}
}

func TestCoverFindsAPrimaryWithOneSlot(t *testing.T) {
	primary := func(addr string) []redis.ClusterNode { return []redis.ClusterNode{{Addr: addr}} }
	l := layoutOf([]redis.ClusterSlot{
		{Start: 0, End: 6, Nodes: primary("a")},
		{Start: 7, End: 7, Nodes: primary("b")},
		{Start: 8, End: keys.Slots - 2, Nodes: primary("a")},
	})
	cover := func(prefix string) (slots []int) {
		found, err := l.cover(func(name string) (string, error) { return prefix + name, nil })
		require.NoError(t, err)
		for _, key := range found {
			slots = append(slots, keys.Slot(key))
		}
		return slots
	}
	slots := cover("app:")
	require.Len(t, slots, 3)
	require.Subset(t, slots, []int{7, keys.Slots - 1})
	require.Equal(t, []int{keys.Slot("app")}, cover("{app}:"))
}

func TestMergeKeepsTheWorstResult(t *testing.T) {
	found := []Check{passed(TLS, "fine")}
	for _, detail := range []string{"a", "a", "b", "c", "d", "e"} {
		found = append(found, advised(TLS, detail, "fix it"), passed(TLS, "fine"))
	}
	merged := merge(found)
	require.Equal(t, Skipped, merged[0].Status)
	require.Equal(t, advised(TLS, "a; b; c; and 2 more", "fix it"), merged[1])
	merged = merge([]Check{advised(TLS, "a", "fix a"), advised(TLS, "b", "fix b")})
	require.Equal(t, advised(TLS, "a; b", "fix a; fix b"), merged[1])
}

func TestSlowRoundTripIsAWarning(t *testing.T) {
	const ms = time.Millisecond
	require.Equal(t, OK, judgeRoundTrip([]time.Duration{900 * ms, ms, ms, 100 * ms, ms}, 3*time.Second).Status)
	require.Equal(t, Warning, judgeRoundTrip([]time.Duration{900 * ms, ms, ms, 101 * ms, ms}, 3*time.Second).Status)
	raised := judgeRoundTrip([]time.Duration{700 * ms, 700 * ms, 700 * ms}, time.Minute)
	require.Equal(t, Warning, raised.Status)
	require.NotContains(t, raised.Advice, "WithCommandTimeout")
}

func TestClearTextIsAWarningOnlyOnANetwork(t *testing.T) {
	for addr, want := range map[string]Status{"127.0.0.1:6379": OK, "[::1]:6379": OK, "localhost:6379": OK, "db.example:6379": Warning} {
		require.Equal(t, want, checkTLS(&redis.Options{Addr: addr}).Status, addr)
	}
}
