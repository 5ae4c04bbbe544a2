package holdfasthttp_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The warning about a stored temporary failure is tested in integration/simulation/primitives.

// record is a line of the log.
type record struct{ Level, Msg, Method, Path, Detail, Advice, Name string }

// watched returns a client, its Idempotency, and a function that returns what the middleware has logged.
func watched(t *testing.T, caller string) (*holdfast.Client, holdfasthttp.Middleware, func() []record) {
	var log redistest.Diary
	client := connect(t, redistest.For(t).URL())
	once, err := holdfasthttp.Idempotency(client, holdfasthttp.IdempotencyConfig{
		Caller: func(*http.Request) string { return caller },
		Log:    slog.New(slog.NewJSONHandler(&log, nil)),
	})
	require.NoError(t, err)
	return client, once, func() (records []record) {
		require.NotContains(t, log.String(), "s3cret")
		for line := range strings.Lines(log.String()) {
			var r record
			require.NoError(t, json.Unmarshal([]byte(line), &r))
			records = append(records, r)
		}
		return records
	}
}

// locking returns a handler that calls next under the lock "order".
func locking(t *testing.T, client *holdfast.Client, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.NoError(t, client.Lock("order").Do(r.Context(), func(ctx context.Context) error {
			next.ServeHTTP(w, r.WithContext(ctx))
			return nil
		}))
	})
}

func TestEachMistakeIsLoggedOnceAndChangesNoResponse(t *testing.T) {
	t.Parallel()
	silent := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	for message, c := range map[string]struct {
		caller       string
		isLocked     bool
		handler      http.Handler
		status       int
		advice, name string
	}{
		"a handler wrote no response":        {caller: "ann", handler: silent, status: 200, advice: "adapter"},
		"Caller returned an empty string":    {handler: counting(), status: 201, advice: "authenticate before"},
		"a lock is held outside Idempotency": {caller: "ann", isLocked: true, handler: counting(), status: 201, advice: "inside", name: "order"},
	} {
		t.Run(message, func(t *testing.T) {
			t.Parallel()
			client, once, logged := watched(t, c.caller)
			for _, path := range []string{"/a%0Ab", "/another/route"} {
				handler := once(c.handler)
				if c.isLocked {
					handler = locking(t, client, handler)
				}
				send := serve(t, handler)
				send("POST /without/a/key", "")
				send("GET /safe", "", key)
				first := send("POST "+path+"?token=s3cret", "", "Idempotency-Key: s3cret")
				require.Equal(t, c.status, first.status)
				first.header.Set("Idempotent-Replayed", "true")
				retry := send("POST "+path+"?token=s3cret", "", "Idempotency-Key: s3cret")
				retry.header["Date"] = first.header["Date"]
				require.Equal(t, first, retry)
			}
			records := logged()
			require.Len(t, records, 1)
			got := records[0]
			require.Equal(t, record{"WARN", got.Msg, "POST", "/a%0Ab", got.Detail, got.Advice, c.name}, got)
			require.Contains(t, got.Msg, message)
			require.NotEmpty(t, got.Detail)
			require.Contains(t, got.Advice, c.advice)
		})
	}
}

func TestOneMistakeHidesNoOther(t *testing.T) {
	t.Parallel()
	client, once, logged := watched(t, "")
	post(t.Context(), locking(t, client, once(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))))
	require.Len(t, logged(), 3)
}

func TestCorrectUseIsNotLogged(t *testing.T) {
	t.Parallel()
	client, once, logged := watched(t, "ann")
	emptyOK := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })
	for path, handler := range map[string]http.Handler{
		"/empty":          once(emptyOK),
		"/locks/inside":   once(locking(t, client, emptyOK)),
		"/twice":          once(once(emptyOK)),
		"/twice/stripped": once(http.StripPrefix("/twice", once(emptyOK))),
	} {
		require.Equal(t, http.StatusOK, serve(t, handler)("POST "+path, "", key).status, path)
		require.Empty(t, logged(), path)
	}
}
