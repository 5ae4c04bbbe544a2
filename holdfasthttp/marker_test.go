package holdfasthttp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Deadlines, Shutdown and outages are tested in fake time, in integration/simulation/primitives.

// logged returns the middleware of a client, and its log.
func logged(t *testing.T, client *holdfast.Client) (holdfasthttp.Middleware, *redistest.Diary) {
	log := new(redistest.Diary)
	once, err := holdfasthttp.Idempotency(client, holdfasthttp.IdempotencyConfig{Caller: user, Log: slog.New(slog.NewTextHandler(log, nil))})
	require.NoError(t, err)
	return once, log
}

func requireUnknown(t *testing.T, h http.Handler) {
	t.Helper()
	got := post(t.Context(), h)
	require.Equal(t, http.StatusInternalServerError, got.Code)
	require.Contains(t, got.Body.String(), "is unknown, and it may still finish")
	require.Empty(t, got.Header().Get("Retry-After"))
}

// crashingServer is the variable that makes the test binary serve one request that never ends. It has the URL of Redis.
const crashingServer = "HOLDFAST_CRASHING_SERVER"

func serveUntilKilled(url string) {
	client, err := holdfast.Open(url, holdfast.WithLease(redistest.Never))
	if err != nil {
		panic(err)
	}
	once, err := holdfasthttp.Idempotency(client, holdfasthttp.IdempotencyConfig{Caller: user})
	if err != nil {
		panic(err)
	}
	post(context.Background(), once(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		fmt.Println(client.Holds()[0].Name)
		_, err := io.Copy(io.Discard, os.Stdin) // until the test has ended
		panic(err)
	})))
}

func TestHandlerOfAKilledProcessDoesNotRunAgain(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), crashingServer+"="+srv.URL())
	_, err := child.StdinPipe()
	require.NoError(t, err)
	output, err := child.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, child.Start())
	lines := bufio.NewScanner(output)
	require.True(t, lines.Scan(), "the handler runs")
	require.NoError(t, child.Process.Kill())
	require.Error(t, child.Wait())

	rdb := srv.Client(t)
	once, log := logged(t, clienttest.New(t, rdb))
	h := once(counting())
	require.Equal(t, http.StatusConflict, post(t.Context(), h).Code)
	require.True(t, rdb.PExpire(t.Context(), lines.Text(), -1).Val(), "the lease ends")
	requireUnknown(t, h)

	// As the runbook says.
	key := regexp.MustCompile(`is unknown".* key=(\S+)`).FindStringSubmatch(log.String())
	require.NotNil(t, key, log.String())
	require.EqualValues(t, 1, rdb.Del(t.Context(), key[1]).Val())
	require.Equal(t, "1  <nil>", post(t.Context(), h).Body.String())
}

func TestHandlerThatPanicsDoesNotRunAgain(t *testing.T) {
	t.Parallel()
	for name, rdb := range map[string]redis.UniversalClient{"server": redistest.Start(t).Client(t), "cluster": redistest.StartCluster(t, 3).Client(t)} {
		t.Run(name, func(t *testing.T) {
			once, _ := logged(t, clienttest.New(t, rdb))
			require.Panics(t, func() {
				post(t.Context(), once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					w.WriteHeader(http.StatusCreated)
					panic("broken")
				})))
			})
			requireUnknown(t, once(counting()))
			send := serve(t, once(counting()))
			require.Equal(t, http.StatusUnprocessableEntity, send("POST /", "another body", key).status)
			for range 2 {
				require.Equal(t, "1  <nil>", send("POST /", "", "Idempotency-Key: new").body)
			}
		})
	}
}

type traceKey struct{}

// tracing adds the trace of a record's context, as the handlers of tracing libraries do.
type tracing struct{ slog.Handler }

func (h tracing) Handle(ctx context.Context, r slog.Record) error {
	r.Add("trace", ctx.Value(traceKey{}))
	return h.Handler.Handle(ctx, r)
}

func TestEachKeyWithAnUnknownOutcomeIsLoggedOnce(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	orders := []string{"order-1", "order-2", "order-3"}
	// sendAll sends each order twice to a new process, and requires one record for each.
	sendAll := func(handler http.HandlerFunc) {
		log := new(redistest.Diary)
		once, err := holdfasthttp.Idempotency(clienttest.New(t, rdb),
			holdfasthttp.IdempotencyConfig{Caller: user, Log: slog.New(tracing{slog.NewTextHandler(log, nil)})})
		require.NoError(t, err)
		for _, order := range slices.Concat(orders, orders) {
			r := httptest.NewRequestWithContext(context.WithValue(t.Context(), traceKey{}, "of-"+order), http.MethodPost, "/", nil)
			r.Header.Set("Idempotency-Key", order)
			func() {
				defer func() { _ = recover() }() // as a server does
				once(handler).ServeHTTP(httptest.NewRecorder(), r)
			}()
		}
		require.Equal(t, len(orders), strings.Count(log.String(), "is unknown"), log.String())
		for _, order := range orders {
			require.Regexp(t, "is unknown.* idempotency_key="+order+" .* trace=of-"+order, log.String())
		}
	}
	sendAll(func(http.ResponseWriter, *http.Request) { panic("broken") })
	sendAll(func(http.ResponseWriter, *http.Request) { t.Error("the handler has run again") })
}

