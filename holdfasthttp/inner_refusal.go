package holdfasthttp

import (
	"context"
	"net/http"
	"sync/atomic"
)

// innerRefusal records that a RateLimit inside Idempotency has refused a request. The handler hasn't run then, so that response
// isn't stored.
type innerRefusal struct {
	status atomic.Int64 // of the latest refusal
	// hasServed means that a copy of the request has passed every RateLimit, as the first item of a batch may.
	hasServed atomic.Bool
	running   atomic.Int64 // copies that a RateLimit has admitted, and that haven't returned
}

// innerRefusalKey is the context key of an innerRefusal. It is the request's Idempotency-Key, so another request that the
// handler serves with its own context doesn't count.
type innerRefusalKey string

func innerRefusalKeyOf(r *http.Request) innerRefusalKey {
	return innerRefusalKey(r.Header.Get("Idempotency-Key"))
}

// withInnerRefusal returns the innerRefusal of a request, and a context that has it. Nested middleware shares one.
func withInnerRefusal(r *http.Request) (context.Context, *innerRefusal) {
	ctx, key := r.Context(), innerRefusalKeyOf(r)
	if outer, ok := ctx.Value(key).(*innerRefusal); ok {
		return ctx, outer
	}
	own := &innerRefusal{}
	return context.WithValue(ctx, key, own), own
}

// serveUnlessRefused calls next unless status is that of a refusal, and tells an Idempotency around r.
func serveUnlessRefused(status int, next http.Handler, w http.ResponseWriter, r *http.Request) {
	f, isInside := r.Context().Value(innerRefusalKeyOf(r)).(*innerRefusal)
	switch {
	case !isInside && status == 0:
		next.ServeHTTP(w, r)
	case !isInside:
	case status != 0:
		f.status.Store(int64(status))
	default:
		f.serve(next, w, r)
	}
}

// serve calls next for a request that a RateLimit has admitted. A further RateLimit may still refuse it.
func (f *innerRefusal) serve(next http.Handler, w http.ResponseWriter, r *http.Request) {
	var further innerRefusal
	admitted := r.WithContext(context.WithValue(r.Context(), innerRefusalKeyOf(r), &further))
	f.running.Add(1)
	defer func() {
		defer f.running.Add(-1)
		if status := further.status.Load(); status != 0 && further.is(int(status)) {
			f.status.Store(status)
		} else {
			f.hasServed.Store(true)
		}
		if admitted.Pattern != r.Pattern || admitted.MultipartForm != r.MultipartForm { // see exchange.callHandler
			r.Pattern, r.MultipartForm = admitted.Pattern, admitted.MultipartForm
		}
	}()
	next.ServeHTTP(w, admitted)
}

// is reports whether a response is only the refusal.
func (f *innerRefusal) is(status int) bool {
	return f.status.Load() == int64(status) && f.running.Load() == 0 && !f.hasServed.Load()
}
