package holdfastui

import (
	"fmt"
	"net/http"
	"net/http/httptest"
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

// server is for the examples.
var server *redistest.Server

//go:noinline
func TestMain(m *testing.M) { redistest.Main(m, func(s *redistest.Server) { server = s }) }

func request(h http.Handler, method, target string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	return w
}

func connect(t *testing.T, url string) *holdfast.Client {
	return open(t, url, holdfast.WithPrefix(t.Name()+":"))
}

func open(t *testing.T, url string, opts ...holdfast.Option) *holdfast.Client {
	c, err := holdfast.Open(url, clienttest.Options(opts...)...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	h := slowMachineHandler(connect(t, redistest.For(t).URL()))
	require.Equal(t, http.StatusMethodNotAllowed, request(h, http.MethodPost, "/").Code)
	require.Equal(t, http.StatusBadRequest, request(h, http.MethodGet, "/?lock=%7B").Code)
	require.Equal(t, http.StatusInternalServerError, request(Handler(nil), http.MethodGet, "/").Code)
	require.NotContains(t, request(h, http.MethodGet, "/?asset=page.html").Body.String(), "{{")

	denied := request(slowMachineHandler(connect(t, "redis://nobody:pa55word@"+redistest.For(t).Addr())), http.MethodGet, "/")
	require.Equal(t, http.StatusServiceUnavailable, denied.Code)
	require.Contains(t, denied.Body.String(), "wrong user name or password")
	require.NotContains(t, denied.Body.String(), "pa55word")
}

func TestPagesShowQueuedClients(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	_, err := c.Lock("n").Lock(t.Context())
	require.NoError(t, err)
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	for range 2 {
		l := connect(t, redistest.For(t).URL()).Lock("n")
		calls.Go(func() { _, _ = l.Lock(t.Context()) }) // until the test ends
	}
	h := slowMachineHandler(c)
	redistest.Eventually(t, func() bool {
		return strings.Contains(request(h, http.MethodGet, "/?lock=n").Body.String(), "2 clients queued")
	}, "the lock's page shows the queue")
	require.Regexp(t, `(?s)>Queued clients<.*"Queued clients">2</td><td[^>]*"Waiting">2<`, request(h, http.MethodGet, "/").Body.String())
}

func TestPagesShowQuotas(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	q := c.Quota("api", rquota.Rate("tokens", 100, 100*time.Hour))
	_, err := q.Allow(t.Context(), rquota.Cost("tokens", 40))
	require.NoError(t, err)
	require.NoError(t, q.Pause(t.Context(), time.Hour))
	h := slowMachineHandler(c)
	require.Regexp(t, `<td>quota</td>\s+<td>paused for \S+; tokens: 40 of 100, resets in (40|39)h`, request(h, http.MethodGet, "/").Body.String())
	require.Regexp(t, `<td>tokens<td[^>]*>40 of 100<td[^>]*>[^<]+<td[^>]*>(40|39)h`, request(h, http.MethodGet, "/?lock=api").Body.String())
}

func TestPictureHasCyclesAndTheWorstChains(t *testing.T) {
	wait := func(client, key, holder string) (w holdfast.SlowWait) {
		w.Client, w.Key, w.Name, w.BlockedBy = client, key, key, make([]holdfast.LongHold, 1)
		w.Count, w.BlockedBy[0].Client = len(key), holder
		return w
	}
	all := holdfast.Waits{Deadlocks: []holdfast.Deadlock{{Steps: []holdfast.SlowWait{wait("a", "x", "b"), wait("b", "y", "a")}}}}
	for i := range 100 {
		all.Waits = append(all.Waits, wait("c", strings.Repeat("k", i+1), "a"))
	}
	s := newSummary(all)
	var titles []string
	for _, f := range newFigures(all.Deadlocks, s) {
		titles = append(titles, f.Title)
	}
	require.Equal(t, []string{"Deadlock", "100 calls", "99 calls", "98 calls"}, titles)
	require.Equal(t, 100, len(s.Queues)+s.MoreQueues)

	long := newCycle(holdfast.Deadlock{Steps: all.Waits[:10]})
	require.Len(t, long.Nodes, 7)
	require.Equal(t, "… 7 more names …", long.Nodes[2].Title)
}

func TestWaitsOfAProcessThatHasStoppedReportingAreNotCounted(t *testing.T) {
	wait := func(key string, calls int, reportAge time.Duration) (w holdfast.SlowWait) {
		w.Client, w.Key, w.Name, w.Count, w.ReportAge = reportAge.String(), key, key, calls, reportAge
		return w
	}
	s := newSummary(holdfast.Waits{Waits: []holdfast.SlowWait{wait("dead", 9, time.Minute), wait("live", 5, time.Minute), wait("live", 1, time.Second)}})
	require.Len(t, s.Queues, 1)
	require.Equal(t, "live", s.Queues[0].Name)
	require.Equal(t, 1, s.Queues[0].Rows[0].Calls)
	require.Equal(t, 1, s.Calls)
	require.Zero(t, s.Candidates)
	require.Zero(t, holdfast.Info{SlowWaits: []holdfast.SlowWait{wait("dead", 9, time.Minute)}}.Waiting())
	var page strings.Builder
	require.NoError(t, pages.ExecuteTemplate(&page, "queues", s))
	require.Contains(t, page.String(), "Not counted: 14 calls of processes that have stopped reporting.")
}

// The page goes behind the application's own login, at any path.
func ExampleHandler() {
	client, err := holdfast.Open(server.URL(), holdfast.WithPrefix("shop:"))
	if err != nil {
		panic(err)
	}
	defer client.Close()
	page := Handler(client)

	mux := http.NewServeMux()
	mux.HandleFunc("/admin/locks", func(w http.ResponseWriter, r *http.Request) {
		if _, _, ok := r.BasicAuth(); !ok { // stands for your own check
			http.Error(w, "log in first", http.StatusUnauthorized)
			return
		}
		page.ServeHTTP(w, r)
	})
	fmt.Println(request(mux, http.MethodGet, "/admin/locks").Code)
	// Output: 401
}
