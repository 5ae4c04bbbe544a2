// Package holdfasthttp provides net/http middleware whose state is in Redis, so it works across servers:
//
//   - [RateLimit] limits the requests per key. It sends the header fields of draft-ietf-httpapi-ratelimit-headers.
//   - [Idempotency] runs a request once and replays its response, as draft-ietf-httpapi-idempotency-key-header describes.
//
// Put CORS outermost, then authentication, then RateLimit, then Idempotency. A preflight has no credentials, so outside
// CORS, RateLimit counts all preflights under the empty key, and its refusals block every account's browser.
//
// The body of a refusal is a JSON problem details object (RFC 9457). It never contains text from the request or from a
// Redis error. Keys reach Redis only as digests. The log has an Idempotency-Key in clear if its request's outcome is
// unknown, so redact the attribute idempotency_key if keys are secrets.
//
// # The header fields of RateLimit
//
// Unless Redis has failed, each response lists the key's limits as in draft 12 of [RateLimit header fields for HTTP]:
//
//	RateLimit-Policy: "second";q=10;w=1, "day";q=100000;w=86400
//	RateLimit: "second";a=49;w=1, "day";a=99999;w=30512
//
// The policy allows q requests in w seconds, and a are available for the next w seconds. Earlier drafts call these two
// parameters of the RateLimit field r and t, so a client that follows such a draft can't read them. With a burst, a may
// exceed q. Other periods are scaled to whole seconds, so 10 requests per 100 ms are q=100;w=1, and clients must space
// their requests to get that rate.
//
// # RateLimit without Redis
//
// While Redis fails, a key that was already over its limit is still refused until its Retry-After, but only while it
// keeps sending requests to this process. A pause of 200 ms ends the refusal.
//
// Unless FailClosed is set, each process counts the other requests in fixed windows. A window is as long as the limit's
// period, but 20 hours for a Day and 27 days for a Month. The counts start at zero, also for changed limits. They are
// dropped when Redis admits a request of the key, or has worked for ten minutes. They aren't added to the counts in
// Redis, but a check that has timed out may still run there.
//
// The middleware keeps at most 100,000 counts, one for each key and limit. Beyond that, a new key evicts the least
// recently used key, whose counts start again at zero.
//
// # The refusals of Idempotency
//
// Following [The Idempotency-Key HTTP Header Field], a request gets:
//
//   - 400 if the key is required and missing, or isn't one value of 1 to 255 printable ASCII characters. A repetition of
//     one key, on several lines or as in "K, K", counts as that key.
//   - 409 and Retry-After while the first request is running.
//   - 410 if the first response exceeded MaxResponseBytes. The first caller got that response, and the handler doesn't
//     run again.
//   - 413 if the body exceeds MaxRequestBytes.
//   - 422 if the first request had another query or body. The bytes are compared, so a client must not re-encode its
//     JSON.
//   - 500 if the outcome of the first request is unknown.
//   - 500 if no response is stored, and Redis has evicted keys and may do so again. See [holdfast.WithoutEvictionCheck].
//   - 500 if outer middleware has consumed the body, unless it has restored the body or parsed it as a form without
//     files. If the body is only shorter than its Content-Length, or is empty and of unknown length, the first request
//     runs and its retries get 500. A partly read chunked body isn't detected.
//   - 503 if Redis fails before the handler runs.
//
// [RateLimit header fields for HTTP]: https://datatracker.ietf.org/doc/draft-ietf-httpapi-ratelimit-headers/
// [The Idempotency-Key HTTP Header Field]: https://datatracker.ietf.org/doc/draft-ietf-httpapi-idempotency-key-header/
package holdfasthttp

import "net/http"

// Middleware wraps a handler.
type Middleware = func(http.Handler) http.Handler
