package holdfasthttp

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/result"
)

// IdempotencyConfig configures [Idempotency]. Caller is required.
type IdempotencyConfig struct {
	// Caller returns the account of an authenticated request. Callers never see each other's responses. Don't return a
	// credential such as the Authorization field, because a retry with a renewed token would run the handler again. Return
	// a constant only if all callers may see each other's responses. An empty string causes a warning, because it usually
	// means that authentication hasn't run yet, or hasn't put the account into the request's context.
	Caller func(*http.Request) string
	// Required refuses POST and PATCH requests without a key. By default they are served as usual.
	Required bool
	// Keep is how long a response is stored. The default is 24 hours.
	Keep time.Duration
	// MaxRequestBytes limits the body of a request with a key. The default is 1 MiB.
	MaxRequestBytes int64
	// MaxResponseBytes limits the body and header of a stored response. The default is 1 MiB.
	MaxResponseBytes int64
	// Retryable reports whether a status means that the request had no effect. Such a response is not stored, so a retry
	// runs the handler again. By default every response is stored, errors too, because a 503 may follow a side effect.
	// The first 423, 429, 503 or 504 that is stored then causes a warning. Return true only for a status that is sent
	// before anything has changed, or after a rollback, such as 423 for a lock that wasn't acquired. 503 is rarely safe:
	// http.TimeoutHandler, the timeouts of frameworks and failed gRPC calls can cause it after a side effect.
	Retryable func(status int) bool
	// Log receives the failures to check a key, at most one per second, every response that was refused by Redis or whose
	// lock was lost, and warnings about this configuration and its use, each once. The default is slog.Default. If Redis just
	// doesn't confirm a response, the client keeps trying, and logs a failure itself.
	Log *slog.Logger
}

const (
	defaultKeep     = 24 * time.Hour
	defaultMaxBytes = 1 << 20
)

