package holdfasthttp

import (
	"context"
	"net/http"
	"sync/atomic"
)

// innerRefusal is the status with which a RateLimit inside Idempotency has refused a request, or 0. The handler hasn't run
// then, so that response isn't stored.
type innerRefusal struct{ status atomic.Int64 }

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

// noteRefusal tells an Idempotency around r that r is refused with status.
func noteRefusal(r *http.Request, status int) {
	if refusal, ok := r.Context().Value(innerRefusalKeyOf(r)).(*innerRefusal); ok {
		refusal.status.Store(int64(status))
	}
}

func (f *innerRefusal) is(status int) bool { return f.status.Load() == int64(status) }
