package hold

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
)

// Options are the settings of one acquisition.
type Options struct {
	Wait     time.Duration
	WaitSet  bool
	Lease    time.Duration
	LeaseSet bool
	AtLeast  time.Duration
	Later    bool   // AtLeast counts from Impl.StayFor on: see rlock.MayStay
	Caller   Caller // 0: the lock was called directly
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

// AtLeast is what users call rlock.AtLeast.
func AtLeast(d time.Duration) Option {
	return func(o *Options) { o.AtLeast, o.Later = d, false }
}

// Collect applies opts and checks what they say.
func Collect(opts []Option) (Options, error) {
	if len(opts) == 0 {
		return Options{}, nil
	}
	var o Options
	for _, set := range opts {
		if set != nil {
			set(&o)
		}
	}
	if o.LeaseSet {
		if err := lease.Check(o.Lease, "lease"); err != nil {
			return o, err
		}
		o.Lease = lease.Round(o.Lease)
	}
	if o.AtLeast != 0 {
		if err := lease.Check(o.AtLeast, "minimum time"); err != nil {
			return o, err
		}
		o.AtLeast = lease.Round(o.AtLeast)
	}
	return o, nil
}

// CollectFor is Collect for what is no lock: it has no minimum time, and a lease only if leased.
func CollectFor(what, name string, opts []Option, leased bool) (Options, error) {
	o, err := Collect(opts)
	switch {
	case err != nil:
	case o.AtLeast > 0:
		err = errs.Invalid("%s %s: only locks have a minimum time: leave the option AtLeast out", what, errs.Quote(name))
	case o.LeaseSet && !leased:
		err = errs.Invalid("%s %s: it has no lease: leave the option Lease out (permits that have one are those of ExpirableSemaphore)", what, errs.Quote(name))
	}
	return o, err
}
