package rquota

import (
	"context"
	"embed"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

//go:embed *.lua
var lua embed.FS

var (
	allowScript = script.Load(lua, "state.lua", "limit.lua", "allow.lua")
	pauseScript = script.Load(lua, "state.lua", "pause.lua")
	quotaScript = numbered.NewScript("quota", wait.Script+script.Read(lua, "state.lua", "limit.lua", "acquire.lua"), script.Read(lua, "correct.lua"))
)

// Operation names for error texts.
const (
	opAcquire = "charge quota"
	opSettle  = "settle a grant of quota"
	opPause   = "pause quota"
	opRead    = "read quota"
	opReset   = "reset quota"
)

const (
	// kind is the kind of primitive in events and reports.
	kind = "quota"
	// badValueText describes a key that has the right type, but another value.
	badValueText = "a string that is not a quota"
)

// Quota is a name and its limits. Create one with Client.Quota. It keeps no state and is cheap to create, so you can
// create a Quota for each request. All quotas with the same name, in any process, share their usage. Its methods are
// safe for concurrent use.
type Quota struct {
	obj    *object.Object
	limits []Limit
}

// New creates a Quota.
//
// Deprecated: For this module only. Use holdfast.Client.Quota.
func New(s *core.Services, name string, limits ...Limit) *Quota {
	q := &Quota{object.New(s, name), slices.Clone(limits)}
	if err := validateLimits(name, limits); err != nil {
		q.obj.SetInvalid(err)
		return q
	}
	for _, l := range limits {
		s.Notify.Setup.CheckUnit("the period of a quota's limit", l.period)
	}
	return q
}

// Name returns the name of the quota.
func (q *Quota) Name() string { return q.obj.Name() }

// Pause makes the quota admit no calls for d, in any process. Use it when an external API replies with 429 and
// Retry-After. Pause never shortens an earlier pause. If d is zero or negative, Pause validates the quota's name and
// limits, and sends nothing. Otherwise it blocks for one command.
//
// Acquire charges a call slightly ahead of time. So calls that were already charged can still proceed, for up to 10 ms
// plus three round trips after the pause begins.
//
// Errors:
//   - ErrUncertain, together with another error: no reply arrived, and the pause may have begun
//   - ErrInvalid: d is positive but less than a microsecond, or is more than ten years, or as for [Quota.Allow]
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
func (q *Quota) Pause(ctx context.Context, d time.Duration) error {
	if err := q.obj.ValidateOpen(ctx, opPause); err != nil || d <= 0 {
		return err
	}
	if d < time.Microsecond || d > maxPeriod {
		return q.obj.Invalid(opPause, "%v must be between a microsecond and ten years; pass a duration such as 30*time.Second", d)
	}
	q.obj.Svc.Notify.Setup.CheckUnit("the time of Pause", d)
	_, err := q.obj.Send(ctx, opPause, script.NewCall(pauseScript, []string{q.obj.RedisKey()}, d.Microseconds()))
	return err
}

// Reset clears all usage stored under the quota's name, including the usage of limits that q doesn't have, and ends a
// pause. Waiters are then served, and earlier grants get no refund. It blocks for one command, which takes effect at
// most once.
//
// Errors:
//   - ErrUncertain, together with another error: no reply arrived, and the quota may have been reset
//   - ErrInvalid, ErrUnavailable, ErrDenied, ErrClosed, or the context's error, as for [Quota.Allow]
func (q *Quota) Reset(ctx context.Context) error {
	_, err := q.withOperations().Mutate(ctx, opReset, q.passOn(numbered.Operation{Verb: "reset", Essential: true}))
	return err
}

// withOperations returns a copy of the object that runs numbered operations. Allow, the usual call, needs none.
func (q *Quota) withOperations() *object.Object {
	obj := *q.obj
	obj.SetRateOperations(quotaScript, badValueText)
	return &obj
}

// passOn returns op, which can make room, such that its command wakes the first waiter.
func (q *Quota) passOn(op numbered.Operation) numbered.Operation {
	op.OnSend = func() { q.withOperations().Releasing(q.obj.RedisKey(), q.clients()) }
	return op
}

// clients names the queue of clients. Each set of limits has its own, so that a raised plan doesn't wait behind the old one.
func (q *Quota) clients() sched.Name {
	key := q.obj.RedisKey()
	return sched.Name{Key: key, Channel: keys.Prefixed("holdfast_quota", key), Timed: true, Limit: q.set(), Variant: ":" + strconv.FormatInt(q.set(), 10)}
}

// describe returns a text that is equal for equal limits, in every process.
func (q *Quota) describe() string {
	texts := make([]string, len(q.limits))
	for i, l := range q.limits {
		if l.isCalendar() {
			texts[i] = l.String()
		} else {
			texts[i] = string(l.appendSpec(make([]byte, 0, 128))) // faster, and Allow needs it for every call
		}
	}
	return strings.Join(texts, ",")
}

// set returns a positive number that identifies the limits in Redis.
func (q *Quota) set() int64 { return int64(crc32.ChecksumIEEE([]byte(q.describe()))) + 1 }

// serverTime estimates the server's time. A calendar allows for an error of one period, and the scripts report a larger one.
func (q *Quota) serverTime() time.Time {
	now := time.Now()
	if ms, known := q.obj.Svc.Runner.Clocks.At(q.obj.RedisKey(), now); known {
		return time.UnixMilli(ms)
	}
	return now
}

// appendLimits appends the argument of each limit, with its cost.
func (q *Quota) appendLimits(args script.Args, costs []int64, now time.Time) script.Args {
	for i, l := range q.limits {
		args = args.With(l.argument(costs[i], now))
	}
	return args
}

// subject returns the subject of the events about one call.
func (q *Quota) subject(ctx context.Context) hold.Subject {
	return hold.Subject{Name: q.Name(), Kind: kind, Permits: 1, Context: ctx}
}
