package frameworks_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// ginService returns a service with the middleware outer before the adapter, and the handlers inner after it.
func ginService(outer gin.HandlerFunc, inner ...gin.HandlerFunc) service {
	return func(t *testing.T, once holdfasthttp.Middleware, count func()) string {
		gin.SetMode(gin.ReleaseMode)
		router := gin.New()
		router.HandleMethodNotAllowed = true
		router.Use(gin.RecoveryWithWriter(io.Discard), ginAuthenticate, outer)
		if once != nil {
			router.Use(ginMiddleware(once))
		}
		router.Group("/orders/:id", func(*gin.Context) { count() }).Match([]string{http.MethodPost, http.MethodGet}, "", inner...)
		return listen(t, router)
	}
}

func ginOuterField(c *gin.Context) { c.Header("Request-Id", "7") }

func ginRenderErrors(c *gin.Context) {
	c.Next()
	if len(c.Errors) > 0 {
		c.JSON(http.StatusPaymentRequired, c.Errors.JSON())
	}
}

func ginFail(c *gin.Context) { c.Errors = append(c.Errors, &gin.Error{Err: errDeclined}) } // as c.Error does

func TestGinRepliesAsWithoutTheMiddleware(t *testing.T) {
	for name, c := range map[string]struct {
		handler gin.HandlerFunc
		want    outcome
	}{
		"JSON": {func(c *gin.Context) {
			var payment struct{ Amount int }
			assert.NoError(t, c.ShouldBindJSON(&payment))
			c.SetCookieData(&http.Cookie{Name: "cart", Value: "1"})
			c.JSON(http.StatusCreated, gin.H{"order": c.Param("id"), "amount": payment.Amount})
		}, outcome{201, 1}},
		"402":                     {func(c *gin.Context) { c.AbortWithStatusJSON(402, gin.H{"error": "declined"}) }, outcome{402, 1}},
		"503":                     {func(c *gin.Context) { c.AbortWithStatus(503) }, outcome{503, 1}},
		"423":                     {func(c *gin.Context) { c.AbortWithStatus(423) }, outcome{423, 2}},
		"only a 200":              {func(c *gin.Context) { c.Status(200) }, outcome{200, 1}},
		"only a 204":              {func(c *gin.Context) { c.Status(204) }, outcome{204, 1}},
		"a redirect":              {func(c *gin.Context) { c.Redirect(303, "/receipt") }, outcome{303, 1}},
		"a late status":           {func(c *gin.Context) { c.Status(202); c.Header("Late", "1"); c.String(201, "paid") }, outcome{201, 1}},
		"a status after the body": {func(c *gin.Context) { c.String(201, "paid"); c.Status(500); fmt.Fprint(c.Writer, c.Writer.Status()) }, outcome{201, 1}},
		"nothing":                 {func(*gin.Context) {}, outcome{200, 1}},
		"an error":                {ginFail, outcome{402, 1}},
		"a flush": {func(c *gin.Context) {
			c.SSEvent("step", 1)
			c.Writer.Flush()
			c.SSEvent("step", 2)
		}, outcome{200, 1}},
		"the writer's state": {func(c *gin.Context) {
			before := fmt.Sprint(c.Writer.Written(), c.Writer.Size(), c.Writer.Status())
			c.String(201, before)
			fmt.Fprint(c.Writer, c.Writer.Written(), c.Writer.Size(), c.Writer.Status())
		}, outcome{201, 1}},
		"a write deadline": {func(c *gin.Context) {
			c.String(200, "%v", http.NewResponseController(c.Writer).SetWriteDeadline(time.Time{}))
		}, outcome{200, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			requireSameReplies(t, ginService(ginOuterField, ginRenderErrors, c.handler), http.MethodPost, "/orders/42", c.want)
		})
	}
	t.Run("a panic", func(t *testing.T) {
		requireUnknownOutcome(t, ginService(ginOuterField, func(*gin.Context) { panic("broken") }), http.StatusInternalServerError)
	})
	t.Run("a status of outer middleware", func(t *testing.T) {
		start := ginService(func(c *gin.Context) { c.Status(202) }, func(c *gin.Context) { fmt.Fprint(c.Writer, "queued") })
		requireSameReplies(t, start, http.MethodPost, "/orders/42", outcome{202, 1})
	})
	t.Run("a status and an error", func(t *testing.T) {
		start := ginService(ginOuterField, ginFail, func(c *gin.Context) { c.Status(402) })
		requireSameReplies(t, start, http.MethodPost, "/orders/42", outcome{402, 1})
	})
	t.Run("an unknown route", func(t *testing.T) {
		requireSameReplies(t, ginService(ginOuterField), http.MethodPost, "/unknown", outcome{404, 0})
	})
	t.Run("an unknown method", func(t *testing.T) {
		requireSameReplies(t, ginService(ginOuterField), http.MethodPut, "/orders/42", outcome{405, 0})
	})
	t.Run("a websocket handshake", func(t *testing.T) {
		requireSameReplies(t, ginService(ginOuterField, func(c *gin.Context) {
			c.Writer.WriteHeader(http.StatusSwitchingProtocols)
			c.Writer.WriteHeaderNow()
			conn, _, err := c.Writer.Hijack()
			if assert.NoError(t, err) {
				assert.NoError(t, conn.Close())
			}
		}), http.MethodGet, "/orders/42", outcome{101, 2})
	})
}

