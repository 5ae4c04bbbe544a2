package frameworks_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	"github.com/gofiber/fiber/v3/middleware/timeout"

	"github.com/holdfast-go/holdfast/holdfasttest"
)

// With a live context, the handler could write although the middleware has released the lock.
func TestHandlerThatOutlivesItsTimeoutKeepsACanceledContext(t *testing.T) {
	replied, contextErr := make(chan struct{}), make(chan error)
	app := fiber.New()
	app.Post("/orders/:id", fiberLockOrder(holdfasttest.New(t)), timeout.New(func(c fiber.Ctx) error {
		<-replied
		contextErr <- c.Context().Err()
		return nil
	}, timeout.Config{Timeout: time.Millisecond}))

	response, err := app.Test(httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/orders/42", nil), fiber.TestConfig{Timeout: 0})
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	close(replied)
	if <-contextErr == nil {
		t.Error("the handler has a live context after the release")
	}
}

func TestStalledStreamLosesItsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := holdfasttest.NewServer(t)
		app := fiber.New()
		app.Get("/orders/:id", fiberStreamOrder(server.Client(), func(context.Context, io.Writer, string) error {
			time.Sleep(maxStream + time.Second) // like a write to a client that has stopped reading
			if _, err := server.Client().Lock("order:42").TryLock(t.Context()); err != nil {
				t.Error(err)
			}
			return nil
		}))
		reply := httptest.NewRecorder()
		adaptor.FiberApp(app).ServeHTTP(reply, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/orders/42", nil))
		if got, want := reply.Body.String(), "error: the export is incomplete\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
