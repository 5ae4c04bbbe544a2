package frameworks_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/gofiber/fiber/v3"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

const (
	// maxWait limits the wait for an order. A request's context may not be canceled when its client hangs up.
	maxWait = 5 * time.Second
	// maxStream limits how long a stream holds its lock, because its client may stop reading.
	maxStream = time.Minute
)

// ginLockOrder returns gin middleware that locks the order for the handlers after it. It replies with busyStatus if it
// doesn't get the lock. That is usually 503. With Idempotency, pass 423, and register it after ginMiddleware.
func ginLockOrder(client *holdfast.Client, busyStatus int) gin.HandlerFunc {
	return func(c *gin.Context) {
		ctx := c.Request.Context()
		hold, err := client.Lock("order:"+c.Param("id")).Lock(ctx, holdfast.Wait(maxWait))
		if err != nil {
			c.AbortWithStatus(busyStatus)
			return
		}
		defer hold.Unlock(ctx)
		c.Request = c.Request.WithContext(hold.Context())
		defer func() { c.Request = c.Request.WithContext(ctx) }() // for outer middleware: Unlock cancels the hold's context
		c.Next()
	}
}

// fiberLockOrder returns fiber middleware that locks the order for the handlers after it. With Idempotency, lock in the
// handler instead, as Example_fiberIdempotency does.
func fiberLockOrder(client *holdfast.Client) fiber.Handler {
	return func(c fiber.Ctx) error {
		ctx := c.Context()
		hold, err := client.Lock("order:"+c.Params("id")).Lock(ctx, holdfast.Wait(maxWait))
		if err != nil {
			return fiber.ErrServiceUnavailable
		}
		defer hold.Unlock(ctx)
		c.SetContext(hold.Context())
		defer func() { // for outer middleware: Unlock cancels the hold's context
			if !c.IsAbandoned() { // a handler that outlives fiber's timeout must keep its canceled context
				c.SetContext(ctx)
			}
		}()
		return c.Next()
	}
}

// fiberStreamOrder returns a fiber handler that streams an order under its lock. The stream outlives the handler, so
// fiberLockOrder wouldn't protect it. Use this in place of SendStream too, which the release could cut off.
func fiberStreamOrder(client *holdfast.Client, export func(ctx context.Context, w io.Writer, id string) error) fiber.Handler {
	return func(c fiber.Ctx) error {
		id := strings.Clone(c.Params("id")) // the stream must not use c or its strings, which fiber reuses
		return c.SendStreamWriter(func(w *bufio.Writer) {
			err := client.Lock("order:"+id).Do(context.Background(), func(ctx context.Context) error {
				return export(ctx, w, id)
			}, holdfast.Wait(maxWait), holdfast.AtMost(maxStream))
			if err != nil {
				fmt.Fprintln(w, "error: the export is incomplete") // it is too late to change the status
			}
		})
	}
}

// ship is a deeper layer that locks the order again. It doesn't wait, so that the wrong context shows at once.
func ship(ctx context.Context, client *holdfast.Client, id string) error {
	return client.Lock("order:"+id).Do(ctx, func(context.Context) error { return nil }, holdfast.Wait(0))
}

// saveSession stands for a write to a session store, which fails if its context is canceled.
func saveSession(ctx context.Context) error { return ctx.Err() }

// With gin, pass c.Request.Context(), never c.
func Example_gin() {
	server, err := holdfasttest.Start()
	if err != nil {
		panic(err)
	}
	defer server.Close()
	client := server.Client()

	sessions := func(c *gin.Context) {
		c.Next()
		fmt.Println("outer middleware saves its session:", saveSession(c.Request.Context()) == nil)
	}
	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.POST("/orders/:id", sessions, ginLockOrder(client, http.StatusServiceUnavailable), func(c *gin.Context) {
		fmt.Println("c.Request.Context() re-enters:", ship(c.Request.Context(), client, c.Param("id")) == nil)
		fmt.Println("c re-enters:", ship(c, client, c.Param("id")) == nil)
	})
	router.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/orders/42", nil))
	// Output:
	// c.Request.Context() re-enters: true
	// c re-enters: false
	// outer middleware saves its session: true
}

// With fiber 3, pass c.Context(), never c or c.RequestCtx(). Fiber 2 calls it c.UserContext().
func Example_fiber() {
	server, err := holdfasttest.Start()
	if err != nil {
		panic(err)
	}
	defer server.Close()
	client := server.Client()

	sessions := func(c fiber.Ctx) error {
		err := c.Next()
		fmt.Println("outer middleware saves its session:", saveSession(c.Context()) == nil)
		return err
	}
	app := fiber.New()
	app.Post("/orders/:id", sessions, fiberLockOrder(client), func(c fiber.Ctx) error {
		fmt.Println("c.Context() re-enters:", ship(c.Context(), client, c.Params("id")) == nil)
		fmt.Println("c re-enters:", ship(c, client, c.Params("id")) == nil)
		return nil
	})
	request := httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/orders/42", nil)
	response, err := app.Test(request, fiber.TestConfig{Timeout: 0})
	if err != nil {
		panic(err)
	}
	defer response.Body.Close()
	// Output:
	// c.Context() re-enters: true
	// c re-enters: false
	// outer middleware saves its session: true
}

// With fiber, a streamed reply acquires its lock inside the stream's function.
func Example_fiberStream() {
	server, err := holdfasttest.Start()
	if err != nil {
		panic(err)
	}
	defer server.Close()
	client := server.Client()

	app := fiber.New()
	app.Get("/orders/:id/export", fiberStreamOrder(client, func(ctx context.Context, w io.Writer, id string) error {
		isHeld, err := client.Lock("order:" + id).IsHeld(ctx)
		fmt.Fprintln(w, "the stream holds the lock:", isHeld)
		return err
	}))
	request := httptest.NewRequestWithContext(context.Background(), http.MethodGet, "/orders/42/export", nil)
	response, err := app.Test(request, fiber.TestConfig{Timeout: 0})
	if err != nil {
		panic(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		panic(err)
	}
	fmt.Print(string(body))
	// Output: the stream holds the lock: true
}
