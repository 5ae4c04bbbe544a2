package hold

import (
	"cmp"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
)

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

// Waits reports whether the acquisition waits for a busy lock. blocking is whether it does without the option Wait.
func (o *Options) Waits(blocking bool) bool {
	if o.WaitSet {
		return o.Wait > 0
	}
	return blocking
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
		badMinimum = lease.Check(o.MinHold, "minimum hold time")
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
		err = errs.Invalid("%s %s: only locks have a minimum hold time; omit the AtLeast option", what, errs.Quote(name))
	case o.LeaseSet && !leased:
		err = errs.Invalid("%s %s: it has no lease; omit the Lease option, or use ExpirableSemaphore for permits with a lease", what, errs.Quote(name))
	}
	return o, err
}
