package load

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
)

// A blip stops the server itself. Overload is three times the rate limit. Each request has its own idempotency key.
func TestMiddlewareUnderLoad(t *testing.T) {
	const capacity = 600 // a second
	for _, s := range scenarios() {
		if s.roundTrip == referenceTrip && s.limit == load.Wait || s.roundTrip != referenceTrip && s.clients == 1 {
			continue
		}
		s.limit = load.Deadline // a request has no Wait
		// A permit that returns can stay unused for a round trip, so the interval is long against that.
		per := max(100*time.Millisecond, 25*s.roundTrip)
		limit := int64(capacity * per.Seconds())
		t.Run(fmt.Sprintf("%s/rtt=%dms/clients=%d", s.shape, s.roundTrip.Milliseconds(), s.clients), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				primitive{
					demand: func(s scenario) demand {
						if s.shape == overload {
							d := overloaded(time.Millisecond, 0, capacity, 0.9)
							d.window = 20 * per // permits return in bursts, so the share of single intervals varies
							return d
						}
						return served(time.Millisecond, 0, capacity/2)
					},
					target: func(p process, _ scenario) load.Target { return middlewareTarget(t, p, limit, per) },
					stalls: true,
				}.test(t, s)
			})
		})
	}
}

func middlewareTarget(t *testing.T, p process, limit int64, per time.Duration) load.Target {
	everybody, log := func(*http.Request) string { return "everybody" }, slog.New(slog.DiscardHandler)
	limited, err := holdfasthttp.RateLimit(p[0], holdfasthttp.RateLimitConfig{Name: "default", Limit: limit, Per: per, Key: everybody, FailClosed: true, Log: log})
	require.NoError(t, err)
	once, err := holdfasthttp.Idempotency(p[0], holdfasthttp.IdempotencyConfig{Caller: everybody, Log: log})
	require.NoError(t, err)
	return func(ctx context.Context, r load.Request) (err error) {
		request := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
		request.Header.Set("Idempotency-Key", strconv.Itoa(r.Index))
		work := http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
			err = r.Work(request.Context())
			w.WriteHeader(http.StatusOK)
		})
		limited(once(work)).ServeHTTP(httptest.NewRecorder(), request)
		return err
	}
}
