package holdfastui

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/feature/job"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestBrokenJobsComeFirst(t *testing.T) {
	t.Parallel()
	const past, future int64 = 1e18, 9e18
	c, rdb := connect(t, redistest.For(t).URL()), redistest.For(t).Client(t)
	for name, record := range map[string]string{
		"job-fine":    fmt.Sprint(1, 1, past, future, 0),
		"job-late":    fmt.Sprint(1, 1, 0, past, 0),
		"job-retried": fmt.Sprint(1, 1, 0, past, 1),
	} {
		require.NoError(t, rdb.Set(t.Context(), job.RecordKey(t.Name()+":"+name), record, 0).Err())
	}
	lock(t, c, "job-a-lock")
	h := slowMachineHandler(c)
	for _, target := range []string{"/", "/?pattern=job"} {
		page := get(h, target)
		require.Equal(t, []string{"job-late", "job-retried", "job-a-lock", "job-fine"}, listed(page))
		require.Contains(t, page, "job-late</a>: overdue since 2001-09-09 01:46:40 UTC")
		require.Contains(t, page, "job-retried</a>: failing since 2001-09-09 01:46:40 UTC")
		require.Regexp(t, `job-late</a> +<span class="tag broken">overdue`, page)
	}
	page := get(h, "/?pattern=a-lock")
	require.Equal(t, []string{"job-a-lock"}, listed(page))
	require.Contains(t, page, "job-late</a>: overdue since", "a filter hides no box")
	require.Regexp(t, `job-fine</a> </td><td>job</td>`, get(h, "/"))
	page = get(h, "/?lock=job-fine")
	require.Regexp(t, `Last success<dd>2001-.*ago\)\s+<dt>Next due<dd>2255-.*\(in`, page)
	require.NotContains(t, page, "broken")
}

func TestJobThatStillFailsIsShownAfterManyHaveRecovered(t *testing.T) {
	t.Parallel()
	c, rdb := connect(t, redistest.For(t).URL()), redistest.For(t).Client(t)
	record := func(i int) string { return job.RecordKey(fmt.Sprintf("%s:job%02d", t.Name(), i)) }
	for i := range 50 {
		require.NoError(t, rdb.Set(t.Context(), record(i), fmt.Sprint(1, 1, 0, int64(1e18), 1), 0).Err())
	}
	h := slowMachineHandler(c)
	require.Contains(t, get(h, "/?pattern=order"), "These are 5 of 50.")
	keepScans(h)
	for i := range 49 {
		require.NoError(t, rdb.Del(t.Context(), record(i)).Err())
	}
	await(t, h, "/?pattern=order", "job49</a>: failing")
}

func TestBrokenJobsAreFoundBeyondTheLimitOfTheScan(t *testing.T) {
	t.Parallel()
	c, rdb := connect(t, redistest.For(t).URL()), redistest.For(t).Client(t)
	for i := range 20 {
		require.NoError(t, rdb.Set(t.Context(), fmt.Sprint(t.Name(), ":counter", i), 1, 0).Err())
	}
	jobs := []string{"job0", "job1", "job2", "job3", "job4", "job5"}
	for _, name := range jobs {
		require.NoError(t, rdb.Set(t.Context(), job.RecordKey(t.Name()+":"+name), fmt.Sprint(1, 1, 0, int64(1e18), 1), 0).Err())
	}
	h := slowMachineHandler(c)
	h.maxNames = 10
	page := get(h, "/")
	require.Contains(t, page, "These are 5 of 6.")
	require.Equal(t, jobs, listed(page)[:len(jobs)])
	const warning = "failing jobs may be missing"
	require.NotContains(t, page, warning)

	h = slowMachineHandler(c)
	h.maxNames = 3
	require.Contains(t, get(h, "/"), warning)
}

func TestStandbysOfAJobAreNotWaiters(t *testing.T) {
	t.Parallel()
	standbys := holdfast.SlowWait{Kind: "lock", Count: 2, Expected: true}
	running := holdfast.Info{
		Kind: holdfast.KindLock, Job: new(inspect.Job), Holders: []inspect.Holder{{Owner: "a:1", Count: 1, TTL: time.Second}}, HolderCount: 1,
		TTL: time.Second, QueuedClients: 2, SlowWaits: []holdfast.SlowWait{standbys},
	}
	var l list
	l.count(newRow(&running))
	require.Equal(t, statusHeld, newRow(&running).status)
	require.Zero(t, l.WaitedFor)

	running.SlowWaits = append(running.SlowWaits, holdfast.SlowWait{Kind: "lock", Count: 1})
	l.count(newRow(&running))
	require.Equal(t, 1, l.WaitedFor)
}
