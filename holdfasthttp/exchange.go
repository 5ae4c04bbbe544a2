package holdfasthttp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/feature/result"
	"github.com/holdfast-go/holdfast/rlock"
)

// exchange is one request with a key, and its response.
//
// A request has two names in Redis. The shared one depends on the path that the middleware sees, so several resources
// can have the same. Every stored format since format 3 (bdda5fd5) has the first response under that name, and release
// a73f5387 locks it during a deploy. Since format 4 (67c073e0), the response is stored with its resource. A request that
// finds the response of another resource uses its own name.
//
// The shared response expires before those under own names. So a request that has locked one name reads the other before
// it runs the handler: of two copies under different names, at least one sees the other.
type exchange struct {
	*idempotency
	w    http.ResponseWriter
	r    *http.Request
	key  string // the Idempotency-Key
	body []byte

	sharedName, ownName string
	resource            string
	payload             fingerprint
	// resourceTag and payloadTag form the label of the lock, which tells other requests what is running.
	resourceTag, payloadTag string

	refusal      *innerRefusal
	rec          *recorder // set if the handler runs
	storedStatus int       // of the handler's response
	// wasInterrupted means that the handler's context had ended when it returned.
	wasInterrupted bool
}

// namePrefix begins both names of a request.
const namePrefix = "idempotency:"

var (
	// errRetryable keeps a response from being stored.
	errRetryable = errors.New("the response is retryable")
	// errOtherName means that the request may be running or stored under its other name.
	errOtherName = errors.New("the request belongs under its other name")
	errNoCaller  = errors.New("IdempotencyConfig.Caller returned an empty string: authenticate before Idempotency, and pass the account on in the request's context")
)

// serveOnce runs the handler or replays its response.
func (m *idempotency) serveOnce(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	caller, path := m.cfg.Caller(r), r.URL.EscapedPath()
	x := &exchange{idempotency: m, w: w, r: r, key: key, body: body, sharedName: namePrefix + digest(caller, r.Method, path, key)}
	if r.Context().Value(runningKey(x.sharedName)) != nil { // the middleware is applied twice
		x.callHandler(r.Context(), w)
		return
	}
	var err error
	x.payload, err = fingerprintOf(r, body)
	if caller == "" { // accounts would get each other's responses
		err = errNoCaller
	}
	if err != nil {
		x.uncomparable(err, "The server can't check the Idempotency-Key of this request.")
		return
	}
	x.resource = resourceOf(r, m.next)
	x.ownName = namePrefix + digest(caller, r.Method, path, key, x.resource)
	x.resourceTag, x.payloadTag = tag(key, x.resource), tag(key, x.payload.digest)

	var ctx context.Context
	ctx, x.refusal = withInnerRefusal(r)
	ctx, stop := lease.IgnoreCancel(context.WithValue(ctx, runningKey(x.sharedName), true)) // a disconnect must not interrupt the handler
	defer stop()
	x.serve(ctx)
}

// runningKey is the context key that marks the handler of the request with this name.
type runningKey string

// tag returns a short digest of value. It appears in logs, so the key keeps readers from guessing the value.
func tag(key, value string) string { return digest(key, value)[:16] }

func (x *exchange) serve(ctx context.Context) {
	name := x.sharedName
	stored, err := x.runUnder(ctx, name, x.checkOwnName)
	if err == nil && x.rec == nil && stored.isForOther(x.resource) {
		name = x.ownName
		stored, err = x.runUnder(ctx, name, x.checkSharedName)
	}
	switch {
	case errors.Is(err, result.ErrNoResult) && x.rec != nil:
		if x.mayRepeat && !x.wasInterrupted { // otherwise the marker logs it, or the reply asks for the retry
			x.logUnstored(name, err)
		}
		x.replyToSilence()
	case x.rec != nil && stored.Status != 0 && !stored.isMarker() && !stored.isForOther(x.resource) && !x.rec.resp.TooLarge:
		x.replay(stored) // another run has stored its response first
	case x.rec != nil:
		if err != nil && !errors.Is(err, errRetryable) {
			x.logUnstored(name, err)
		} else if err == nil {
			x.warnOfStoredFailure()
		}
		x.rec.send()
	case errors.Is(err, holdfast.ErrNotAcquired), errors.Is(err, errOtherName), stored.isMarker():
		x.serveDuplicate(ctx)
	case errors.Is(err, holdfast.ErrEvicts):
		x.uncomparable(err, "The server can't tell whether a request with this Idempotency-Key was already served, so it hasn't served this one.")
	case err != nil:
		x.unavailable(err)
	default:
		x.replay(stored)
	}
}

// runUnder returns the response that is stored under name. If there is none, it locks the name, and runs the handler
// unless check fails.
func (x *exchange) runUnder(ctx context.Context, name string, check func(context.Context) error) (response, error) {
	call := result.Request{Keep: x.cfg.Keep, Site: hold.CallSiteAt(0), Label: x.resourceTag + "-" + x.payloadTag}
	if !x.mayRepeat {
		call.Marker = x.markerFor(name)
	}
	call.Func = func(ctx context.Context) ([]byte, error) {
		if err := check(ctx); err != nil {
			return nil, err
		}
		return x.record(ctx)
	}
	res, err := result.Do(ctx, x.client, rlock.Factory{Services: core.ServicesOf(x.client)}.PlainLock(name), call)
	if err != nil || !res.Replayed {
		return response{}, err
	}
	return decodeResponse(res.Value)
}

// checkOwnName returns errOtherName if the own name is in use.
func (x *exchange) checkOwnName(ctx context.Context) error {
	status, _, err := x.peek(ctx, x.ownName)
	if err == nil && (status.IsLocked || status.IsStored) {
		return errOtherName
	}
	return err
}

