package holdfasthttp

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/holdfast-go/holdfast/internal/result"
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
	log, svc, request := x.failures, result.ServicesOf(x.client), x.logAttrs()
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
		OnLeft: func(cause error) {
			log.logger().Error(unknownOutcome, append(request, "key", result.Key(svc, name), "cause", cause)...)
		},
	}
}

// replyToMarker replies to a request that has found the marker of an earlier copy under name.
func (x *exchange) replyToMarker(name string, status result.Status) {
	if status.IsLocked {
		x.conflict()
		return
	}
	x.unknowns.add(unknownOutcome, errLeftMarker, append(x.logAttrs(), "key", result.Key(result.ServicesOf(x.client), name))...)
	x.outcomeUnknown()
}

func (x *exchange) outcomeUnknown() {
	refuse(x.w, http.StatusInternalServerError, "The outcome of the request with this Idempotency-Key is unknown, and it may still finish. "+
		"Check later whether it took effect. If it didn't, send it again with a new key.")
}
