package frameworks_test

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gofiber/fiber/v3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// This file has the helpers that compare a service with and without Idempotency.

// reply is a response without the fields that may differ between two copies.
type reply struct {
	status int
	header http.Header
	body   string
}

// annsRequest returns a request of Ann with the idempotency key "1".
func annsRequest(t *testing.T, method, url, body string) *http.Request {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	request.Header = http.Header{"Authorization": {"Bearer old"}, "Idempotency-Key": {"1"}, "Content-Type": {"application/json"}}
	request.Close = true // the transport would resend a request with a key if a reused connection failed
	return request
}

// send sends a payment of Ann, and reports whether the response is a replay.
func send(t *testing.T, method, url string) (got reply, isReplayed bool) {
	t.Helper()
	return roundTrip(t, annsRequest(t, method, url, `{"amount":30}`))
}

func roundTrip(t *testing.T, request *http.Request) (got reply, isReplayed bool) {
	t.Helper()
	response, err := http.DefaultTransport.RoundTrip(request)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	isReplayed = response.Header.Get("Idempotent-Replayed") != ""
	for _, name := range []string{"Idempotent-Replayed", "Date", "Content-Length"} { // a flushed response has no length
		response.Header.Del(name)
	}
	return reply{response.StatusCode, response.Header, string(body)}, isReplayed
}

// listen serves handler until the test ends, and returns its URL.
func listen(t *testing.T, handler http.Handler) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

// listenFiber is like listen, with fiber's own server.
func listenFiber(t *testing.T, app *fiber.App) string {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { assert.NoError(t, app.Listener(listener, fiber.ListenConfig{DisableStartupMessage: true})) })
	t.Cleanup(func() {
		assert.NoError(t, app.Shutdown())
		serving.Wait()
	})
	return "http://" + listener.Addr().String()
}

// quietOnce returns the Idempotency of the examples, and fails the test if it logs anything.
func quietOnce(t *testing.T, client *holdfast.Client) holdfasthttp.Middleware {
	var log bytes.Buffer
	t.Cleanup(func() { assert.Empty(t, log.String()) })
	config := onceConfig
	config.Log = slog.New(slog.NewTextHandler(&log, nil))
	once, err := holdfasthttp.Idempotency(client, config)
	require.NoError(t, err)
	return once
}

// unloggedOnce returns the Idempotency of the examples, without a log.
func unloggedOnce(t *testing.T, client *holdfast.Client) holdfasthttp.Middleware {
	config := onceConfig
	config.Log = slog.New(slog.DiscardHandler)
	once, err := holdfasthttp.Idempotency(client, config)
	require.NoError(t, err)
	return once
}

// A service starts a server, and returns its URL. If once is nil, the server has neither the adapter nor the middleware.
// Its handler calls count.
type service func(t *testing.T, once holdfasthttp.Middleware, count func()) string

// outcome is what a request and its retry must have in common with the service without the middleware.
type outcome struct {
	status int
	runs   int64 // of the handler; the retry is a replay if this is 1
}

// requireSameReplies checks that a request and its retry get the reply of the service without the middleware. A replay has no
// cookies.
func requireSameReplies(t *testing.T, start service, method, path string, want outcome) {
	t.Helper()
	control, _ := send(t, method, start(t, nil, func() {})+path)
	require.Equal(t, want.status, control.status)

	var runs atomic.Int64
	url := start(t, quietOnce(t, holdfasttest.New(t)), func() { runs.Add(1) }) + path
	first, isReplayed := send(t, method, url)
	require.Equal(t, control, first)
	require.False(t, isReplayed)
	retry, isReplayed := send(t, method, url)
	if isReplayed {
		control.header.Del("Set-Cookie")
	}
	require.Equal(t, control, retry)
	require.Equal(t, want.runs == 1, isReplayed)
	require.Equal(t, want.runs, runs.Load())
}

// requireUnknownOutcome checks that a request gets the reply of the service without the middleware, and that its retry
// neither runs the handler nor succeeds.
func requireUnknownOutcome(t *testing.T, start service, status int) {
	t.Helper()
	control, _ := send(t, http.MethodPost, start(t, nil, func() {})+"/orders/42")
	require.Equal(t, status, control.status)

	var runs atomic.Int64
	url := start(t, unloggedOnce(t, holdfasttest.New(t)), func() { runs.Add(1) }) + "/orders/42"
	first, _ := send(t, http.MethodPost, url)
	require.Equal(t, control, first)
	retry, _ := send(t, http.MethodPost, url)
	require.Equal(t, http.StatusInternalServerError, retry.status)
	require.Contains(t, retry.body, "is unknown")
	require.EqualValues(t, 1, runs.Load())
}
