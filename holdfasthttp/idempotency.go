package holdfasthttp

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
)

// IdempotencyConfig configures [Idempotency]. Caller is required.
type IdempotencyConfig struct {
	// Caller returns the account of an authenticated request. Callers never see each other's responses. Don't return a
	// credential such as the Authorization field, because a retry with a renewed token would run the handler again. Return
	// a constant only if all callers may see each other's responses. If Caller returns an empty string, the request gets 500.
	//
	// A key applies to the path that the client sent. If you distinguish hosts other than by the pattern of a
	// [http.ServeMux], include the host in the result.
	Caller func(*http.Request) string
	// Required refuses POST and PATCH requests without a key. By default they are served as usual.
	Required bool
	// Keep is how long a response is stored, and how long an unknown outcome lasts. The default is 24 hours.
	Keep time.Duration
	// MaxRequestBytes limits the body of a request with a key. The default is 1 MiB.
	MaxRequestBytes int64
	// MaxResponseBytes limits the body and header of a stored response. The default is 1 MiB.
	MaxResponseBytes int64
	// Retryable reports whether a status means that the request had no effect. Such a response is not stored, so a retry
	// runs the handler again. By default every response is stored, errors too. Return true only for a status that is never
	// sent after an effect, such as 423 for a lock that wasn't acquired. 503 is rarely safe: http.TimeoutHandler, the
	// timeouts of frameworks and failed gRPC calls can cause it after a charge.
	//
	// If 500 is Retryable, the handler may run twice, as with Client.Idempotent: after it has left no response, and if a
	// retry arrives after its lock is lost and before its response is stored.
	Retryable func(status int) bool
	// Log receives the failures to check a key, at most one per second, and each key whose outcome is unknown, at most once a
	// minute. That record has the request's context and its Idempotency-Key. The default is slog.Default.
	Log *slog.Logger
}

const (
	defaultKeep     = 24 * time.Hour
	defaultMaxBytes = 1 << 20
)

// Idempotency returns middleware that runs the handler at most once for all requests with the same Idempotency-Key,
// caller, method and path. GET, HEAD, OPTIONS and TRACE are served as usual.
//
// The first request locks its key and runs the handler. The handler's context keeps the request's deadline, but isn't
// canceled when the HTTP client disconnects. It is canceled if the key's lock is lost, a lock or permit of outer
// middleware ends, or the holdfast client's Shutdown has waited for up to 10 s.
//
// The handler must call Write or WriteHeader before it returns, on the writer that it is given. The usual adapters of
// web frameworks don't, so use those in the [guide to frameworks]. The response is buffered, so the handler can't
// flush, hijack or send a 1xx status.
//
// The response is stored unencrypted, and without cookies or the header fields that outer middleware sets. If Redis
// fails then, the caller still gets the response, up to the command timeout later. The holdfast client keeps trying to
// store it, as [holdfast.Result] describes.
//
// Later requests get the stored status, header and body, with Idempotent-Replayed: true. If the handler has left no
// response, as after a panic or a crash, they get 500, "outcome unknown". The package comment lists the other refusals.
//
// The handler runs again only after a Retryable status, after Keep has passed, or if Redis has lost its data. The
// refusal of an inner [RateLimit] isn't stored either, so no effect may precede that. Stop the HTTP server before Shutdown.
//
// Idempotency returns ErrInvalid if client is nil or the configuration is invalid.
//
// [guide to frameworks]: https://github.com/holdfast-go/holdfast/blob/main/docs/guide/frameworks.md
func Idempotency(client *holdfast.Client, cfg IdempotencyConfig) (Middleware, error) {
	cfg.Keep = cmp.Or(cfg.Keep, defaultKeep)
	cfg.MaxRequestBytes, cfg.MaxResponseBytes = cmp.Or(cfg.MaxRequestBytes, defaultMaxBytes), cmp.Or(cfg.MaxResponseBytes, defaultMaxBytes)
	switch {
	case client == nil || cfg.Caller == nil:
		return nil, errs.Invalid("Idempotency needs a client and a Caller function")
	case cfg.Keep < time.Millisecond:
		return nil, errs.Invalid("Idempotency: Keep (%v) must be at least a millisecond: is a unit missing, as in 24*time.Hour?", cfg.Keep)
	case slip.MissingUnit(cfg.Keep) != "":
		return nil, errs.Invalid("Idempotency: Keep %s", slip.MissingUnit(cfg.Keep))
	case cfg.MaxRequestBytes < 0 || cfg.MaxResponseBytes < 0:
		return nil, errs.Invalid("Idempotency: MaxRequestBytes and MaxResponseBytes must not be negative")
	}
	core.ServicesOf(client).Notify.Setup.CheckUnitTo(cfg.Log, notify.KeepTime, cfg.Keep)
	shared := idempotency{
		client: client, cfg: cfg, mayRepeat: cfg.Retryable != nil && cfg.Retryable(http.StatusInternalServerError),
		failures: &failureLog{log: cfg.Log}, unknowns: &nameLimit{}, storedFailure: &sync.Once{},
	}
	return func(next http.Handler) http.Handler {
		m := shared
		m.next = next
		return &m
	}, nil
}

type idempotency struct {
	client *holdfast.Client
	cfg    IdempotencyConfig
	// mayRepeat means that the handler may run again after it has left no response, so no marker is stored.
	mayRepeat     bool
	failures      *failureLog // to check a key
	unknowns      *nameLimit  // of the records about an unknown outcome
	storedFailure *sync.Once
	next          http.Handler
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
