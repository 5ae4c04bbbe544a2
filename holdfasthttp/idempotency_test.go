package holdfasthttp_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Concurrent copies, lost replies and outages are tested in fake time, in integration/simulation/primitives.

const key = "Idempotency-Key: k"

func idempotent(t *testing.T, cfg holdfasthttp.IdempotencyConfig, h http.HandlerFunc) http.Handler {
	cfg.Caller = user
	once, err := holdfasthttp.Idempotency(connect(t, redistest.For(t).URL()), cfg)
	require.NoError(t, err)
	return once(h)
}

// counting returns a handler that replies with the number of its calls and the request's body.
func counting() http.HandlerFunc {
	var calls atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, "%d %s %v", calls.Add(1), body, err)
	}
}

func TestKeyIsBoundToCallerRouteAndPayload(t *testing.T) {
	t.Parallel()
	send := serve(t, idempotent(t, holdfasthttp.IdempotencyConfig{}, counting()))
	require.Equal(t, "1 a <nil>", send("POST /orders", "a", key).body)
	require.Equal(t, "1 a <nil>", send("POST /orders", "a", `Idempotency-Key: "k"`).body)
	require.Equal(t, http.StatusUnprocessableEntity, send("POST /orders", "b", key).status)
	require.Equal(t, http.StatusUnprocessableEntity, send("POST /orders?b", "a", key).status)
	require.Equal(t, "2 a <nil>", send("POST /orders", "a", key, "User: bob").body)
	require.Equal(t, "3 a <nil>", send("POST /refunds", "a", key).body)
	require.Equal(t, "4 a <nil>", send("PATCH /orders", "a", key).body)
	require.Equal(t, "5 a <nil>", send("POST /orders", "a").body)
	require.Equal(t, "6  <nil>", send("GET /orders", "", key).body)
	require.Equal(t, "7  <nil>", send("GET /orders", "", key).body)
}

func TestRefusedRequestsDoNotRun(t *testing.T) {
	t.Parallel()
	send := serve(t, idempotent(t, holdfasthttp.IdempotencyConfig{Required: true, MaxRequestBytes: 3}, counting()))
	for _, fields := range [][]string{
		nil,
		{key, "Idempotency-Key: other"},
		{"Idempotency-Key: "},
		{`Idempotency-Key: ""`},
		{`Idempotency-Key: "open`},
		{"Idempotency-Key: ключ"},
		{"Idempotency-Key: " + strings.Repeat("k", 256)},
	} {
		got := send("POST /", "", fields...)
		require.Equal(t, http.StatusBadRequest, got.status, fields)
		require.Contains(t, got.body, "Idempotency-Key")
	}
	require.Equal(t, http.StatusRequestEntityTooLarge, send("POST /", "abcd", key).status)
	require.Equal(t, "1 abc <nil>", send("POST /", "abc", "Idempotency-Key: "+strings.Repeat("}", 255)).body)
}

func TestReplayHasTheHandlersFieldsOnly(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	inner := idempotent(t, holdfasthttp.IdempotencyConfig{}, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Add("Set-Cookie", "cart=1")
		w.Header().Del("Cache-Control")
		w.Header().Set("Note", "caf\xe9\r\nInjected: yes")
		w.WriteHeader(http.StatusEarlyHints)
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprint(w, "\x00\xff")
	})
	send := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", fmt.Sprint("session=", requests.Add(1)))
		w.Header().Set("Cache-Control", "public")
		w.Header().Set("Date", "today")
		inner.ServeHTTP(w, r)
	}))
	want := send("POST /", "", key)
	require.Equal(t, reply{http.StatusInternalServerError, want.header, "\x00\xff"}, want)
	require.Equal(t, []string{"session=1", "cart=1"}, want.header["Set-Cookie"])
	require.Empty(t, want.header["Cache-Control"])
	require.Empty(t, want.header.Get("Injected"))
	want.header["Set-Cookie"] = []string{"session=2"}
	want.header.Set("Idempotent-Replayed", "true")
	require.Equal(t, want, send("POST /", "", key))
}

func TestLargeResponseIsSentButNotStored(t *testing.T) {
	t.Parallel()
	send := serve(t, idempotent(t, holdfasthttp.IdempotencyConfig{MaxResponseBytes: 4}, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusCreated)
		for i := range 4 {
			fmt.Fprint(w, i, ";")
		}
	}))
	first := send("POST /", "", key)
	require.Equal(t, reply{http.StatusCreated, first.header, "0;1;2;3;"}, first)
	second := send("POST /", "", key)
	require.Equal(t, http.StatusGone, second.status)
	require.Contains(t, second.body, "status 201")
}

