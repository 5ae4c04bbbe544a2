package hold

import (
	"encoding/base64"
	"encoding/json"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// handlePrefix marks and versions a handle.
const handlePrefix = "holdfast1."

// MultiKind is the kind of a handle that consists of other handles.
const MultiKind = "multi"

// Handle identifies a detached hold or a permit.
type Handle struct {
	Kind string `json:"k"`
	Name []byte `json:"n"` // any bytes: JSON strings are UTF-8
	// HolderID identifies it in Redis. Only the bearer of the handle uses this ID.
	HolderID      string `json:"f,omitempty"`
	Token         int64  `json:"t,omitempty"`
	ReservedUntil int64  `json:"s,omitempty"` // end of the minimum hold time, in ms of the server's clock
	// Members are the handles of a multi lock's members.
	Members []string `json:"m,omitempty"`
}

// String returns the encoded handle, which Detach returns to its caller.
func (h Handle) String() string {
	b, _ := json.Marshal(h) // strings and numbers always marshal
	return handlePrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParseHandle decodes the result of Handle.String. It returns ErrInvalid for anything else.
func ParseHandle(s string) (Handle, error) {
	var h Handle
	text, ok := strings.CutPrefix(s, handlePrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	decoded := ok && err == nil && json.Unmarshal(b, &h) == nil
	if h.Kind == "write" {
		// In format 1, a writer's handle has the whole hash field. The scripts add the suffix.
		h.HolderID = strings.TrimSuffix(h.HolderID, ":write")
	}
	complete := len(h.Members) > 0 || (h.HolderID != "" && h.Kind != MultiKind)
	if !decoded || !complete {
		return Handle{}, errs.Invalid("malformed handle: pass the string that Hold.Detach returned")
	}
	return h, nil
}
