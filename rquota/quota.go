package rquota

import (
	"context"
	"embed"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
)

//go:embed *.lua
var lua embed.FS

var pauseScript = script.Load(lua, "state.lua", "pause.lua")

// Operation names for error texts.
const (
	opAcquire = "charge quota"
	opSettle  = "settle a grant of quota"
	opPause   = "pause quota"
)

const (
	// kind is the kind of primitive in events and reports.
	kind = "quota"
	// badValueText describes a key that has the right type, but another value.
	badValueText = "a string that is not a quota"
)

// Quota is a name and its limits. Client.Quota returns one. It keeps no state and is cheap to create, so a request
// can make its own. All quotas with the same name, in any process, share their usage. Its methods are safe for
// concurrent use.
type Quota struct {
	obj    *object.Object
	limits []Limit
}

// New creates a Quota.
//
// Deprecated: For this module only. Use holdfast.Client.Quota.
func New(s *core.Services, name string, limits ...Limit) *Quota {
	q := &Quota{object.New(s, name), slices.Clone(limits)}
	q.obj.SetInvalid(validateLimits(name, limits))
	return q
}

// Name returns the name of the quota.
func (q *Quota) Name() string { return q.obj.Name() }

// Pause lets no call pass for d, in any process. Use it when an outside API replies with 429 and Retry-After. It
// never shortens an earlier pause, and only validates the quota if d isn't positive.
// It blocks for one command.
//
// Errors:
//   - ErrUncertain, together with another error: no reply arrived, and the pause may have begun
//   - ErrInvalid: d is less than a microsecond or more than ten years, or as for [Quota.Allow]
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
func (q *Quota) Pause(ctx context.Context, d time.Duration) error {
	if err := q.obj.ValidateOpen(ctx, opPause); err != nil || d <= 0 {
		return err
	}
	if d < time.Microsecond || d > maxPeriod {
		return q.obj.Invalid(opPause, "%v must be between a microsecond and ten years; pass a duration such as 30*time.Second", d)
	}
	_, err := q.obj.Send(ctx, opPause, script.NewCall(pauseScript, []string{q.obj.RedisKey()}, d.Microseconds()))
	return err
}

// subject returns the subject of the events about one call.
func (q *Quota) subject(ctx context.Context) hold.Subject {
	return hold.Subject{Name: q.Name(), Kind: kind, Permits: 1, Context: ctx}
}
