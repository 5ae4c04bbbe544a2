package holdfasthttp_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
)

// call passes a POST request with a key to h. A body of another type than strings.Reader has an unknown length.
func call(h http.Handler, target string, body io.Reader) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodPost, target, body), httptest.NewRecorder()
	r.Header.Set("Idempotency-Key", "k")
	h.ServeHTTP(w, r)
	return w
}

func TestKeyIsBoundToThePathThatTheClientNamed(t *testing.T) {
	t.Parallel()
	h, mux := idempotent(t, holdfasthttp.IdempotencyConfig{}, counting()), http.NewServeMux()
	mux.Handle("/payments/", http.StripPrefix("/payments", h))
	mux.Handle("/refunds/", http.StripPrefix("/refunds", h))
	mux.Handle("/create", h)
	send := serve(t, mux)
	for range 2 {
		require.Equal(t, "1 a <nil>", send("POST /payments/create", "a", key).body)
		require.Equal(t, "2 a <nil>", send("POST /refunds/create", "a", key).body)
		require.Equal(t, "3 b <nil>", send("POST /create", "b", key).body)
		require.Equal(t, http.StatusUnprocessableEntity, send("POST /refunds/create", "b", key).status)
	}
}

func TestKeyIsBoundToTheHostOnlyIfTheRouteIs(t *testing.T) {
	t.Parallel()
	h, mux := idempotent(t, holdfasthttp.IdempotencyConfig{}, counting()), http.NewServeMux()
	mux.Handle("POST payments.test/create", h)
	mux.Handle("POST refunds.test/create", h)
	mux.Handle("POST /orders", h)
	for range 2 {
		require.Equal(t, "1  <nil>", call(mux, "http://payments.test/create", nil).Body.String())
		require.Equal(t, "2  <nil>", call(mux, "http://refunds.test/create", nil).Body.String())
		require.Equal(t, "3  <nil>", call(mux, "http://east.test/orders", nil).Body.String())
		require.Equal(t, "3  <nil>", call(mux, "http://west.test/orders", nil).Body.String())
	}
}

func TestPayloadThatWasNotComparedIsNeverReplayed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, second io.Reader
		read          int64
	}{
		"chunked":                 {io.MultiReader(strings.NewReader("5")), io.MultiReader(strings.NewReader("900")), 10},
		"chunked, newline left":   {io.MultiReader(strings.NewReader("5\n")), io.MultiReader(strings.NewReader("9\n")), 1},
		"chunked, then no body":   {io.MultiReader(strings.NewReader("5")), nil, 10},
		"no body, then chunked":   {nil, io.MultiReader(strings.NewReader("5")), 10},
		"known length, half read": {strings.NewReader("5 EUR"), strings.NewReader("9 EUR"), 1},
	} {
		inner := idempotent(t, holdfasthttp.IdempotencyConfig{Log: slog.New(slog.DiscardHandler)}, counting())
		h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, io.LimitReader(r.Body, c.read))
			assert.NoError(t, err)
			inner.ServeHTTP(w, r)
		})
		assert.Equal(t, http.StatusCreated, call(h, "/", c.first).Code, name)
		assert.Equal(t, http.StatusInternalServerError, call(h, "/", c.second).Code, name)
	}
}

func TestBodyThatOuterMiddlewareLeftWholeIsReplayed(t *testing.T) {
	t.Parallel()
	inner := idempotent(t, holdfasthttp.IdempotencyConfig{}, counting())
	decompressing := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Content-Encoding", "gzip")
		r.Body = io.NopCloser(strings.NewReader("b"))
		inner.ServeHTTP(w, r)
	})
	for range 2 {
		require.Equal(t, "1 a <nil>", call(inner, "/chunked", io.MultiReader(strings.NewReader("a"))).Body.String())
		require.Equal(t, "2 b <nil>", call(decompressing, "/small", strings.NewReader("longer if compressed")).Body.String())
	}
}

func TestOtherPayloadIsRefusedWhileTheFirstRuns(t *testing.T) {
	t.Parallel()
	mux, statuses := http.NewServeMux(), []int(nil)
	h := idempotent(t, holdfasthttp.IdempotencyConfig{}, func(w http.ResponseWriter, r *http.Request) {
		statuses = append(statuses, call(mux, r.RequestURI, strings.NewReader("5")).Code, call(mux, r.RequestURI, strings.NewReader("900")).Code)
		if r.RequestURI == "/payments/create" { // another resource may have any payload
			status := call(mux, "/refunds/create", strings.NewReader("900")).Code
			statuses = append(statuses, status)
		}
		w.WriteHeader(http.StatusCreated)
	})
	mux.Handle("/payments/", http.StripPrefix("/payments", h))
	mux.Handle("/refunds/", http.StripPrefix("/refunds", h))
	call(mux, "/payments/create", strings.NewReader("5"))
	require.Equal(t, []int{409, 422, 422, 409, 201}, statuses)

	advice := call(mux, "/payments/create", strings.NewReader("900")).Body.String()
	require.Contains(t, advice, "same bytes")
	require.NotContains(t, advice, "new key")
}

