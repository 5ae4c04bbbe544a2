package inspect_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestInspectShowsAQuotaWithItsPauseAndWaiters(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c, ctx := clienttest.Connect(t, holdfast.WithPrefix(t.Name()+":")), t.Context()
	q := c.Quota("api", rquota.Rate("tokens", 100, 100*time.Hour), rquota.Window("all", 5, 3650*24*time.Hour))
	_, err := q.Allow(ctx, rquota.Cost("tokens", 40))
	require.NoError(t, err)
	require.NoError(t, q.Pause(ctx, time.Hour))

	i, err := c.Inspect(ctx, "api")
	require.NoError(t, err)
	require.Regexp(t, `^"api": quota, paused for (1h|59m)\S+; all: 1 of 5, resets in \d+ days; tokens: 40 of 100, resets in (40h|39h)[^,]+$`, i.String())
	require.InDelta(t, time.Hour, i.PausedUntil.Sub(i.At), float64(redistest.Hang))
	require.False(t, i.Held() || i.IsStalled(0))
	text, err := json.Marshal(i)
	require.NoError(t, err)
	require.Regexp(t, `"kind":"quota".*\{"limit":"tokens","used":40,"at":"[^"]+Z","resets":"[^"]+Z","capacity":100\}\],"pausedUntil":"`, string(text))

	var waiter sync.WaitGroup
	t.Cleanup(waiter.Wait)
	waiter.Go(func() { _, _ = q.Acquire(ctx) }) // until the test ends
	redistest.Eventually(t, func() bool {
		i, err = c.Inspect(ctx, "api")
		return err == nil && len(i.SlowWaits) == 1
	}, "the waiter is reported")
	require.Equal(t, "quota", i.SlowWaits[0].Kind)
	require.Contains(t, i.SlowWaits[0].Where, "quota_test.go")
	require.True(t, i.SlowWaits[0].Expected)
	require.Equal(t, 1, i.QueuedClients)
}

func TestInspectReadsTheLargestQuota(t *testing.T) {
	t.Parallel()
	const most = 999_999_999_999_999
	c := clienttest.Connect(t, holdfast.WithPrefix(t.Name()+":"))
	var limits []rquota.Limit
	var costs []rquota.Amount
	for n := range 16 {
		name := fmt.Sprintf("%064d", n)
		limits, costs = append(limits, rquota.Rate(name, most, time.Hour)), append(costs, rquota.Cost(name, most))
	}
	_, err := c.Quota("api", limits...).Allow(t.Context(), costs...)
	require.NoError(t, err)
	i, err := c.Inspect(t.Context(), "api")
	require.NoError(t, err)
	require.Len(t, i.Usage, 16)
	require.EqualValues(t, most, i.Usage[15].Used)
}

func TestInspectOmitsWhatHasEndedOfAQuota(t *testing.T) {
	t.Parallel()
	require.NoError(t, redistest.For(t).Client(t).Set(t.Context(), t.Name(), "quota 5 day 3.000000 1 2", 0).Err())
	i, err := clienttest.Connect(t).Inspect(t.Context(), t.Name())
	require.NoError(t, err)
	require.Equal(t, []string{"unused"}, i.Details())
}

// A semaphore whose limit is an argument has only its set of permits.
func TestSemaphoreWithoutACounterIsFoundAndHasNoCount(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	for _, set := range []string{"{a:x}", "a:{t}:x", "{t}:x"} {
		do(t, rdb, "zadd "+set+":timeout 1 "+strings.Repeat("a", 16)+" 922337203685477 "+strings.Repeat("b", 16))
	}
	c := clienttest.New(t, rdb)
	for pattern, want := range map[string][]string{
		"*": {"a:x", "a:{t}:x", "{t}:x"}, "*x": {"a:x", "a:{t}:x", "{t}:x"}, "a:*": {"a:x", "a:{t}:x"}, "a:x": {"a:x"},
		"a:{t}:x": {"a:{t}:x"}, "{t}:*": {"{t}:x"}, "*timeout": nil, "a:{t}:x:*": nil,
	} {
		require.Equal(t, want, slices.Sorted(maps.Keys(listed(t, c, pattern))), pattern)
	}
	i, err := c.Inspect(t.Context(), "a:x")
	require.NoError(t, err)
	require.Equal(t, `"a:x": expirable semaphore, 1 permit in use`, i.String())
	require.Zero(t, i.Value)
	text, err := json.Marshal(i)
	require.NoError(t, err)
	require.NotContains(t, string(text), `"value"`)
}
