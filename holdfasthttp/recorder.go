package holdfasthttp

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// recorder buffers a response. When that gets too large, it passes it on to the client instead.
// It has no Unwrap method, which would let a handler flush a response that isn't stored.
type recorder struct {
	client http.ResponseWriter
	// before is the client's header from before the handler. Outer middleware can change that header while the handler
	// runs, for example to save a session, and such a change is not part of the handler's response.
	before http.Header
	header http.Header
	room   int64    // how many more bytes can be buffered
	resp   response // Status is 0 until the header is written
	// isBypassed means that the handler has returned without a response. A framework may still write one.
	isBypassed bool
}

func newRecorder(client http.ResponseWriter, maxBytes int64) *recorder {
	return &recorder{client: client, before: client.Header().Clone(), header: client.Header().Clone(), room: maxBytes}
}

func (r *recorder) Header() http.Header {
	if r.isBypassed {
		return r.client.Header()
	}
	return r.header
}

// SetReadDeadline, SetWriteDeadline and EnableFullDuplex serve http.ResponseController.

func (r *recorder) SetReadDeadline(t time.Time) error {
	return http.NewResponseController(r.client).SetReadDeadline(t)
}

func (r *recorder) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(r.client).SetWriteDeadline(t)
}

func (r *recorder) EnableFullDuplex() error {
	return http.NewResponseController(r.client).EnableFullDuplex()
}

func (r *recorder) WriteHeader(status int) {
	if r.isBypassed {
		r.client.WriteHeader(status)
		return
	}
	if status < 100 || status > 999 { // as net/http does; such a status must not be stored
		panic(fmt.Sprintf("invalid WriteHeader code %v", status))
	}
	if r.resp.Status != 0 || status < http.StatusOK {
		return
	}
	r.resp = response{Status: status, Header: make(http.Header), Appended: make(http.Header)}
	for name := range r.before {
		if _, isKept := r.header[name]; !isKept {
			r.resp.Header[name] = nil
		}
	}
	for name, values := range r.header {
		if before, ok := r.before[name]; ok && slices.Equal(values, before) {
			continue
		}
		// If both writers have changed a field, the handler's values win, because most fields allow only one value.
		// But cookies are independent, so the handler's cookies are added to those that were set meanwhile.
		outer := r.client.Header()[name]
		if name == "Set-Cookie" && !hasPrefix(values, outer) {
			outer = r.before[name]
		}
		fields := r.resp.Header
		if len(values) > 0 && hasPrefix(values, outer) {
			fields, values = r.resp.Appended, values[len(outer):]
		}
		fields[name] = slices.Clone(values)
		r.countField(name, values)
	}
}

func hasPrefix(values, prefix []string) bool {
	return len(values) >= len(prefix) && slices.Equal(values[:len(prefix)], prefix)
}

func (r *recorder) countField(name string, values []string) {
	for _, value := range values {
		r.room -= int64(len(name) + len(value))
	}
}

func (r *recorder) Write(p []byte) (int, error) {
	if r.isBypassed {
		return r.client.Write(p)
	}
	r.WriteHeader(http.StatusOK)
	r.room -= int64(len(p))
	if r.room >= 0 {
		r.resp.Body = append(r.resp.Body, p...)
		return len(p), nil
	}
	r.send()
	r.resp = response{Status: r.resp.Status, TooLarge: true}
	_, _ = r.client.Write(p) // a client that is gone must not make the handler abort halfway
	return len(p), nil
}

func (r *recorder) hasWritten() bool { return r.resp.Status != 0 }

// bypass passes on the header fields of a handler that has written nothing, and all later calls.
func (r *recorder) bypass() {
	r.WriteHeader(http.StatusOK)
	r.resp.addFieldsTo(r.client.Header())
	r.isBypassed = true
}

// finish returns what to store after the handler has written its response and returned.
func (r *recorder) finish() response {
	r.resp.Trailer = trailerOf(r.header)
	for name, values := range r.resp.Trailer {
		r.countField(name, values)
	}
	if r.room < 0 {
		return response{Status: r.resp.Status, TooLarge: true}
	}
	return r.resp
}

// trailerOf returns the fields of a handler's final header that net/http sends after the body.
func trailerOf(header http.Header) http.Header {
	trailer := make(http.Header)
	for name, values := range header {
		if strings.HasPrefix(name, http.TrailerPrefix) {
			trailer[name] = slices.Clone(values)
		}
	}
	for name := range strings.SplitSeq(strings.Join(header["Trailer"], ","), ",") {
		if name = http.CanonicalHeaderKey(strings.TrimSpace(name)); len(header[name]) > 0 {
			trailer[name] = slices.Clone(header[name])
		}
	}
	return trailer
}

// send sends what is buffered.
func (r *recorder) send() {
	if r.resp.TooLarge { // the header and body were sent already
		maps.Copy(r.client.Header(), r.resp.Trailer)
	} else {
		r.resp.writeTo(r.client)
	}
}
