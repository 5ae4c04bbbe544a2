package holdfasthttp

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/feature/result"
)

const (
	stillRunning = "A request with this Idempotency-Key is still running. Retry later."
	// unknownOutcome is the log message for a marker that stays.
	unknownOutcome = "holdfast: the outcome of an idempotent request is unknown"
)

var errLeftMarker = errors.New("an earlier request left no response: it crashed, panicked, wrote nothing or lost its lock")

// markerFor returns what is stored under name while the handler runs. It is a complete response, because a release that doesn't
// know markers replays it.
func (x *exchange) markerFor(name string) *result.Marker {
	// OnLeft can run after the request has ended, when a framework may have reused its memory.
	logUnknown := x.unknownLogger(name)
	return &result.Marker{
		New: func() ([]byte, error) {
			body, err := json.Marshal(problem{http.StatusText(http.StatusConflict), http.StatusConflict, stillRunning})
			if err != nil {
				return nil, err
			}
			return x.encode(response{
				Status: http.StatusConflict,
				Header: http.Header{"Content-Type": {problemType}, "Retry-After": {"1"}},
				Body:   body,
				Run:    rand.Text(),
			})
		},
		OnLeft: logUnknown,
	}
}

// unknownLogger returns a function that logs that the outcome of this request is unknown. It keeps nothing of the request but its context.
func (x *exchange) unknownLogger(name string) func(cause error) {
	log, unknowns, svc := x.failures.logger(), x.unknowns, core.ServicesOf(x.client)
	ctx, request := context.WithoutCancel(x.r.Context()), append(x.logAttrs(), "idempotency_key", strings.Clone(x.key))
	return func(cause error) {
		if unknowns.admit(name) {
			log.ErrorContext(ctx, unknownOutcome, append(slices.Clip(request), "key", result.Key(svc, name), "cause", cause)...)
		}
	}
}

// replyToMarker replies to a request that has found the marker of an earlier copy under name.
func (x *exchange) replyToMarker(name string, status result.Status) {
	if status.IsLocked {
		x.conflict()
		return
	}
	x.unknownLogger(name)(errLeftMarker)
	x.outcomeUnknown()
}

func (x *exchange) outcomeUnknown() {
	refuse(x.w, http.StatusInternalServerError, "The outcome of the request with this Idempotency-Key is unknown, and it may still finish. "+
		"Check later whether it took effect. If it didn't, send it again with a new key.")
}
