// Package holdfasthttp provides net/http middleware whose state is in Redis, so it works across servers:
//
//   - [RateLimit] limits the requests per key. It sends the header fields of draft-ietf-httpapi-ratelimit-headers.
//   - [Idempotency] runs a request once and replays its response, as draft-ietf-httpapi-idempotency-key-header describes.
//
// Put authentication outermost, then RateLimit, then Idempotency.
//
// The body of a refusal is a JSON problem details object (RFC 9457). It never contains text from the request or from a
// Redis error. Keys reach Redis and the log only as digests, so they may be secrets.
package holdfasthttp

import "net/http"

// Middleware wraps a handler.
type Middleware = func(http.Handler) http.Handler
