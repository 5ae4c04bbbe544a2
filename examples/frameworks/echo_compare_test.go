package frameworks_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/labstack/echo/v5"
	"github.com/labstack/echo/v5/middleware"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// echoService returns a service with the middleware outer before the adapter.
func echoService(handler echo.HandlerFunc, outer ...echo.MiddlewareFunc) service {
	return func(t *testing.T, once holdfasthttp.Middleware, count func()) string {
		e := echo.New()
		e.Logger = slog.New(slog.DiscardHandler)
		e.Use(middleware.Recover(), middleware.Secure(), echoAuthenticate)
		e.Use(outer...)
		if once != nil {
			e.Use(echoMiddleware(once))
		}
		e.Match([]string{http.MethodPost, http.MethodGet}, "/orders/:id", func(c *echo.Context) error {
			count()
			return handler(c)
		})
		return listen(t, e)
	}
}

func TestEchoRepliesAsWithoutTheMiddleware(t *testing.T) {
	for name, c := range map[string]struct {
		handler echo.HandlerFunc
		want    outcome
	}{
		"JSON": {func(c *echo.Context) error {
			var payment struct{ Amount int }
			if err := c.Bind(&payment); err != nil {
				return err
			}
			c.SetCookie(&http.Cookie{Name: "cart", Value: "1"})
			return c.JSON(http.StatusCreated, fmt.Sprint(c.Param("id"), " ", payment.Amount))
		}, outcome{201, 1}},
		"402":           {func(*echo.Context) error { return echo.NewHTTPError(402, "declined") }, outcome{402, 1}},
		"503":           {func(*echo.Context) error { return echo.ErrServiceUnavailable }, outcome{503, 1}},
		"423":           {func(*echo.Context) error { return echo.NewHTTPError(423, "busy") }, outcome{423, 2}},
		"another error": {func(*echo.Context) error { return errDeclined }, outcome{500, 1}},
		"a late error":  {func(c *echo.Context) error { return errors.Join(c.String(201, "paid"), errDeclined) }, outcome{201, 1}},
		"only a 200":    {func(c *echo.Context) error { return c.NoContent(200) }, outcome{200, 1}},
		"only a 204":    {func(c *echo.Context) error { return c.NoContent(204) }, outcome{204, 1}},
		"a redirect":    {func(c *echo.Context) error { return c.Redirect(303, "/receipt") }, outcome{303, 1}},
		"nothing":       {func(*echo.Context) error { return nil }, outcome{200, 1}},
		"a flush": {func(c *echo.Context) error {
			return errors.Join(c.String(200, "step 1"), http.NewResponseController(c.Response()).Flush())
		}, outcome{200, 1}},
		"a write deadline": {func(c *echo.Context) error {
			return c.String(200, fmt.Sprint(http.NewResponseController(c.Response()).SetWriteDeadline(time.Time{})))
		}, outcome{200, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			requireSameReplies(t, echoService(c.handler), http.MethodPost, "/orders/42", c.want)
		})
	}
	t.Run("a panic", func(t *testing.T) {
		requireUnknownOutcome(t, echoService(func(*echo.Context) error { panic("broken") }), http.StatusInternalServerError)
	})
	t.Run("a websocket handshake", func(t *testing.T) {
		requireSameReplies(t, echoService(func(c *echo.Context) error {
			c.Response().WriteHeader(http.StatusSwitchingProtocols)
			conn, _, err := http.NewResponseController(c.Response()).Hijack()
			if err != nil {
				return err
			}
			return conn.Close()
		}), http.MethodGet, "/orders/42", outcome{101, 2})
	})
}

func TestEchosOwnAdapterTurnsNoDeclineIntoASuccess(t *testing.T) {
	requireUnknownOutcome(t, func(t *testing.T, once holdfasthttp.Middleware, count func()) string {
		var adapter []echo.MiddlewareFunc
		if once != nil {
			adapter = append(adapter, echo.WrapMiddleware(once))
		}
		return echoService(func(*echo.Context) error { return echo.NewHTTPError(402, "declined") }, adapter...)(t, nil, count)
	}, http.StatusPaymentRequired)
}

func TestEchoUnknownRouteRepliesAsWithoutTheMiddleware(t *testing.T) {
	start := echoService(nil)
	control, _ := send(t, http.MethodPost, start(t, nil, func() {})+"/unknown")
	require.Equal(t, http.StatusNotFound, control.status)
	url := start(t, quietOnce(t, holdfasttest.New(t)), func() {})
	for range 2 {
		got, _ := send(t, http.MethodPost, url+"/unknown")
		require.Equal(t, control, got)
	}
}

func TestEchoOuterMiddlewareSeesTheError(t *testing.T) {
	seen := make(chan string, 1)
	outer := func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c *echo.Context) error {
			request := c.Request()
			err := next(c)
			seen <- fmt.Sprint(err, " ", c.Request() == request)
			return err
		}
	}
	url := echoService(func(*echo.Context) error { return errDeclined }, outer)(t, quietOnce(t, holdfasttest.New(t)), func() {})
	send(t, http.MethodPost, url+"/orders/42")
	require.Equal(t, "declined true", <-seen)
}

func TestEchoStreamsWhatIsNotRecorded(t *testing.T) {
	received := make(chan struct{})
	url := echoService(func(c *echo.Context) error {
		c.Response().WriteHeader(http.StatusOK)
		err := http.NewResponseController(c.Response()).Flush()
		<-received
		return err
	})(t, quietOnce(t, holdfasttest.New(t)), func() {})
	response, err := http.DefaultTransport.RoundTrip(annsRequest(t, http.MethodGet, url+"/orders/42", "")) // blocks until the flush
	close(received)
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
}
