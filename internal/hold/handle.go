package hold

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"time"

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
	// Field is what stands for it in Redis. It belongs to nobody but whoever has the handle.
	Field string `json:"f,omitempty"`
	Token int64  `json:"t,omitempty"`
	Stays int64  `json:"s,omitempty"` // see AtLeast: until then, by the server's clock in ms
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
	if !ok || err != nil || json.Unmarshal(b, &h) != nil || len(h.Members) == 0 && (h.Field == "" || h.Kind == MultiKind) {
		return Handle{}, errs.Invalid("this is no handle of a hold: pass the text that Hold.Detach returned")
	}
	return h, nil
}

// TakeHandle waits until no other call of this client is at a handle, also behind
// a caller who left: meanwhile it looks as if somebody had taken it up for good.
// free ends that, and must be called.
func (s *Services) TakeHandle(ctx context.Context, what, name, text string) (free func(), err error) {
	mine, timeout := make(chan struct{}), time.After(s.Patience)
	for {
		other, taken := s.handles.LoadOrStore(text, mine)
		if !taken {
			return func() {
				s.handles.Delete(text)
				close(mine)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, s.Gone(ctx, what, name, nil)
		case <-s.Tasks.Done():
			return nil, s.Gone(ctx, what, name, nil)
		case <-timeout:
			return nil, fmt.Errorf("%w: %s %s: an earlier call with this handle has no answer yet", errs.ErrUnavailable, what, errs.Quote(name))
		}
	}
}
