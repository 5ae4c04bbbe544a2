// Package hold is what the primitives of one client share: the options of an acquisition, what
// a hold can do, handles, and the client's services.
package hold

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
)

// Impl is the inside of a rlock.Hold, which documents the methods and checks the arguments: no
// context is nil, except that of Unlock, and no time to extend by is zero or less.
type Impl interface {
	Name() string
	Context() context.Context
	Owner() string
	Token() int64
	ExpiresAt() time.Time
	Unlock(ctx context.Context) error
	Extend(ctx context.Context, d time.Duration) error
	// ReserveFor keeps the name taken for at least d from now on: see rlock.Hold.AtLeast.
	ReserveFor(d time.Duration) error
	Detach() (handle string, err error)
	// CheckDetach returns why Detach would refuse, as far as memory knows.
	CheckDetach() error
	// RestoreHandle ends the hold, and makes the handle good again by which it was taken up.
	RestoreHandle(handle string) error
}

// Options are the settings of one acquisition.
type Options struct {
	Wait            time.Duration
	WaitSet         bool
	Lease           time.Duration
	LeaseSet        bool
	MinHold         time.Duration
	MinHoldDeferred bool     // AtLeast counts from Impl.StayFor on: see rlock.MayStay
	CallSite        CallSite // 0: the lock was called directly
}

// Option sets one of them.
type Option func(*Options)

// Wait is what users call rlock.Wait.
func Wait(d time.Duration) Option {
	return func(o *Options) { o.Wait, o.WaitSet = min(d, lease.Max), true }
}

// Lease is what users call rlock.Lease.
func Lease(d time.Duration) Option {
	return func(o *Options) { o.Lease, o.LeaseSet = d, true }
}

// Apply applies the options that aren't nil, and returns what it was given.
func Apply[T any, O ~func(*T)](to *T, opts []O) *T {
	for _, set := range opts {
		if set != nil {
			set(to)
		}
	}
	return to
}

// ParseOptions applies opts and checks what they say.
func ParseOptions(opts []Option) (Options, error) {
	if len(opts) == 0 {
		return Options{}, nil
	}
	o := *Apply(&Options{}, opts)
	var badLease, badMinimum error
	if o.LeaseSet {
		badLease = lease.Check(o.Lease, "lease")
	}
	if o.MinHold != 0 {
		badMinimum = lease.Check(o.MinHold, "minimum time")
	}
	o.Lease, o.MinHold = lease.Round(o.Lease), lease.Round(o.MinHold)
	return o, cmp.Or(badLease, badMinimum)
}

// ParseNonLockOptions is Collect for what is no lock: it has no minimum time, and a lease only if leased.
func ParseNonLockOptions(what, name string, opts []Option, leased bool) (Options, error) {
	o, err := ParseOptions(opts)
	switch {
	case err != nil:
	case o.MinHold > 0:
		err = errs.Invalid("%s %s: only locks have a minimum time: leave the option AtLeast out", what, errs.Quote(name))
	case o.LeaseSet && !leased:
		err = errs.Invalid("%s %s: it has no lease: leave the option Lease out (permits that have one are those of ExpirableSemaphore)", what, errs.Quote(name))
	}
	return o, err
}

// CallSite is the user's line that asked for a lock. It is given a name only when somebody asks.
type CallSite uintptr

// CallSiteAt returns the line that is so many calls further out: 1 is the one that called the
// function that asks.
func CallSiteAt(depth int) CallSite {
	var pc [1]uintptr
	runtime.Callers(2+depth, pc[:])
	return CallSite(pc[0])
}

// AddTo returns opts for a lock that is taken on behalf of c, unless they name a caller already.
// All that takes locks for a user does so: Do, Guard, Resume, several locks as one.
func (c CallSite) AddTo(opts []Option) []Option {
	return append(slices.Clip(opts), func(o *Options) { o.CallSite = cmp.Or(o.CallSite, c) })
}

// String is the file and line.
func (c CallSite) String() string {
	f, _ := runtime.CallersFrames([]uintptr{uintptr(c)}).Next()
	if f.Function == "" || f.Function == "runtime.goexit" { // as in: go lock.Do(…)
		return "an unknown place"
	}
	return fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line)
}

// LogValue implements slog.LogValuer. Without it a log in JSON would show a number.
func (c CallSite) LogValue() slog.Value { return slog.StringValue(c.String()) }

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
		return Handle{}, errs.Invalid("this is no handle of a hold: pass the text that Hold.Detach returned")
	}
	return h, nil
}

// LockHandle waits until no other call of this client is at a handle, also behind
// a caller who left: meanwhile it looks as if somebody had taken it up for good.
// free ends that, and must be called.
func (s *Services) LockHandle(ctx context.Context, what, name, text string) (free func(), err error) {
	mine, timeout := make(chan struct{}), time.After(s.CommandTimeout)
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
			return nil, s.CanceledError(ctx, what, name, nil)
		case <-s.Tasks.Done():
			return nil, s.CanceledError(ctx, what, name, nil)
		case <-timeout:
			return nil, fmt.Errorf("%w: %s %s: an earlier call with this handle has no answer yet", errs.ErrUnavailable, what, errs.Quote(name))
		}
	}
}
