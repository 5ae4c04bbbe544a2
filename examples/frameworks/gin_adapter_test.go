package frameworks_test

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// ginMiddleware runs m, such as Idempotency or RateLimit, around the gin handlers after it. It doesn't run m for the
// handlers of NoRoute and NoMethod.
//
// Register middleware that renders c.Errors after this one. Idempotency can't store what outer middleware writes, so an
// error that still has no response becomes a 500. Register gin-contrib/timeout after this one and after
// ginLockOrder. Otherwise it reads c while they change it, and its 408 for a busy lock is stored.
func ginMiddleware(m holdfasthttp.Middleware) gin.HandlerFunc {
	return func(c *gin.Context) {
		if c.FullPath() == "" { // gin writes its 404 and 405 after all middleware has returned
			return
		}
		request, writer := c.Request, c.Writer
		defaultStatus := writer.Status()
		isServed := false
		m(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			isServed = true
			if w == writer && r == request { // nothing is recorded, so streams and websockets keep gin's writer
				c.Next()
				return
			}
			defer func() { c.Request, c.Writer = request, writer }()
			inner := &ginWriter{ResponseWriter: writer, to: w, defaultStatus: defaultStatus, size: notWritten}
			earlierErrors := len(c.Errors)
			c.Request, c.Writer = r, inner
			c.Next()
			if inner.status == 0 && len(c.Errors) > earlierErrors { // gin would send an empty 200
				inner.WriteHeader(http.StatusInternalServerError)
			}
			if inner.status != 0 || r.Context().Err() == nil { // gin writes its status too late; an interrupted handler's is no 200
				inner.WriteHeaderNow()
			}
		})).ServeHTTP(writer, request)
		if !isServed { // m has replied itself
			c.Abort()
		}
	}
}

// ginWriter sends a gin handler's response to the writer of net/http middleware. Like gin's own writer, it delays the
// status until the first write.
type ginWriter struct {
	gin.ResponseWriter
	to            http.ResponseWriter
	defaultStatus int // 200, unless outer middleware has called c.Status
	status        int // 0 until the handler sets it
	size          int // of the body, or notWritten
}

const notWritten = -1

func (w *ginWriter) Header() http.Header               { return w.to.Header() }
func (w *ginWriter) Unwrap() http.ResponseWriter       { return w.to } // for http.ResponseController
func (w *ginWriter) Status() int                       { return cmp.Or(w.status, w.defaultStatus) }
func (w *ginWriter) Size() int                         { return w.size }
func (w *ginWriter) Written() bool                     { return w.size != notWritten }
func (w *ginWriter) WriteString(s string) (int, error) { return w.Write([]byte(s)) }
func (w *ginWriter) Flush()                            { w.WriteHeaderNow() } // the response is buffered

// CloseNotify reports no hang-up, so that c.Stream stores a whole response for the retry. A stream must therefore end by
// itself.
func (w *ginWriter) CloseNotify() <-chan bool { return nil }

func (w *ginWriter) WriteHeader(status int) {
	if status > 0 && !w.Written() {
		w.status = status
	}
}

func (w *ginWriter) WriteHeaderNow() {
	if !w.Written() {
		w.size = 0
		w.status = w.Status()
		w.to.WriteHeader(w.status)
	}
}

func (w *ginWriter) Write(p []byte) (int, error) {
	w.WriteHeaderNow()
	n, err := w.to.Write(p)
	w.size += n
	return n, err
}

func ginAuthenticate(c *gin.Context) {
	account, ok := accountsByToken[c.GetHeader("Authorization")]
	if !ok {
		c.AbortWithStatus(http.StatusUnauthorized)
		return
	}
	c.Request = c.Request.WithContext(withAccount(c.Request.Context(), account))
}

// ginPayments authenticates first, then applies Idempotency, and locks last.
func ginPayments(client *holdfast.Client, once holdfasthttp.Middleware, charge func(context.Context) error) *gin.Engine {
	router := gin.New()
	router.POST("/orders/:id", ginAuthenticate, ginMiddleware(once), ginLockOrder(client, http.StatusLocked), func(c *gin.Context) {
		switch err := charge(c.Request.Context()); {
		case errors.Is(err, errDeclined):
			c.String(http.StatusPaymentRequired, "declined")
		case err != nil:
			c.String(http.StatusInternalServerError, "the outcome is unknown")
		default:
			c.String(http.StatusCreated, "paid")
		}
	})
	return router
}

func Example_ginIdempotency() {
	server := must(holdfasttest.Start())
	defer server.Close()
	client := server.Client()

	gin.SetMode(gin.ReleaseMode)
	once := must(holdfasthttp.Idempotency(client, onceConfig))
	payAndRetry(ginPayments(client, once, charge))
	// Output:
	// charging ann
	// 201 paid replayed: false
	// 201 paid replayed: true
	// charging bob
	// 402 declined replayed: false
	// 402 declined replayed: true
}
