package rsemaphore

import (
	"strconv"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// WithDefault returns a semaphore of the same name that sets itself to n permits whenever its key is missing, even
// after Delete or Expire. So the semaphore needs no TrySetPermits, and recovers when Redis loses its data. It doesn't
// recover if Redis restores the key from an old snapshot. The next acquire, Release, Drain or AddPermits creates the
// key. Until then Exists returns false, and ReleaseIfExists does nothing. WithDefault sends no command and leaves s
// unchanged. If n is below 1 or above 2^53 - 1, every call on the result returns ErrInvalid.
//
// n is also a ceiling for releases through the returned semaphore: a permit that would raise the number of free permits
// above n is discarded without an error. After a data loss, more than n permits can be in use until releases have
// discarded the excess.
//
// Use the same n in every process, and don't use AddPermits. If you raise n, the change takes effect only after Delete.
// If you lower n, the change takes effect gradually, as released permits are discarded. An acquire that finds more than
// n permits free logs a warning. A stored number below n causes no warning, because it looks the same as permits in
// use.
func (s *Semaphore) WithDefault(n int64) *Semaphore {
	bounded := NewSemaphore(s.svc, s.Name())
	bounded.setDefault(n)
	return bounded
}

// WithDefault returns a semaphore of the same name that recreates its key whenever the key is missing. It then sets the
// number of free permits to n minus the permits in use. That key never expires, so prefer [Expirable.WithLimit] unless
// Java clients share the name. WithDefault sends no command and leaves e unchanged. If n is below 1 or above 2^53 - 1,
// every call on the result returns ErrInvalid.
//
// n is also a ceiling for the returned semaphore and its permits: while the total number of permits is above n, a
// permit that is released or expires is discarded instead of becoming free. After a data loss, Redis no longer counts
// the permits that were in use, so more than n can be in use until those permits end.
//
// Use the same n in every process. When you change n, also call SetPermits with the new value. An acquire logs a
// warning if the total in Redis differs from n.
func (e *Expirable) WithDefault(n int64) *Expirable {
	bounded := NewExpirable(e.svc, e.Name())
	bounded.setDefault(n)
	return bounded
}

// setDefault sets the default of a new counter. An invalid n makes every later call fail.
func (s *counter) setDefault(n int64) {
	s.obj.SetInvalid(s.validateCount("WithDefault on", n, 1))
	s.defaultPermits = n
}

// applyDefault wraps op in default.lua or permits_default.lua, if the semaphore has a default.
func (s counter) applyDefault(op numbered.Operation) numbered.Operation {
	if s.defaultPermits != 0 {
		op.Args = script.ArgsOf(s.defaultPermits, s.channel, op.Verb, op.Args)
		op.Verb = "with_default"
	}
	return op
}

// warnOfStored logs the detail of a reply of default.lua.
func (s *Semaphore) warnOfStored(free string, site hold.CallSite) {
	s.svc.Notify.WarnStoredLimit(notify.StoredLimit{
		Kind: "semaphore", Name: s.Name(), Stored: "at least " + free, Default: strconv.FormatInt(s.defaultPermits, 10), Site: site,
		Remedy: "call Delete while no permit is in use, or use ExpirableSemaphore with WithLimit, which stores no number",
	})
}

// warnOfStored logs the detail of a reply of permits_default.lua.
func (e *Expirable) warnOfStored(total string, site hold.CallSite) {
	e.svc.Notify.WarnStoredLimit(notify.StoredLimit{
		Kind: HandleKind, Name: e.Name(), Stored: total, Default: strconv.FormatInt(e.defaultPermits, 10), Site: site,
		Remedy: "use WithLimit, which stores no number; or call SetPermits with the default if Java clients share the name",
	})
}

// discardable returns how many of the expired permits, which n.free includes, permits_default.lua
// would discard.
func (e *Expirable) discardable(n counts, expired int64) int64 {
	if e.defaultPermits == 0 {
		return 0
	}
	return min(expired, max(0, n.free+n.used-e.defaultPermits))
}
