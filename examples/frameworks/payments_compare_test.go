package frameworks_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

type payments func(*holdfast.Client, holdfasthttp.Middleware, func(context.Context) error) http.Handler

// eachFramework runs test with the payment service of each example.
func eachFramework(t *testing.T, test func(*testing.T, payments)) {
	gin.SetMode(gin.ReleaseMode)
	for name, build := range map[string]payments{
		"gin": func(c *holdfast.Client, once holdfasthttp.Middleware, charge func(context.Context) error) http.Handler {
			return ginPayments(c, once, charge)
		},
		"echo": func(c *holdfast.Client, once holdfasthttp.Middleware, charge func(context.Context) error) http.Handler {
			return echoPayments(c, once, charge)
		},
		"fiber": func(c *holdfast.Client, once holdfasthttp.Middleware, charge func(context.Context) error) http.Handler {
			return adaptor.FiberApp(fiberPayments(c, once, charge))
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, build) })
	}
}

// pay sends Ann's payment without a listener, so it also works in fake time.
func pay(t *testing.T, service http.Handler) int {
	request, reply := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/orders/42", nil), httptest.NewRecorder()
	request.Header = http.Header{"Authorization": {"Bearer old"}, "Idempotency-Key": {"1"}}
	service.ServeHTTP(reply, request)
	return reply.Code
}

func TestPaymentsReplyAsWithoutTheMiddleware(t *testing.T) {
	eachFramework(t, func(t *testing.T, build payments) {
		for status, result := range map[int]error{201: nil, 402: errDeclined, 500: context.DeadlineExceeded} {
			requireSameReplies(t, func(t *testing.T, once holdfasthttp.Middleware, count func()) string {
				if once == nil {
					once = func(next http.Handler) http.Handler { return next }
				}
				return listen(t, build(holdfasttest.New(t), once, func(context.Context) error { count(); return result }))
			}, http.MethodPost, "/orders/42", outcome{status, 1})
		}
	})
}

func TestPaymentBehindABusyLockCanBeRetried(t *testing.T) {
	eachFramework(t, func(t *testing.T, build payments) {
		synctest.Test(t, func(t *testing.T) {
			server := holdfasttest.NewServer(t)
			client, charges := server.Client(), 0
			service := build(client, quietOnce(t, client), func(context.Context) error { charges++; return nil })
			_, err := server.Client().Lock("order:42").Lock(t.Context(), holdfast.Lease(maxWait+time.Second))
			require.NoError(t, err)

			require.Equal(t, http.StatusLocked, pay(t, service))
			require.Zero(t, charges)
			require.Equal(t, http.StatusCreated, pay(t, service))
			require.Equal(t, http.StatusCreated, pay(t, service))
			require.Equal(t, 1, charges)
		})
	})
}

func TestRetryOfARunningPaymentGetsConflict(t *testing.T) {
	eachFramework(t, func(t *testing.T, build payments) {
		client := holdfasttest.New(t)
		var service http.Handler
		service = build(client, quietOnce(t, client), func(context.Context) error {
			assert.Equal(t, http.StatusConflict, pay(t, service))
			return nil
		})
		require.Equal(t, http.StatusCreated, pay(t, service))
	})
}

func TestPaymentThatLosesItsLockStopsAndIsNotRepeated(t *testing.T) {
	eachFramework(t, func(t *testing.T, build payments) {
		client := holdfasttest.New(t)
		var charges atomic.Int64
		service := build(client, quietOnce(t, client), func(ctx context.Context) error {
			charges.Add(1)
			_, err := client.Lock("order:42").ForceUnlock(t.Context())
			assert.NoError(t, err)
			<-ctx.Done()
			return ctx.Err()
		})
		require.Equal(t, http.StatusInternalServerError, pay(t, service))
		require.Equal(t, http.StatusInternalServerError, pay(t, service))
		require.EqualValues(t, 1, charges.Load())
	})
}