// Without the middleware, gin would reply with 200, or with what outer middleware makes of the error.
func TestGinErrorWithoutAResponseIsNoSuccess(t *testing.T) {
	url := ginService(ginOuterField, ginFail)(t, quietOnce(t, holdfasttest.New(t)), func() {})
	for range 2 {
		got, _ := send(t, http.MethodPost, url+"/orders/42")
		require.Equal(t, http.StatusInternalServerError, got.status)
	}
}

func TestGinOuterMiddlewareSeesTheOutcome(t *testing.T) {
	seen := make(chan string, 2)
	url := ginService(func(c *gin.Context) {
		request := c.Request
		c.Next()
		isDeclined := len(c.Errors) > 0 && errors.Is(c.Errors.Last(), errDeclined)
		seen <- fmt.Sprint(c.Writer.Status(), c.IsAborted(), isDeclined, c.Request == request)
	}, ginRenderErrors, ginFail)(t, quietOnce(t, holdfasttest.New(t)), func() {})
	for _, want := range []string{"402 false true true", "402 true false true"} {
		send(t, http.MethodPost, url+"/orders/42")
		require.Equal(t, want, <-seen)
	}
}

// Like gin-contrib/sessions, the outer middleware keeps its writer for a later Save.
func TestGinSessionIsOnlyInTheFirstReply(t *testing.T) {
	start := ginService(func(c *gin.Context) { c.Set("session", c.Writer) }, func(c *gin.Context) {
		http.SetCookie(c.MustGet("session").(gin.ResponseWriter), &http.Cookie{Name: "session", Value: "1"})
		c.String(http.StatusCreated, "paid")
	})
	control, _ := send(t, http.MethodPost, start(t, nil, func() {})+"/orders/42")
	require.Equal(t, "session=1", control.header.Get("Set-Cookie"))

	url := start(t, quietOnce(t, holdfasttest.New(t)), func() {}) + "/orders/42"
	first, _ := send(t, http.MethodPost, url)
	require.Equal(t, control, first)
	retry, _ := send(t, http.MethodPost, url)
	control.header.Del("Set-Cookie")
	require.Equal(t, control, retry)
}

func TestGinHandlerThatGivesUpWithoutAResponseIsNoSuccess(t *testing.T) {
	client := holdfasttest.New(t)
	url := ginService(ginOuterField, func(c *gin.Context) {
		_, err := client.Lock(client.Holds()[0].Name).ForceUnlock(t.Context()) // cancels the context, as a deadline does
		assert.NoError(t, err)
		<-c.Request.Context().Done()
	})(t, unloggedOnce(t, client), func() {})
	got, _ := send(t, http.MethodPost, url+"/orders/42")
	require.Equal(t, http.StatusInternalServerError, got.status)
}

// hungUpWriter is the writer of a client that has hung up.
type hungUpWriter struct{ gin.ResponseWriter }

func (hungUpWriter) CloseNotify() <-chan bool {
	gone := make(chan bool)
	close(gone)
	return gone
}

func TestGinStreamIsStoredWholeAfterAHangUp(t *testing.T) {
	url := ginService(func(c *gin.Context) { c.Writer = hungUpWriter{c.Writer} }, func(c *gin.Context) {
		c.Stream(func(w io.Writer) bool {
			fmt.Fprint(w, "the whole stream")
			return false
		})
	})(t, quietOnce(t, holdfasttest.New(t)), func() {})
	for range 2 {
		got, _ := send(t, http.MethodPost, url+"/orders/42")
		require.Equal(t, "the whole stream", got.body)
	}
}
