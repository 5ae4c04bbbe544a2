package frameworks_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"mime/multipart"
	"net/http"
	"strconv"
	"testing"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	recoverer "github.com/gofiber/fiber/v3/middleware/recover"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

func fiberService(handler http.HandlerFunc) service {
	return func(t *testing.T, once holdfasthttp.Middleware, count func()) string {
		var h http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			count()
			handler(w, r)
		})
		if once != nil {
			h = once(h)
		}
		app := fiber.New()
		app.Server().Logger = log.New(io.Discard, "", 0)
		app.Post("/orders/:id", recoverer.New(), fiberAuthenticate, fiberHandler(h))
		return listenFiber(t, app)
	}
}

func TestFiberRepliesAsWithoutTheMiddleware(t *testing.T) {
	replyWith := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "failed", status) }
	}
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		want    outcome
	}{
		"a body": {func(w http.ResponseWriter, r *http.Request) {
			assert.Equal(t, "ann 42", accountIn(r.Context())+" "+r.PathValue("id"))
			body, err := io.ReadAll(r.Body)
			http.SetCookie(w, &http.Cookie{Name: "cart", Value: "1"})
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintln(w, string(body), err)
		}, outcome{201, 1}},
		"402":        {replyWith(http.StatusPaymentRequired), outcome{402, 1}},
		"503":        {replyWith(http.StatusServiceUnavailable), outcome{503, 1}},
		"423":        {replyWith(http.StatusLocked), outcome{423, 2}},
		"only a 204": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }, outcome{204, 1}},
		"a redirect": {http.RedirectHandler("/receipt", http.StatusSeeOther).ServeHTTP, outcome{303, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			requireSameReplies(t, fiberService(c.handler), http.MethodPost, "/orders/42", c.want)
		})
	}
	t.Run("a panic", func(t *testing.T) {
		requireUnknownOutcome(t, fiberService(func(http.ResponseWriter, *http.Request) { panic("broken") }), http.StatusInternalServerError)
	})
}

func TestFibersOwnAdapterTurnsNoDeclineIntoASuccess(t *testing.T) {
	requireUnknownOutcome(t, func(t *testing.T, once holdfasthttp.Middleware, count func()) string {
		app := fiber.New()
		if once != nil {
			app.Use(adaptor.HTTPMiddleware(func(next http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					once(next).ServeHTTP(w, r.WithContext(withAccount(r.Context(), "ann")))
				})
			}))
		}
		app.Post("/orders/:id", func(fiber.Ctx) error {
			count()
			return fiber.NewError(http.StatusPaymentRequired, "declined")
		})
		return listenFiber(t, app)
	}, http.StatusPaymentRequired)
}

// With 50 fields, two random orders are never the same.
func TestFiberReplaysAMultipartForm(t *testing.T) {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	for i := range 50 {
		require.NoError(t, form.WriteField(strconv.Itoa(i), "value"))
	}
	require.NoError(t, form.Close())
	client := holdfasttest.New(t)
	url := listenFiber(t, fiberPayments(client, quietOnce(t, client), func(context.Context) error { return nil }))
	for range 3 {
		request := annsRequest(t, http.MethodPost, url+"/orders/42", body.String())
		request.Header.Set("Content-Type", form.FormDataContentType())
		got, _ := roundTrip(t, request)
		require.Equal(t, http.StatusCreated, got.status)
	}
}
