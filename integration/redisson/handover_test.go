package redisson_test

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// party is one side of a handoff.
type party struct {
	ask  func() error // blocks until it has acquired
	give func() error
}

// exchange is a primitive that the two sides hand back and forth.
type exchange struct {
	java func(o *redisson.Owner, name string) party
	mine func(t *testing.T, c *holdfast.Client, name string) party
	// listens means that the Java waiter uses a listener instead of a parked thread.
	listens bool
}

func locks(java string, mine func(c *holdfast.Client, name string) holdfast.Locker) exchange {
	return exchange{
		java: func(o *redisson.Owner, name string) party {
			return javaLock(o.Object(java, name))
		},
		mine: func(t *testing.T, c *holdfast.Client, name string) party {
			t.Helper()
			return goLock(t, mine(c, name))
		},
	}
}

func javaLock(l *redisson.Object) party {
	return party{
		ask:  func() error { return l.Call("lock", fixed.Milliseconds(), redisson.Millis).Err() },
		give: func() error { return l.Call("unlock").Err() },
	}
}

func goLock(t *testing.T, l holdfast.Locker) party {
	t.Helper()
	var h *holdfast.Hold
	return party{
		ask: func() (err error) {
			h, err = l.Lock(t.Context(), holdfast.Lease(fixed))
			return err
		},
		give: func() error { return h.Unlock(t.Context()) },
	}
}

var exchanges = map[string]exchange{
	"Lock":       locks("Lock", plainLock),
	"FencedLock": locks("FencedLock", func(c *holdfast.Client, n string) holdfast.Locker { return c.FencedLock(n) }),
	"FairLock":   locks("FairLock", fairLock),
	"NonReentrantLock": locks("NonReentrantLock", func(c *holdfast.Client, n string) holdfast.Locker {
		return c.Lock(n, rlock.NonReentrant())
	}),
	"NonReentrantFairLock": locks("NonReentrantFairLock", func(c *holdfast.Client, n string) holdfast.Locker {
		return c.FairLock(n, rlock.NonReentrant())
	}),
	"WriteLock":                locks("WriteLock", writeKind.mine),
	"Java writes and Go reads": locks("WriteLock", readKind.mine),
	"Java reads and Go writes": locks("ReadLock", writeKind.mine),
	"MultiLock": {
		java: func(o *redisson.Owner, name string) party { return javaLock(o.MultiLock(name, name+"-2")) },
		mine: func(t *testing.T, c *holdfast.Client, name string) party {
			t.Helper()
			return goLock(t, c.MultiLock(c.Lock(name), c.Lock(name+"-2")))
		},
	},
	"Semaphore": {
		listens: true,
		java: func(o *redisson.Owner, name string) party {
			s := o.Object("Semaphore", name)
			s.Call("trySetPermits", 1).OK()
			return party{
				ask:  func() error { return s.Call("acquire").Err() },
				give: func() error { return s.Call("release").Err() },
			}
		},
		mine: func(t *testing.T, c *holdfast.Client, name string) party {
			t.Helper()
			s := c.Semaphore(name)
			return party{
				ask:  func() error { return s.Acquire(t.Context(), 1) },
				give: func() error { return s.Release(t.Context(), 1) },
			}
		},
	},
	"PermitExpirableSemaphore": {
		listens: true,
		java: func(o *redisson.Owner, name string) party {
			s := o.Object("PermitExpirableSemaphore", name)
			s.Call("trySetPermits", 1).OK()
			var id string
			return party{
				ask: func() error {
					f := s.Call("acquire", fixed.Milliseconds(), redisson.Millis)
					err := f.Err()
					if err == nil {
						id = redisson.Get[string](f)
					}
					return err
				},
				give: func() error { return s.Call("release", id).Err() },
			}
		},
		mine: func(t *testing.T, c *holdfast.Client, name string) party {
			t.Helper()
			s := c.ExpirableSemaphore(name)
			var p *rsemaphore.Permit
			return party{
				ask: func() (err error) {
					p, err = s.Acquire(t.Context(), holdfast.Lease(fixed))
					return err
				},
				give: func() error { return p.Release(t.Context()) },
			}
		},
	},
}

// scripts is how many scripts the server has run for all clients.
func scripts(t *testing.T, rdb *redis.Client) int64 {
	t.Helper()
	stats, err := rdb.Info(context.Background(), "commandstats").Result()
	require.NoError(t, err)
	var sum int64
	for line := range strings.Lines(stats) {
		name, rest, _ := strings.Cut(line, ":calls=")
		if name == "cmdstat_eval" || name == "cmdstat_evalsha" {
			calls, _, _ := strings.Cut(rest, ",")
			n, err := strconv.ParseInt(calls, 10, 64)
			require.NoError(t, err)
			sum += n
		}
	}
	return sum
}

