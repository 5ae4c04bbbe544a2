package frameworks_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/gin-gonic/gin"
	"github.com/gofiber/fiber/v3"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// ship is a deeper layer that locks the order again. It doesn't wait, so that the wrong context shows at once.
func ship(ctx context.Context, client *holdfast.Client, id string) error {
	return client.Lock("order:"+id).Do(ctx, func(context.Context) error { return nil }, holdfast.Wait(0))
}

// With gin, pass c.Request.Context(), never c.
func Example_gin() {
	server, err := holdfasttest.Start()
	if err != nil {
		panic(err)
	}
	defer server.Close()
	client := server.Client()

	lockOrder := func(c *gin.Context) {
		ctx := c.Request.Context()
		hold, err := client.Lock("order:" + c.Param("id")).Lock(ctx)
		if err != nil {
			c.AbortWithStatus(http.StatusServiceUnavailable)
			return
		}
		defer hold.Unlock(ctx)
		c.Request = c.Request.WithContext(hold.Context())
		c.Next()
	}
	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.POST("/orders/:id", lockOrder, func(c *gin.Context) {
		fmt.Println("c.Request.Context() re-enters:", ship(c.Request.Context(), client, c.Param("id")) == nil)
		fmt.Println("c re-enters:", ship(c, client, c.Param("id")) == nil)
	})
	router.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/orders/42", nil))
	// Output:
	// c.Request.Context() re-enters: true
	// c re-enters: false
}

// With fiber 3, pass c.Context(), never c or c.RequestCtx(). Fiber 2 calls it c.UserContext().
func Example_fiber() {
	server, err := holdfasttest.Start()
	if err != nil {
		panic(err)
	}
	defer server.Close()
	client := server.Client()

	lockOrder := func(c fiber.Ctx) error {
		ctx := c.Context()
		hold, err := client.Lock("order:" + c.Params("id")).Lock(ctx)
		if err != nil {
			return fiber.ErrServiceUnavailable
		}
		defer hold.Unlock(ctx)
		c.SetContext(hold.Context())
		return c.Next()
	}
	app := fiber.New()
	app.Post("/orders/:id", lockOrder, func(c fiber.Ctx) error {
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
}
