package frameworks_test

import (
	"context"
	"errors"
	"net/http"

	"github.com/labstack/echo/v5"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// echoMiddleware runs m, such as Idempotency or RateLimit, around an echo 5 handler. Unlike echo.WrapMiddleware, it
// renders the handler's error while Idempotency still records the response.
//
// Register middleware that maps or renders errors after this one. Outer middleware still gets the error, so echo calls
// HTTPErrorHandler for it again. Your own HTTPErrorHandler must therefore return if the response is Committed, as the
// default does. Otherwise the body is sent twice.
//
// Begin and commit a transaction in the handler, inside the lock and before you write the response. With transaction
// middleware, a success would be stored although its commit fails.
//
// For echo 4, make three changes:
//
//   - The type of c is echo.Context.
//   - The second argument of echo.NewResponse is c.Echo().
//   - Call c.Error(err) instead of HTTPErrorHandler.
func echoMiddleware(m holdfasthttp.Middleware) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c *echo.Context) (err error) {
			request, writer := c.Request(), c.Response()
			m(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if w == writer && r == request { // nothing is recorded, so streams and websockets keep echo's writer
					err = next(c)
					return
				}
				defer c.SetRequest(request)
				defer c.SetResponse(writer)
				c.SetRequest(r)
				response := echo.NewResponse(bufferedWriter{w}, c.Logger())
				c.SetResponse(response)
				if err = next(c); err != nil {
					c.Echo().HTTPErrorHandler(c, err)
				} else if !response.Committed && r.Context().Err() == nil { // an interrupted handler's silence is no 200
					response.WriteHeader(http.StatusOK)
				}
			})).ServeHTTP(writer, request)
			return err // for outer loggers
		}
	}
}

// bufferedWriter ignores Flush. Echo panics if its writer can't flush.
type bufferedWriter struct{ http.ResponseWriter }

func (w bufferedWriter) Flush()                      {}
func (w bufferedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter } // for http.ResponseController

func echoAuthenticate(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c *echo.Context) error {
		r := c.Request()
		account, ok := accountsByToken[r.Header.Get("Authorization")]
		if !ok {
			return echo.ErrUnauthorized
		}
		c.SetRequest(r.WithContext(withAccount(r.Context(), account)))
		return next(c)
	}
}

// echoPayments authenticates first, then applies Idempotency, and locks last.
func echoPayments(client *holdfast.Client, once holdfasthttp.Middleware, charge func(context.Context) error) *echo.Echo {
	e := echo.New()
	e.POST("/orders/:id", func(c *echo.Context) error {
		ctx := c.Request().Context()
		hold, err := client.Lock("order:"+c.Param("id")).Lock(ctx, holdfast.Wait(maxWait))
		if err != nil {
			return echo.NewHTTPError(http.StatusLocked, "try again later") // nothing has changed yet
		}
		defer hold.Unlock(ctx)
		switch err := charge(hold.Context()); {
		case errors.Is(err, errDeclined):
			return echo.NewHTTPError(http.StatusPaymentRequired, "declined")
		case err != nil: // also if the context has ended; echo replies with 500
			return err
		}
		return c.String(http.StatusCreated, "paid")
	}, echoAuthenticate, echoMiddleware(once))
	return e
}

func Example_echoIdempotency() {
	server := must(holdfasttest.Start())
	defer server.Close()
	client := server.Client()

	once := must(holdfasthttp.Idempotency(client, onceConfig))
	payAndRetry(echoPayments(client, once, charge))
	// Output:
	// charging ann
	// 201 paid replayed: false
	// 201 paid replayed: true
	// charging bob
	// 402 {"message":"declined"} replayed: false
	// 402 {"message":"declined"} replayed: true
}
