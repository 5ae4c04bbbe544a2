package holdfastui

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/job"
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
	h := patientHandler(c)
	for _, target := range []string{"/", "/?pattern=job"} {
		page := get(h, target)
		require.Equal(t, []string{"job-late", "job-retried", "job-a-lock", "job-fine"}, listed(page))
		require.Contains(t, page, "job-late</a>: overdue since 2001-09-09 01:46:40 UTC")
		require.Contains(t, page, "job-retried</a>: failing since 2001-09-09 01:46:40 UTC")
		require.Regexp(t, `job-late</a> +<span class="tag broken">overdue`, page)
	}
	page := get(h, "/?lock=job-fine")
	require.Regexp(t, `Last success<dd>2001-.*ago\)\s+<dt>Next due<dd>2255-.*\(in`, page)
	require.NotContains(t, page, "broken")
}
