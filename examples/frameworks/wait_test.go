package frameworks_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// The request's context never ends, as when a server doesn't notice that its client has hung up.
func TestRequestGivesUpWhenItsWaitEnds(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for name, c := range map[string]struct {
		serve  func(client *holdfast.Client, work func()) http.Handler
		status int
		body   string
	}{
		"gin": {func(client *holdfast.Client, work func()) http.Handler {
			router := gin.New()
			router.POST("/orders/:id", ginLockOrder(client, http.StatusServiceUnavailable), func(*gin.Context) { work() })
			return router
		}, http.StatusServiceUnavailable, ""},
		"fiber": {func(client *holdfast.Client, work func()) http.Handler {
			app := fiber.New()
			app.Post("/orders/:id", fiberLockOrder(client), func(fiber.Ctx) { work() })
			return adaptor.FiberApp(app)
		}, http.StatusServiceUnavailable, "Service Unavailable"},
		"fiber's stream": {func(client *holdfast.Client, work func()) http.Handler {
			app := fiber.New()
			app.Post("/orders/:id", fiberStreamOrder(client, func(context.Context, io.Writer, string) error { work(); return nil }))
			return adaptor.FiberApp(app)
		}, http.StatusOK, "error: the export is incomplete\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := holdfasttest.NewServer(t)
				if _, err := server.Client().Lock("order:42").Lock(t.Context(), holdfast.Lease(maxWait+time.Second)); err != nil {
					t.Fatal(err)
				}
				handler := c.serve(server.Client(), func() { t.Error("the request has run") })
				reply, start := httptest.NewRecorder(), time.Now()
				handler.ServeHTTP(reply, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/orders/42", nil))
				if waited := time.Since(start); waited != maxWait {
					t.Errorf("waited %v, want %v", waited, maxWait)
				}
				if reply.Code != c.status || reply.Body.String() != c.body {
					t.Errorf("got %d %q, want %d %q", reply.Code, reply.Body, c.status, c.body)
				}
			})
		})
	}
}