func TestParametersOfAKeyAreIgnored(t *testing.T) {
	t.Parallel()
	send := serve(t, idempotent(t, holdfasthttp.IdempotencyConfig{}, counting()))
	for _, params := range []string{
		"", ";v=1", "; a;b=?0", `;a=-1.5;b="x;\"y";c=t/k:1;*d=:aGk=:;e=@-1;f=%"caf%c3%a9"`, `;a="` + strings.Repeat("x", 1024) + `"`,
	} {
		assert.Equal(t, "1  <nil>", send("POST /", "", `Idempotency-Key: "k"`+params).body, params)
	}
	for _, params := range []string{";", ";V=1", ";v=", " ;v=1", ";v=1.2345", `;v="open`, ";v=?2", `, "l"`} {
		assert.Equal(t, http.StatusBadRequest, send("POST /", "", `Idempotency-Key: "k"`+params).status, params)
	}
	require.Equal(t, "2  <nil>", send("POST /", "", "Idempotency-Key: k;v=1").body, "a bare key is taken whole")
}

func TestTemporaryFilesOfAnUploadAreRemoved(t *testing.T) {
	t.Parallel()
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	part, err := form.CreateFormFile("file", "a.txt")
	require.NoError(t, err)
	fmt.Fprint(part, "content")
	require.NoError(t, form.Close())

	var path string
	h := idempotent(t, holdfasthttp.IdempotencyConfig{}, func(_ http.ResponseWriter, r *http.Request) {
		require.NoError(t, r.ParseMultipartForm(0))
		f, _, err := r.FormFile("file")
		require.NoError(t, err)
		defer f.Close()
		path = f.(*os.File).Name()
	})
	r := httptest.NewRequest(http.MethodPost, "/", &body)
	r.Header = http.Header{"Idempotency-Key": {"k"}, "Content-Type": {form.FormDataContentType()}}
	h.ServeHTTP(httptest.NewRecorder(), r)
	require.NotEmpty(t, path)
	require.NoFileExists(t, path)
}

func TestHandlerSetsDeadlinesAndTrailers(t *testing.T) {
	t.Parallel()
	srv := httptest.NewServer(idempotent(t, holdfasthttp.IdempotencyConfig{}, func(w http.ResponseWriter, _ *http.Request) {
		control, later := http.NewResponseController(w), time.Now().Add(time.Hour)
		assert.NoError(t, control.SetReadDeadline(later))
		assert.NoError(t, control.SetWriteDeadline(later))
		assert.NoError(t, control.EnableFullDuplex())
		assert.ErrorIs(t, control.Flush(), http.ErrNotSupported, "the response must be stored before it is sent")
		w.Header().Set("Trailer", "checksum, Unused")
		fmt.Fprint(w, "body")
		w.Header().Set("Checksum", "1")
		w.Header().Set(http.TrailerPrefix+"Undeclared", "2")
	}))
	defer srv.Close()
	for range 2 {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, srv.URL, nil)
		require.NoError(t, err)
		r.Header.Set("Idempotency-Key", "k")
		resp, err := srv.Client().Do(r)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.Header{"Checksum": {"1"}, "Undeclared": {"2"}, "Unused": nil}, resp.Trailer)
	}
}

func TestOuterMiddlewareSeesTheMatchedPattern(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	mux.Handle("POST /orders/{id}", counting())
	r := httptest.NewRequest(http.MethodPost, "/orders/1", nil)
	r.Header.Set("Idempotency-Key", "k")
	idempotent(t, holdfasthttp.IdempotencyConfig{}, mux.ServeHTTP).ServeHTTP(httptest.NewRecorder(), r)
	require.Equal(t, "POST /orders/{id}", r.Pattern)
}

func TestHandlerThatCallsGoexitReleasesItsLock(t *testing.T) {
	t.Parallel()
	exited := make(chan struct{})
	h := idempotent(t, holdfasthttp.IdempotencyConfig{}, func(http.ResponseWriter, *http.Request) { runtime.Goexit() })
	go func() {
		defer close(exited)
		post(t.Context(), h)
	}()
	<-exited
	requireUnknown(t, h)
}
