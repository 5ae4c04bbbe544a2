package frameworks_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// fiberHandler mounts h, such as once(handler), in fiber 3. Unlike adaptor.HTTPHandler, it gives h the context that
// fiber's middleware has set with c.SetContext. The route's parameters are in r.PathValue.
//
// If requests can be multipart forms, set DisablePreParseMultipartForm. Otherwise fiber rebuilds the body in a random
// order, and Idempotency refuses a retry with 422.
//
// Don't use adaptor.HTTPMiddleware for Idempotency, because it runs the fiber handler after the middleware has returned.
func fiberHandler(h http.Handler) fiber.Handler {
	return func(c fiber.Ctx) error {
		ctx := c.Context()
		params := make(map[string]string)
		for _, name := range c.Route().Params {
			params[name] = strings.Clone(c.Params(name)) // fiber reuses its strings
		}
		return adaptor.HTTPHandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r = r.WithContext(ctx)
			for name, value := range params {
				r.SetPathValue(name, value)
			}
			h.ServeHTTP(w, r)
		})(c)
	}
}

func fiberAuthenticate(c fiber.Ctx) error {
	account, ok := accountsByToken[c.Get("Authorization")]
	if !ok {
		return fiber.ErrUnauthorized
	}
	c.SetContext(withAccount(c.Context(), account))
	return c.Next()
}

// fiberPayments locks in the handler, because all of fiber's middleware is outside Idempotency.
func fiberPayments(client *holdfast.Client, once holdfasthttp.Middleware, charge func(context.Context) error) *fiber.App {
	pay := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hold, err := client.Lock("order:"+r.PathValue("id")).Lock(r.Context(), holdfast.Wait(maxWait))
		if err != nil {
			http.Error(w, "try again later", http.StatusLocked) // nothing has changed yet
			return
		}
		defer hold.Unlock(r.Context())
		switch err := charge(hold.Context()); {
		case errors.Is(err, errDeclined):
			http.Error(w, "declined", http.StatusPaymentRequired)
		case err != nil:
			http.Error(w, "the outcome is unknown", http.StatusInternalServerError)
		default:
			w.WriteHeader(http.StatusCreated)
			fmt.Fprint(w, "paid")
		}
	})
	app := fiber.New(fiber.Config{DisablePreParseMultipartForm: true})
	app.Post("/orders/:id", fiberAuthenticate, fiberHandler(once(pay)))
	return app
}

func Example_fiberIdempotency() {
	server := must(holdfasttest.Start())
	defer server.Close()
	client := server.Client()

	once := must(holdfasthttp.Idempotency(client, onceConfig))
	payAndRetry(adaptor.FiberApp(fiberPayments(client, once, charge)))
	// Output:
	// charging ann
	// 201 paid replayed: false
	// 201 paid replayed: true
	// charging bob
	// 402 declined replayed: false
	// 402 declined replayed: true
}