// table is the state of one exchange.
type table struct {
	exchange

	rdb        *redis.Client
	mine, java party
	owner      *redisson.Owner
	name       string
}

func (e exchange) between(t *testing.T, c *holdfast.Client, j *redisson.JVM, rdb *redis.Client, name string) *table {
	t.Helper()
	o := j.Owner(t, name)
	return &table{exchange: e, rdb: rdb, mine: e.mine(t, c, name), java: e.java(o, name), owner: o, name: name}
}

// listened reports whether any channel of the name has a subscriber.
func (p *table) listened(t *testing.T) bool {
	t.Helper()
	on, err := p.rdb.PubSubChannels(context.Background(), "*{"+p.name+"}*").Result()
	require.NoError(t, err)
	return len(on) > 0
}

// goWaits makes Go wait for what Java holds. It returns once Go has tried, subscribed and tried again.
func (p *table) goWaits(t *testing.T) <-chan error {
	t.Helper()
	before := scripts(t, p.rdb)
	got := start(p.mine.ask)
	redistest.Eventually(t, func() bool { return p.listened(t) && scripts(t, p.rdb) >= before+2 }, "the Go waiter listens")
	return got
}

// javaWaits is the reverse.
func (p *table) javaWaits(t *testing.T) <-chan error {
	t.Helper()
	before := scripts(t, p.rdb)
	got := start(p.java.ask)
	sleeps := p.owner.Parked
	if p.listens {
		sleeps = func() bool { return p.listened(t) && scripts(t, p.rdb) >= before+2 }
	}
	redistest.Eventually(t, sleeps, "the Java waiter waits")
	return got
}

// A handoff between the sides needs only messages. Leases and poll intervals are long, so nothing else can wake a
// waiter.
func TestHandOver(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		c, _ := connect(t)
		rdb := server.Client(t)
		for what, e := range exchanges {
			if lacks(j.Version(), what) {
				continue
			}
			t.Run(what, func(t *testing.T) {
				p := e.between(t, c, j, rdb, strings.ReplaceAll(t.Name(), " ", "_"))
				require.NoError(t, p.java.ask())
				got := p.goWaits(t)
				require.NoError(t, p.java.give())
				require.NoError(t, redistest.Receive(t, got, "a message wakes Go"))

				got = p.javaWaits(t)
				require.NoError(t, p.mine.give())
				require.NoError(t, redistest.Receive(t, got, "a message wakes Java"))
				require.NoError(t, p.java.give())
			})
		}
	})
}

// Redisson publishes nothing for some releases, so a waiter finds them only when it retries.
func TestUnpublishedReleases(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		c, _ := connect(t)
		rdb := server.Client(t)
		for what, silently := range map[string]struct {
			takes []string // the first one is released
			wants kind
		}{
			"spin unlock": {[]string{"SpinLock"}, kinds[0]},
			"downgrade":   {[]string{"WriteLock", "ReadLock"}, readKind},
		} {
			t.Run(what, func(t *testing.T) {
				o, name := j.Owner(t, "a"), t.Name()
				for _, java := range silently.takes {
					o.Object(java, name).Call("lock").OK()
				}
				channel := strings.ReplaceAll(silently.wants.channel, "%", name)
				sub := rdb.Subscribe(t.Context(), channel)
				defer sub.Close()
				listening(t, rdb, channel, 1)
				o.Object(silently.takes[0], name).Call("unlock").OK()
				require.NoError(t, rdb.Publish(t.Context(), channel, "end").Err())
				require.Equal(t, "end", redistest.Receive(t, sub.Channel(), "a message").Payload)

				h, err := silently.wants.mine(c, name).TryLock(t.Context())
				require.NoError(t, err)
				require.NoError(t, h.Unlock(t.Context()))
			})
		}

		// A Java spin lock doesn't subscribe. It polls until it acquires.
		t.Run("a spin lock waits", func(t *testing.T) {
			h, err := c.Lock(t.Name()).Lock(t.Context(), holdfast.Lease(fixed))
			require.NoError(t, err)
			spins := j.Owner(t, "a").Object("SpinLock", t.Name())
			before := scripts(t, rdb)
			waits := spins.Call("lock", fixed.Milliseconds(), redisson.Millis)
			redistest.Eventually(t, func() bool { return scripts(t, rdb) >= before+5 }, "it polls")
			require.Zero(t, listeners(t, rdb, "redisson_lock__channel:{"+t.Name()+"}"))
			require.NoError(t, h.Unlock(t.Context()))
			waits.OK()
			spins.Call("unlock").OK()
		})
	})
}
