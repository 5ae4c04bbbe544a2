package rsemaphore

import (
	"context"
	"strconv"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
)

// WithDefault returns a semaphore of the same name that initializes itself with n permits, so
// that it needs no TrySetPermits and recovers when Redis loses its data. It sends no command and
// leaves s unchanged. If n is below 1 or above 2^53 - 1, every call on the result returns ErrInvalid.
//
// An acquire, Release, Drain or AddPermits that finds the key missing sets it to n first, even after Delete
// or Expire. Until then Available returns n and Exists returns false. An existing key keeps its value, and
// ReleaseIfExists never creates the key. An acquire that finds more than n permits free logs a warning, at
// most once per minute. A stored number below n causes no warning, because it looks the same as permits in
// use.
//
// n is also a ceiling for releases through the returned semaphore: a permit that would raise the number of
// free permits above n is discarded without an error. Redis does not know of permits acquired before a data
// loss, so more than n can be in use until the ceiling has discarded the excess. That happens when the
// semaphore is idle enough for n permits to be free.
//
// Use the same n in every process. Do not combine WithDefault with AddPermits: releases discard the permits
// that were added above n, and a data loss forgets the change. A larger n takes effect only after Delete,
// and a smaller n takes effect gradually, as the ceiling discards permits.
//
// The default repairs a missing key, not a stale one: a semaphore that is restored from an old
// snapshot can have too few permits. Redisson has no equivalent.
func (s *Semaphore) WithDefault(n int64) *Semaphore {
	bounded := NewSemaphore(s.obj.Svc, s.Name())
	bounded.setDefault(n)
	return bounded
}

// WithDefault returns a semaphore of the same name that initializes itself with n permits, so
// that it needs no TrySetPermits and recovers when Redis loses its data. It sends no command and
// leaves e unchanged. If n is below 1 or above 2^53 - 1, every call on the result returns ErrInvalid.
//
// An acquire, release, Extend or AddPermits that finds the key missing first sets it to n minus the number
// of unexpired permits in use, even after Delete or Expire. Until then Available and Permits report as if
// that had happened, and Exists returns false. An existing key keeps its value: an acquire that finds a
// total other than n logs a warning, at most once per minute.
//
// n is also a ceiling for the returned semaphore and the permits acquired through it: while free and
// acquired permits add up to more than n, a permit that is released or expires is discarded. A permit that
// Redis has lost ends at its next renewal, or with its fixed lease. Until then more than n can be in use.
//
// Use the same n in every process. To change it, also call SetPermits with the new n. Do not store a
// number other than n: permits above n are discarded, and a data loss forgets the change. Redisson has no
// equivalent.
//
// The key never expires. Prefer [Expirable.WithLimit] unless Java clients share the name.
func (e *Expirable) WithDefault(n int64) *Expirable {
	bounded := NewExpirable(e.obj.Svc, e.Name())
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
		op.Verb, op.Args = "with_default", append([]any{s.defaultPermits, s.channel, op.Verb}, op.Args...)
	}
	return op
}

// warnOfStored logs the detail of a reply of default.lua.
func (s *Semaphore) warnOfStored(free string) {
	s.obj.Svc.WarnStoredLimit(core.StoredLimit{
		Kind: "semaphore", Name: s.Name(), Stored: "at least " + free, Default: strconv.FormatInt(s.defaultPermits, 10),
		Remedy: "call Delete while no permit is in use, or use ExpirableSemaphore with WithLimit, which stores no number",
	})
}

// warnOfStored logs the detail of a reply of permits_default.lua.
func (e *Expirable) warnOfStored(total string) {
	e.obj.Svc.WarnStoredLimit(core.StoredLimit{
		Kind: HandleKind, Name: e.Name(), Stored: total, Default: strconv.FormatInt(e.defaultPermits, 10),
		Remedy: "use WithLimit, which stores no number; or call SetPermits with the default if Java clients share the name",
	})
}

// availableOrDefault reads the number of free permits, which is the default if the key is missing.
func (s *Semaphore) availableOrDefault(ctx context.Context) (int64, error) {
	value, err := s.obj.Read(ctx, opRead, script.NewQuery(script.Get, s.obj.RedisKey()))
	switch {
	case err != nil:
		return 0, err
	case value.IsNil:
		return s.defaultPermits, nil
	}
	return s.obj.ParseNumber(ctx, value.Text)
}

// discardable returns how many of the expired permits, which n.free includes, permits_default.lua
// would discard.
func (e *Expirable) discardable(n counts, expired int64) int64 {
	if e.defaultPermits == 0 {
		return 0
	}
	return min(expired, max(0, n.free+n.used-e.defaultPermits))
}