func TestHandlerRunsAgainAfterAPanicIf500IsRetryable(t *testing.T) {
	t.Parallel()
	calls := 0
	h := idempotent(t, holdfasthttp.IdempotencyConfig{Retryable: func(status int) bool { return status >= 500 }}, func(w http.ResponseWriter, _ *http.Request) {
		calls++
		w.WriteHeader([]int{0, http.StatusServiceUnavailable, http.StatusCreated}[calls-1]) // 0 panics
	})
	require.Panics(t, func() { post(t.Context(), h) })
	for _, want := range []int{http.StatusServiceUnavailable, http.StatusCreated, http.StatusCreated} {
		require.Equal(t, want, post(t.Context(), h).Code)
	}
}

func post(ctx context.Context, h http.Handler) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil), httptest.NewRecorder()
	r.Header.Set("Idempotency-Key", "k")
	h.ServeHTTP(w, r)
	return w
}

func TestHandlerOutlivesItsClientAndCopiesGetConflict(t *testing.T) {
	t.Parallel()
	ctx, disconnect := context.WithCancel(t.Context())
	var h http.Handler
	h = idempotent(t, holdfasthttp.IdempotencyConfig{}, func(w http.ResponseWriter, r *http.Request) {
		disconnect()
		duplicate := post(t.Context(), h)
		assert.Equal(t, http.StatusConflict, duplicate.Code)
		assert.Equal(t, "1", duplicate.Header().Get("Retry-After"))
		fmt.Fprint(w, r.Context().Err())
	})
	post(ctx, h)
	require.Equal(t, "<nil>", post(t.Context(), h).Body.String())
}

func TestHandlerThatMayRepeatAndGivesUpSilentlyIsNoSuccess(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	once, err := holdfasthttp.Idempotency(c, holdfasthttp.IdempotencyConfig{Caller: user, Retryable: func(status int) bool { return status == 500 }})
	require.NoError(t, err)
	h := once(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, err := c.Lock(c.Holds()[0].Name).ForceUnlock(context.WithoutCancel(r.Context())) // cancels it, as a deadline does
		assert.NoError(t, err)
		<-r.Context().Done()
	}))
	require.Equal(t, http.StatusServiceUnavailable, post(t.Context(), h).Code)
}

func TestPayloadsAreComparedHoweverTheyArrive(t *testing.T) {
	t.Parallel()
	inner := idempotent(t, holdfasthttp.IdempotencyConfig{Log: slog.New(slog.DiscardHandler)}, counting())
	send := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/parsed" {
			assert.NoError(t, r.ParseForm())
		} else if r.URL.Path == "/drained" {
			_, err := io.Copy(io.Discard, r.Body)
			assert.NoError(t, err)
		}
		inner.ServeHTTP(w, r)
	}))
	const form = "Content-Type: application/x-www-form-urlencoded"
	require.Equal(t, http.StatusCreated, send("POST /parsed", "amount=1", key, form).status)
	require.Equal(t, http.StatusUnprocessableEntity, send("POST /parsed", "amount=999", key, form).status)
	require.Equal(t, http.StatusInternalServerError, send("POST /drained", "amount=1", key).status)

	multipart := func(boundary, value string) int {
		return send("POST /", "--"+boundary+"\r\n\r\n"+value+"\r\n--"+boundary+"--", key, "Content-Type: multipart/form-data; boundary="+boundary).status
	}
	require.Equal(t, []int{201, 201, 422}, []int{multipart("first", "1"), multipart("second", "1"), multipart("third", "2")})
}

func TestMiddlewareThatIsAppliedTwice(t *testing.T) {
	t.Parallel()
	once, err := holdfasthttp.Idempotency(connect(t, redistest.For(t).URL()), holdfasthttp.IdempotencyConfig{Caller: user})
	require.NoError(t, err)
	send := serve(t, once(once(counting())))
	for range 2 {
		require.Equal(t, "1 a <nil>", send("POST /", "a", key).body)
	}
}

func TestInvalidIdempotency(t *testing.T) {
	t.Parallel()
	for _, cfg := range []holdfasthttp.IdempotencyConfig{{}, {Caller: user, Keep: 24}, {Caller: user, MaxRequestBytes: -1}} {
		_, err := holdfasthttp.Idempotency(connect(t, redistest.For(t).URL()), cfg)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
}
