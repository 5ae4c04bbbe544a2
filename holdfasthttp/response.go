package holdfasthttp

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// response is what Redis stores for an idempotency key. The encoding is gob, which keeps header values that aren't UTF-8.
// The names and types of the fields are therefore a stored format.
type response struct {
	Fingerprint string // of the request
	Status      int
	Header      map[string][]string // the fields that the handler has replaced; without values if it deleted them
	Appended    map[string][]string // the values that it has added to those of outer middleware
	Body        []byte
	TooLarge    bool // the fields and Body are omitted

	// Responses of format 3 lack these fields.
	Resource string // see resourceOf
	Partial  bool   // see fingerprint.isPartial
	Trailer  map[string][]string

	// Run is set only in a marker, which stands in for the response until the handler has returned. It is a random ID.
	Run string
}

func (r response) isMarker() bool { return r.Run != "" }

// withoutCookies returns a copy of r that sets no cookie. The users of one account must not get each other's sessions.
func (r response) withoutCookies() response {
	for _, fields := range []*map[string][]string{&r.Header, &r.Appended, &r.Trailer} {
		*fields = maps.Clone(*fields)
		maps.DeleteFunc(*fields, func(name string, _ []string) bool {
			return strings.EqualFold(strings.TrimPrefix(name, http.TrailerPrefix), "Set-Cookie")
		})
	}
	return r
}

// isForOther reports whether the response is known to belong to another resource.
func (r response) isForOther(resource string) bool { return r.Resource != "" && r.Resource != resource }

func (r response) encode() ([]byte, error) {
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(r.withoutCookies())
	return b.Bytes(), err
}

func decodeResponse(stored []byte) (r response, err error) {
	if err := gob.NewDecoder(bytes.NewReader(stored)).Decode(&r); err != nil {
		return r, fmt.Errorf("holdfast: the stored response is unreadable: %w", err)
	}
	return r.withoutCookies(), nil // formats 3 to 6 have cookies
}

func (r response) addFieldsTo(header http.Header) {
	maps.Copy(header, r.Header)
	for name, values := range r.Appended {
		header[name] = slices.Concat(header[name], values)
	}
}

func (r response) writeTo(w http.ResponseWriter) {
	r.addFieldsTo(w.Header())
	w.WriteHeader(r.Status)
	_, _ = w.Write(r.Body) // fails only if the client is gone or the status allows no body
	maps.Copy(w.Header(), r.Trailer)
}