// Idempotency returns middleware that runs the handler once for all requests with the same Idempotency-Key, caller,
// method and path. Later requests get the stored status, header and body, with Idempotent-Replayed: true. Responses are
// stored unencrypted. GET, HEAD, OPTIONS and TRACE are served as usual. The path is the one that the client sent. If
// you distinguish hosts other than by the pattern of a [http.ServeMux], include the host in Caller.
//
// The handler runs again if no response is stored: after a panic, a crash, a lost lock or a Retryable status, and after
// Keep has passed or Redis has lost its data. It also runs again if it has returned without a response after its
// context had ended, for example at the request's deadline or after Shutdown. So a handler that may have changed
// something must reply with 500 instead. Stop the HTTP server before Shutdown, which waits only one command timeout for
// a handler's response. Where a second run is unacceptable, also record the key in the handler's transaction.
//
// The handler must write its whole response to the writer that it is given, before it returns. If it writes nothing and
// its context hasn't ended, an empty 200 is stored, with a warning. The usual adapters of web frameworks cause that, so
// use those in the [guide to frameworks].
//
// If Redis fails after the handler has run, the caller still gets the handler's response, but up to the command timeout
// later. The holdfast client keeps trying to store the response in the background, for at most a lease.
//
// The handler's context keeps the request's deadline. It is canceled if the lock is lost or the holdfast client shuts
// down, but not when the HTTP client disconnects. The response is buffered, so the handler can't flush, hijack or send
// a 1xx status. Header fields that outer middleware has set aren't stored, so a replay has the values that it sets for
// the retry. A field that it sets on its own writer while the handler runs, as gin-contrib/sessions does with its
// cookie, is only in the first response.
//
// Acquire locks and permits inside Idempotency, not in outer middleware. The handler's context isn't canceled if an
// outer lock or permit is lost, or its AtMost passes, so the handler would go on without it. An outer lock causes a
// warning, but an outer permit doesn't.
//
// Following [The Idempotency-Key HTTP Header Field], a request gets:
//
//   - 400 if the key is required and missing, or isn't one value of 1 to 255 printable ASCII characters.
//   - 409 while the first request is running.
//   - 410 if the first response exceeded MaxResponseBytes. The first caller got that response, and the handler doesn't
//     run again.
//   - 413 if the body exceeds MaxRequestBytes.
//   - 422 if the first request had another query or body. The bytes are compared, so a client must not re-encode its
//     JSON.
//   - 500 if outer middleware has consumed the body, unless it has restored the body or parsed it as a form without
//     files. If the body is only shorter than its Content-Length, or is empty and of unknown length, the first request
//     runs and its retries get 500. A partly read chunked body isn't detected.
//   - 503 if Redis fails before the handler runs, or if the handler returns no response after its context has ended.
//
// Idempotency returns ErrInvalid if client is nil or the configuration is invalid.
//
// [The Idempotency-Key HTTP Header Field]: https://datatracker.ietf.org/doc/draft-ietf-httpapi-idempotency-key-header/
// [guide to frameworks]: https://github.com/holdfast-go/holdfast/blob/main/docs/guide/frameworks.md
func Idempotency(client *holdfast.Client, cfg IdempotencyConfig) (Middleware, error) {
	cfg.Keep = cmp.Or(cfg.Keep, defaultKeep)
	cfg.MaxRequestBytes, cfg.MaxResponseBytes = cmp.Or(cfg.MaxRequestBytes, defaultMaxBytes), cmp.Or(cfg.MaxResponseBytes, defaultMaxBytes)
	switch {
	case client == nil || cfg.Caller == nil:
		return nil, errs.Invalid("Idempotency needs a client and a Caller function")
	case cfg.Keep < time.Millisecond:
		return nil, errs.Invalid("Idempotency: Keep (%v) must be at least a millisecond: is a unit missing, as in 24*time.Hour?", cfg.Keep)
	case cfg.MaxRequestBytes < 0 || cfg.MaxResponseBytes < 0:
		return nil, errs.Invalid("Idempotency: MaxRequestBytes and MaxResponseBytes must not be negative")
	}
	result.ServicesOf(client).Setup.CheckUnitTo(cfg.Log, core.KeepTime, cfg.Keep)
	failures, mistakes := &failureLog{log: cfg.Log}, &mistakeLog{log: cfg.Log}
	return func(next http.Handler) http.Handler { return &idempotency{client, cfg, failures, mistakes, next} }, nil
}

type idempotency struct {
	client   *holdfast.Client
	cfg      IdempotencyConfig
	failures *failureLog
	mistakes *mistakeLog
	next     http.Handler
}

func (m *idempotency) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	values := r.Header.Values("Idempotency-Key")
	key, isValid := parseKey(values)
	switch {
	case isSafe(r.Method), len(values) == 0 && !m.needsKey(r.Method):
		m.next.ServeHTTP(w, r)
	case len(values) == 0:
		refuse(w, http.StatusBadRequest, "This request needs an Idempotency-Key. Send a unique value, such as a UUID.")
	case !isValid:
		refuse(w, http.StatusBadRequest, fmt.Sprintf("Send one Idempotency-Key of 1 to %d printable ASCII characters. A quoted key and its parameters must be a valid structured field.", maxKeyLength))
	default:
		if body, ok := m.readBody(w, r); ok {
			m.serveOnce(w, r, key, body)
		}
	}
}

func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions || method == http.MethodTrace
}

func (m *idempotency) needsKey(method string) bool {
	return m.cfg.Required && (method == http.MethodPost || method == http.MethodPatch)
}

// readBody returns the request's body. If it can't, it replies and returns false.
func (m *idempotency) readBody(w http.ResponseWriter, r *http.Request) ([]byte, bool) {
	if r.Body == nil {
		return nil, true
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, m.cfg.MaxRequestBytes))
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		refuse(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("Send a body of at most %d bytes.", tooLarge.Limit))
	} else if err != nil {
		refuse(w, http.StatusBadRequest, "The body could not be read. Retry the request.")
	}
	return body, err == nil
}
