//go:build verify

package outages

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// held is an exclusive grant: a hold, or the only permit of a semaphore.
type held interface {
	Context() context.Context
	Unlock(ctx context.Context) error
	Extend(ctx context.Context, d time.Duration) error
	Detach() (string, error)
	ExpiresAt() time.Time
}

// acquirer is one client's way to acquire a name.
type acquirer struct {
	shared bool // its holders don't exclude each other
	lock   func(ctx context.Context) (held, error)
	try    func(ctx context.Context) (held, error)
	resume func(ctx context.Context, handle string) (held, error)
	// Operations that only locks have; nil for permits.
	locker rlock.Locker
}

// kind is a primitive used for mutual exclusion.
type kind struct {
	name string
	// mine is for the clients that the outage cuts off, and theirs for the others.
	mine, theirs func(c *holdfast.Client, name string) acquirer
	// build sets up the name. It is nil if no setup is needed.
	build func(ctx context.Context, c *holdfast.Client, name string) error
}

var kinds = []kind{
	{name: "lock", mine: plainAcquirer, theirs: plainAcquirer},
	same("fair lock", func(c *holdfast.Client, name string) rlock.Locker { return c.FairLock(name) }),
	same("fenced lock", func(c *holdfast.Client, name string) rlock.Locker { return c.FencedLock(name) }),
	same("spin lock", func(c *holdfast.Client, name string) rlock.Locker { return c.SpinLock(name, nil) }),
	{name: "read lock", mine: read, theirs: write},
	{name: "write lock", mine: write, theirs: read},
	{name: "multi lock", mine: func(c *holdfast.Client, name string) acquirer {
		return acquirerOf(c, c.MultiLock(c.Lock(name), c.Lock(name+"+")))
	}, theirs: plainAcquirer},
	{name: "permit", mine: permits, theirs: permits, build: func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.ExpirableSemaphore(name).SetPermits(ctx, 1)
	}},
}

func plainAcquirer(c *holdfast.Client, name string) acquirer { return acquirerOf(c, c.Lock(name)) }

func read(c *holdfast.Client, name string) acquirer {
	d := acquirerOf(c, c.RWLock(name).Read())
	d.shared = true
	return d
}

func write(c *holdfast.Client, name string) acquirer { return acquirerOf(c, c.RWLock(name).Write()) }

func same(name string, of func(*holdfast.Client, string) rlock.Locker) kind {
	d := func(c *holdfast.Client, name string) acquirer { return acquirerOf(c, of(c, name)) }
	return kind{name: name, mine: d, theirs: d}
}

func acquirerOf(c *holdfast.Client, l rlock.Locker) acquirer {
	return acquirer{
		lock:   func(ctx context.Context) (held, error) { return orNone(l.Lock(ctx)) },
		try:    func(ctx context.Context) (held, error) { return orNone(l.TryLock(ctx)) },
		resume: func(ctx context.Context, handle string) (held, error) { return orNone(c.Resume(ctx, handle)) },
		locker: l,
	}
}

// orNone returns a nil interface after an error, instead of one that holds a nil pointer.
func orNone(h *rlock.Hold, err error) (held, error) {
	if err != nil {
		return nil, err
	}
	return h, nil
}

// permit is the only permit of a semaphore.
type permit struct {
	*rsemaphore.Permit
	of *rsemaphore.Expirable
}

func (p permit) Unlock(ctx context.Context) error { return p.Release(ctx) }

func (p permit) Extend(ctx context.Context, d time.Duration) error {
	return p.of.Extend(ctx, p.ID(), d)
}

func permits(c *holdfast.Client, name string) acquirer {
	e := c.ExpirableSemaphore(name)
	wrap := func(p *rsemaphore.Permit, err error) (held, error) {
		if err != nil {
			return nil, err
		}
		return permit{p, e}, nil
	}
	return acquirer{
		lock:   func(ctx context.Context) (held, error) { return wrap(e.Acquire(ctx)) },
		try:    func(ctx context.Context) (held, error) { return wrap(e.TryAcquire(ctx)) },
		resume: func(ctx context.Context, handle string) (held, error) { return wrap(e.Resume(ctx, handle)) },
	}
}
