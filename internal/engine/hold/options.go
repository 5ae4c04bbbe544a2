package hold

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Options are the settings of one acquisition. When you add a field, decide in ForMember whether the
// members of a multi lock or quorum get it.
type Options struct {
	Wait            time.Duration
	WaitSet         bool
	Lease           time.Duration
	LeaseSet        bool
	MinHold         time.Duration
	MinHoldDeferred bool          // Unlock ignores MinHold unless Impl.ReserveFor was called; see rlock.MayStay
	MaxHold         time.Duration // 0: no limit
	UseBy           time.Time     // see the option
	CallEnd         time.Time     // of a member: when the whole call gives up; see throttle.Work
	CallBegan       time.Time     // of a member: when the whole call began, if that doesn't wait
	KeepsBatches    bool          // of a composite and its members: a multi lock tries several members at once
	Continues       bool          // see the option
	Unreported      bool          // see the option
	Inner           bool          // see Subject.Inner
	NeedsGrace      bool          // see the option
	FirstHoldID     uint64        // of a member: NextID when the whole call began
	Role            Role
	Majority        *Majority // nil unless it is for a member of a quorum
	CallSite        CallSite  // 0 if the user called the lock directly

	GivenLease, GivenMinHold time.Duration // before ParseOptions has rounded them
}

// Waits reports whether the acquisition waits for a busy lock. blocking is the result if Wait isn't set.
func (o *Options) Waits(blocking bool) bool {
	if o.WaitSet {
		return o.Wait > 0
	}
	return blocking
}

// Explain returns err, the error of the acquisition. If the name was busy and Wait is too short to be meant, it asks
// about the unit: Java's tryLock(5, SECONDS) is easily ported as Wait(5), which works until there is contention.
func (o *Options) Explain(err error) error {
	if err == nil || o.Inner || !slip.LacksUnit(o.Wait) {
		return err
	}
	return errs.WithNote(err, fmt.Sprintf("Wait was only %v: is a unit missing, such as time.Second?", o.Wait))
}

// ForMember returns the options that a multi lock or quorum passes to each of its members.
//
// Wait, UseBy, Continues and Majority are omitted, because the group decides them for each member. NeedsGrace is for plain locks.
// The minimum hold time is deferred and the maximum omitted, because both start only when the whole group is acquired. The result
// has no spare capacity, so members can append to it concurrently.
func (o *Options) ForMember() []Option {
	var opts []Option
	if o.LeaseSet {
		opts = append(opts, Lease(o.Lease))
	}
	if o.MinHold > 0 {
		opts = append(opts, MayStay(o.MinHold))
	}
	if began, end := o.CallBegan, o.CallEnd; !end.IsZero() {
		opts = append(opts, func(o *Options) { o.CallBegan, o.CallEnd = began, end })
	}
	if id := o.FirstHoldID; id != 0 {
		opts = append(opts, func(o *Options) { o.FirstHoldID = id })
	}
	if o.KeepsBatches {
		opts = append(opts, func(o *Options) { o.KeepsBatches = true })
	}
	if o.Inner {
		opts = append(opts, func(o *Options) { o.Inner = true })
	}
	if o.Unreported {
		opts = append(opts, Unreported)
	}
	if o.Role != Ordinary {
		opts = append(opts, As(o.Role))
	}
	return slices.Clip(o.CallSite.AddTo(opts))
}

// Option modifies Options.
type Option func(*Options)

// Wait implements rlock.Wait.
func Wait(d time.Duration) Option {
	return func(o *Options) { o.Wait, o.WaitSet = min(d, lease.Max), true }
}

// Lease implements rlock.Lease.
func Lease(d time.Duration) Option {
	return func(o *Options) { o.Lease, o.LeaseSet = d, true }
}

// AtLeast implements rlock.AtLeast.
func AtLeast(d time.Duration) Option {
	return func(o *Options) { o.MinHold, o.MinHoldDeferred = d, false }
}

// AtMost implements rlock.AtMost.
func AtMost(d time.Duration) Option {
	return func(o *Options) { o.MaxHold = min(d, lease.Max) }
}

// MayStay implements rlock.MayStay.
func MayStay(d time.Duration) Option {
	return func(o *Options) { o.MinHold, o.MinHoldDeferred = d, true }
}

// UseBy tells a lock when a grant stops being of use to a multi lock or quorum, which has more to do afterwards. The lock
// passes the waiter over as if that were its deadline, but the call doesn't end then.
func UseBy(t time.Time) Option {
	return func(o *Options) { o.UseBy = t }
}

// Continues tells a lock that its caller has had its turn, as with the first member of a multi lock. Its attempt
// then isn't held back as new work.
func Continues(o *Options) { o.Continues = true }

// NeedsGrace tells a lock that it is for a function with a grace; see drain.Call.
func NeedsGrace(o *Options) { o.NeedsGrace = true }

// Unreported keeps a short wait out of the reports. A multi lock ends it by itself and releases its other members, so it is
// no part of a deadlock. Ensure reports a wait of its own.
func Unreported(o *Options) { o.Unreported = true }

// Apply applies the options that aren't nil to target, and returns target.
func Apply[T any, O ~func(*T)](target *T, opts []O) *T {
	for _, set := range opts {
		if set != nil {
			set(target)
		}
	}
	return target
}

// Collect returns the zero value with the options applied. It allocates only if there are any.
func Collect[T any, O ~func(*T)](opts []O) (zero T) {
	if len(opts) == 0 {
		return zero
	}
	return *Apply(new(T), opts)
}

// ParseOptions applies opts, validates the result, and rounds the lease and the minimum hold time up to
// whole milliseconds.
func ParseOptions(opts []Option) (Options, error) {
	o := Collect(opts)
	var badLease, badMinHold, badMaxHold error
	if o.LeaseSet {
		badLease = lease.Check(o.Lease, "lease")
	}
	if o.MinHold != 0 {
		badMinHold = lease.CheckKept(o.MinHold, "minimum hold time")
	}
	if o.MaxHold != 0 {
		badMaxHold = lease.Check(o.MaxHold, "maximum hold time")
	}
	o.GivenLease, o.GivenMinHold = o.Lease, o.MinHold
	o.Lease, o.MinHold = lease.Round(o.Lease), lease.Round(o.MinHold)
	return o, cmp.Or(badLease, badMinHold, badMaxHold)
}

// ParseNonLockOptions is ParseOptions for primitives other than locks. It rejects a minimum hold time,
// and rejects a lease and a maximum hold time unless leased is set. op and name appear in the errors.
func ParseNonLockOptions(op, name string, opts []Option, leased bool) (Options, error) {
	o, err := ParseOptions(opts)
	switch {
	case err != nil:
	case o.MinHold > 0:
		err = errs.Invalid("%s %s: only locks have a minimum hold time; omit the AtLeast option", op, errs.Quote(name))
	case o.MaxHold > 0 && !leased:
		err = errs.Invalid("%s %s: nothing records its holder; omit the AtMost option, or use ExpirableSemaphore", op, errs.Quote(name))
	case o.LeaseSet && !leased:
		err = errs.Invalid("%s %s: it has no lease; omit the Lease option, or use ExpirableSemaphore for permits with a lease",
			op, errs.Quote(name))
	}
	return o, err
}