func TestMarkerSurvivesAFailover(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t)
	replica := primary.StartReplica(t)
	old, err := holdfast.Open(primary.URL())
	require.NoError(t, err)
	once, _ := logged(t, old)
	require.Panics(t, func() {
		post(t.Context(), once(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			assert.NoError(t, replica.Client(t).Do(t.Context(), "replicaof", "no", "one").Err())
			panic("broken")
		})))
	})
	require.NoError(t, old.Close())

	promoted := clienttest.Open(t, replica.URL())
	once, _ = logged(t, promoted)
	require.Equal(t, http.StatusConflict, post(t.Context(), once(counting())).Code, "the release was lost")
	for info, err := range promoted.Locks(t.Context(), "idempotency:*") {
		require.NoError(t, err)
		require.True(t, replica.Client(t).PExpire(t.Context(), info.Key, -1).Val(), "the lease ends")
	}
	requireUnknown(t, once(counting()))
}

func TestResponseReplacesTheMarkerAfterALostLock(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	once, _ := logged(t, c)
	post(t.Context(), once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := c.Lock(c.Holds()[0].Name).ForceUnlock(context.WithoutCancel(r.Context()))
		assert.NoError(t, err)
		<-r.Context().Done()
		requireUnknown(t, once(counting()))
		fmt.Fprint(w, "charged")
	})))
	require.Equal(t, "charged", post(t.Context(), once(counting())).Body.String())
}

func TestResponseReplacesTheMarkerWhenMemoryIsFull(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	once, _ := logged(t, clienttest.New(t, rdb))
	post(t.Context(), once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		assert.NoError(t, rdb.ConfigSet(t.Context(), "maxmemory", "1").Err())
		fmt.Fprint(w, "charged")
	})))
	require.Equal(t, "charged", post(t.Context(), once(counting())).Body.String())
}

// Like echo.WrapMiddleware, the framework renders the handler's error after the middleware has returned.
func TestResponseThatAnAdapterHidesIsNoSuccess(t *testing.T) {
	t.Parallel()
	once, log := logged(t, connect(t, redistest.For(t).URL()))
	send := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var inner http.ResponseWriter
		once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			inner = w
			w.Header().Set("Early", "1")
		})).ServeHTTP(w, r)
		if inner != nil {
			inner.Header().Set("Late", "1")
			http.Error(inner, "declined", http.StatusPaymentRequired)
		}
	}))
	first := send("POST /?token=s3cret", "", key)
	require.Equal(t, reply{http.StatusPaymentRequired, first.header, "declined\n"}, first)
	require.Equal(t, "11", first.header.Get("Early")+first.header.Get("Late"))
	require.Contains(t, log.String(), "returned without a response")
	require.Equal(t, http.StatusInternalServerError, send("POST /?token=s3cret", "", key).status)
	require.NotContains(t, log.String(), "s3cret")
}

func TestRetryableStatusRemovesTheMarker(t *testing.T) {
	t.Parallel()
	calls := 0
	h := idempotent(t, holdfasthttp.IdempotencyConfig{Retryable: func(status int) bool { return status == http.StatusLocked }},
		func(w http.ResponseWriter, _ *http.Request) {
			calls++
			w.WriteHeader([]int{http.StatusLocked, http.StatusCreated}[calls-1])
		})
	for _, want := range []int{http.StatusLocked, http.StatusCreated, http.StatusCreated} {
		require.Equal(t, want, post(t.Context(), h).Code)
	}
}

func TestSilentHandlerThatMayRepeatIsLogged(t *testing.T) {
	t.Parallel()
	var log redistest.Diary
	cfg := holdfasthttp.IdempotencyConfig{Retryable: func(status int) bool { return status >= 500 }, Log: slog.New(slog.NewTextHandler(&log, nil))}
	post(t.Context(), idempotent(t, cfg, func(http.ResponseWriter, *http.Request) {}))
	require.Regexp(t, `may run the handler again.* path=/ .*without a response`, log.String())
}
