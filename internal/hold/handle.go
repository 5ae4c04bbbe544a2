package hold

import (
	"encoding/base64"
	"encoding/json"
	"strings"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// handlePrefix marks and versions a handle.
const handlePrefix = "holdfast1."

// MultiKind is the kind of the handles of holds that are made of others.
const MultiKind = "multi"

// Handle is what a detached hold is known by, or a permit.
type Handle struct {
	Kind string `json:"k"`
	Name []byte `json:"n"` // any bytes: JSON strings are UTF-8
	// HolderID is what stands for it in Redis. It belongs to nobody but whoever has the handle.
	HolderID      string `json:"f,omitempty"`
	Token         int64  `json:"t,omitempty"`
	ReservedUntil int64  `json:"s,omitempty"` // see AtLeast: until then, by the server's clock in ms
	// Members are the handles that a multi lock's is made of.
	Members []string `json:"m,omitempty"`
}

// String is the text that a caller of Detach gets.
func (h Handle) String() string {
	b, _ := json.Marshal(h) // strings and numbers always marshal
	return handlePrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParseHandle reads such a text.
func ParseHandle(s string) (Handle, error) {
	var h Handle
	text, ok := strings.CutPrefix(s, handlePrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	decoded := ok && err == nil && json.Unmarshal(b, &h) == nil
	if h.Kind == "write" {
		// Release 9a3b61f put the whole hash field into a writer's handle. The scripts add the suffix.
		h.HolderID = strings.TrimSuffix(h.HolderID, ":write")
	}
	if !decoded || len(h.Members) == 0 && (h.HolderID == "" || h.Kind == MultiKind) {
		return Handle{}, errs.Invalid("malformed handle: pass the string that Hold.Detach returned")
	}
	return h, nil
}
