package primitives

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
)

// orders is a handler that counts its calls.
type orders struct {
	calls  atomic.Int64
	during func()
}

func (o *orders) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	n := o.calls.Add(1)
	if o.during != nil {
		o.during()
	}
	time.Sleep(20 * time.Millisecond)
	w.WriteHeader(http.StatusCreated)
	fmt.Fprint(w, "order ", n)
}

// post returns a function that sends the same request to a server with the middleware.
func (s scene) post(c *holdfast.Client, o *orders) func() *httptest.ResponseRecorder {
	once, err := holdfasthttp.Idempotency(c, holdfasthttp.IdempotencyConfig{
		Caller: func(*http.Request) string { return "alice" },
		Log:    slog.New(slog.NewTextHandler(logWriter{s}, nil)),
	})
	require.NoError(s, err)
	handler := once(o)
	return func() *httptest.ResponseRecorder {
		r, w := httptest.NewRequestWithContext(s.Ctx, http.MethodPost, "/orders", strings.NewReader("a book")), httptest.NewRecorder()
		r.Header.Set("Idempotency-Key", `"1"`)
		handler.ServeHTTP(w, r)
		return w
	}
}

func TestHundredCopiesOfARequestRunOnce(t *testing.T) {
	t.Parallel()
	for seed := range sized[uint64](20, 5) {
		playSerially(t, func(s scene) {
			var mu sync.Mutex
			r := rand.New(rand.NewPCG(seed, 0))
			s.Fate = func(command []byte) link.Fate {
				mu.Lock()
				defer mu.Unlock()
				if seed > 0 && bytes.Contains(command, []byte("eval")) && r.IntN(5) == 0 {
					return link.Fate{Cut: link.After} // the reply is lost
				}
				return link.Fate{}
			}
			var o orders
			servers := []func() *httptest.ResponseRecorder{s.post(s.client("a"), &o), s.post(s.client("b"), &o), s.post(s.client("c"), &o)}
			var wg sync.WaitGroup
			for i := range 100 {
				wg.Go(func() {
					time.Sleep(time.Duration(i%2*i) * time.Millisecond)
					if w := servers[i%3](); w.Code != http.StatusConflict {
						assert.Equal(s, "201 order 1", fmt.Sprint(w.Code, " ", w.Body), "seed %d", seed)
					}
				})
			}
			wg.Wait()
			require.Equal(s, "order 1", servers[0]().Body.String())
			require.EqualValues(s, 1, o.calls.Load())
		})
	}
}

func TestResponseIsStoredAfterAnOutage(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("a")
		o := orders{during: func() {
			s.Link(c).Refuse(true)
			s.Link(c).Cut(false)
		}}
		first, other := s.post(c, &o), s.post(s.client("b"), &o)
		require.Equal(s, "order 1", first().Body.String())
		require.Equal(s, http.StatusConflict, other().Code)
		require.Equal(s, http.StatusServiceUnavailable, first().Code)

		s.Link(c).Refuse(false)
		require.NoError(s, c.Shutdown(s.Ctx))
		require.Equal(s, "order 1", other().Body.String())

		time.Sleep(24 * time.Hour)
		require.Zero(s, s.Redis(c).DBSize(context.Background()).Val(), "every key expires")
	})
}

func TestShutdownWaitsForARunningHandler(t *testing.T) {
	play(t, func(s scene) {
		c, o := s.client("a"), orders{during: func() { time.Sleep(time.Second) }}
		other := s.post(s.client("b"), &o)
		var wg sync.WaitGroup
		wg.Go(func() { s.post(c, &o)() })
		time.Sleep(bubble.Moment)
		wg.Go(func() { assert.NoError(s, c.Shutdown(s.Ctx)) })
		time.Sleep(bubble.Moment)
		assert.Equal(s, http.StatusConflict, other().Code)
		wg.Wait()
		require.Equal(s, "order 1", other().Body.String())
	})
}

func TestStoredTemporaryFailureIsLoggedOnce(t *testing.T) {
	type response struct {
		status    int
		retryable func(int) bool
		warnings  int
	}
	playEach(t, 1, map[string]response{
		"423": {status: 423, warnings: 1}, "429": {status: 429, warnings: 1}, "503": {status: 503, warnings: 1}, "504": {status: 504, warnings: 1},
		"201": {status: 201}, "500": {status: 500},
		"decided": {status: 503, retryable: func(int) bool { return false }},
	}, func(s scene, want response) {
		once := must(holdfasthttp.Idempotency(s.Connect(), holdfasthttp.IdempotencyConfig{Caller: anyCaller, Retryable: want.retryable, Log: s.logger()}))
		handler := once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(want.status) }))
		for _, key := range []string{"1", "1", "2"} {
			r, w := httptest.NewRequestWithContext(s.Ctx, http.MethodPost, "/orders", nil), httptest.NewRecorder()
			r.Header.Set("Idempotency-Key", key)
			handler.ServeHTTP(w, r)
			require.Equal(s, want.status, w.Code)
		}
		require.Len(s, s.logged("a temporary failure was stored"), want.warnings)
		require.Len(s, s.logged("make only 423 Retryable"), want.warnings)
	})
}