// checkSharedName returns errOtherName if the shared name no longer has the response of another resource.
func (x *exchange) checkSharedName(ctx context.Context) error {
	_, stored, err := x.peek(ctx, x.sharedName)
	if err == nil && !stored.isForOther(x.resource) {
		return errOtherName
	}
	return err
}

// peek returns the status of a name, and its response if one is stored.
func (x *exchange) peek(ctx context.Context, name string) (status result.Status, stored response, err error) {
	if status, err = result.Peek(ctx, core.ServicesOf(x.client), name); err == nil && status.IsStored {
		stored, err = decodeResponse(status.Value)
	}
	return status, stored, err
}

// record runs the handler, and returns what to store.
func (x *exchange) record(ctx context.Context) ([]byte, error) {
	x.rec = newRecorder(x.w, x.cfg.MaxResponseBytes)
	x.callHandler(ctx, x.rec)
	if !x.rec.hasWritten() {
		x.wasInterrupted = ctx.Err() != nil
		return nil, result.ErrNoResult
	}
	resp := x.rec.finish()
	if x.refusal.is(resp.Status) || x.cfg.Retryable != nil && x.cfg.Retryable(resp.Status) {
		return nil, errRetryable
	}
	x.storedStatus = resp.Status
	return x.encode(resp)
}

// encode returns the stored form of a response to this request.
func (x *exchange) encode(resp response) ([]byte, error) {
	resp.Resource, resp.Fingerprint, resp.Partial = x.resource, x.payload.digest, x.payload.isPartial
	return resp.encode()
}

// replyToSilence follows a handler that has written nothing. The reply is left to the framework, which may still have the
// handler's error. But after an interruption, an implicit 200 would claim a success.
func (x *exchange) replyToSilence() {
	switch {
	case !x.wasInterrupted:
		x.rec.bypass()
	case x.mayRepeat:
		refuseFor(x.w, http.StatusServiceUnavailable, time.Second, "The request was not completed. Retry it with the same key.")
	default:
		x.outcomeUnknown()
	}
}

// callHandler passes the handler a copy of the request with another context, whose body can be read again.
func (x *exchange) callHandler(ctx context.Context, w http.ResponseWriter) {
	r := x.r.WithContext(ctx)
	r.Body = io.NopCloser(bytes.NewReader(x.body))
	defer func() {
		if r.Pattern != x.r.Pattern { // outer middleware reads what a ServeMux has matched, for logs and metrics
			x.r.Pattern = r.Pattern
		}
		if r.MultipartForm != nil && r.MultipartForm != x.r.MultipartForm { // the server cleans up only its own request
			if err := r.MultipartForm.RemoveAll(); err != nil {
				x.failures.add("holdfast: the temporary files of an upload could not be removed", err)
			}
		}
	}()
	x.next.ServeHTTP(w, r)
}

// serveDuplicate replies to a request that found one of its names in use. It reads both names again, because the
// holder of a lock may be another duplicate that is about to find the stored response.
func (x *exchange) serveDuplicate(ctx context.Context) {
	for _, name := range []string{x.ownName, x.sharedName} {
		status, stored, err := x.peek(ctx, name)
		resourceTag, payloadTag, _ := strings.Cut(status.Label, "-")
		switch {
		case err != nil:
			x.unavailable(err)
		case stored.isForOther(x.resource):
			continue
		case stored.isMarker() && stored.Fingerprint == x.payload.digest:
			x.replyToMarker(name, status)
		case status.IsStored:
			x.replay(stored)
		case resourceTag != x.resourceTag: // free, or used for another resource
			continue
		case payloadTag != x.payloadTag:
			x.mismatch()
		default:
			x.conflict()
		}
		return
	}
	x.conflict()
}

func (x *exchange) replay(stored response) {
	switch {
	case stored.Fingerprint != x.payload.digest:
		x.mismatch()
	case stored.Partial || x.payload.isPartial:
		x.uncomparable(errBodyPartial, "A request with this Idempotency-Key was already served, but the server can't tell whether it had the same body.")
	case stored.TooLarge:
		refuse(x.w, http.StatusGone, fmt.Sprintf("This request was already served with status %d, but its response was too large to store.", stored.Status))
	default:
		x.w.Header().Set("Idempotent-Replayed", "true")
		stored.writeTo(x.w)
	}
}

// logAttrs returns the attributes that describe the request in the log. They omit its query, which may have secrets.
func (x *exchange) logAttrs() []any {
	return []any{"method", strings.Clone(x.r.Method), "path", strings.Clone(x.r.URL.EscapedPath())}
}

func (x *exchange) logUnstored(name string, cause error) {
	x.failures.logger().Error("holdfast: storing an idempotent response failed; a retry may run the handler again",
		append(x.logAttrs(), "name", name, "cause", cause)...)
}

func (x *exchange) conflict() {
	refuseFor(x.w, http.StatusConflict, time.Second, stillRunning)
}

func (x *exchange) mismatch() {
	refuse(x.w, http.StatusUnprocessableEntity, "This Idempotency-Key belongs to a request with another query or body, which may have taken effect. "+
		"To get its response, send the same bytes again with this key. Changing the key could repeat the operation.")
}

func (x *exchange) uncomparable(cause error, detail string) {
	x.failures.add("holdfast: an idempotency key could not be checked", cause)
	refuse(x.w, http.StatusInternalServerError, detail)
}

func (x *exchange) unavailable(cause error) {
	x.failures.add("holdfast: an idempotency key could not be checked", cause)
	refuseFor(x.w, http.StatusServiceUnavailable, time.Second, "The Idempotency-Key could not be checked. Retry later with the same key.")
}
