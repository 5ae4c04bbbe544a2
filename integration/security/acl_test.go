package security

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	// lease is short enough for an exercise to wait for a renewal.
	lease = 12 * time.Second
	// moment is a wait or an interval that is meant to end.
	moment = 500 * time.Millisecond
	// longest ends an exercise that hangs. It has many steps.
	longest = 3 * redistest.Hang
)

// exercises maps each primitive to a function that uses all its features, as two clients of one user.
var exercises = map[string]func(context.Context, *pair) error{
	"Lock": func(ctx context.Context, p *pair) error {
		return p.lock(ctx, func(c *holdfast.Client) rlock.Locker { return c.Lock("n") })
	},
	"SpinLock": func(ctx context.Context, p *pair) error {
		return p.lock(ctx, func(c *holdfast.Client) rlock.Locker { return c.SpinLock("n", nil) })
	},
	"FencedLock": func(ctx context.Context, p *pair) error { return p.fenced(ctx) },
	"FairLock": func(ctx context.Context, p *pair) error {
		err := p.lock(ctx, func(c *holdfast.Client) rlock.Locker { return c.FairLock("n") })
		return errors.Join(err, p.queue(ctx))
	},
	"MultiLock": func(ctx context.Context, p *pair) error {
		return p.lock(ctx, func(c *holdfast.Client) rlock.Locker { return c.MultiLock(c.Lock("n"), c.Lock("m")) })
	},
	"RWLock": func(ctx context.Context, p *pair) error {
		return errors.Join(
			p.lock(ctx, func(c *holdfast.Client) rlock.Locker { return c.RWLock("w").Write() }),
			p.readers(ctx),
		)
	},
	"Semaphore":          func(ctx context.Context, p *pair) error { return p.semaphore(ctx) },
	"ExpirableSemaphore": func(ctx context.Context, p *pair) error { return p.expirable(ctx) },
	"Latch":              func(ctx context.Context, p *pair) error { return p.latch(ctx) },
	"RateLimiter":        func(ctx context.Context, p *pair) error { return p.limiter(ctx) },
	"Quota":              func(ctx context.Context, p *pair) error { return p.quota(ctx) },
	"Election":           func(ctx context.Context, p *pair) error { return p.election(ctx) },
	"Inspect, Locks":     func(ctx context.Context, p *pair) error { return p.inspect(ctx) },
}

// A user with exactly the documented permissions can do everything, including notifications.
func TestACLDocumentedPermissionsSuffice(t *testing.T) {
	rows := documented(t)
	for what := range exercises {
		require.Contains(t, rows, what)
	}
	for what, exercise := range exercises {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, rows[what])
			require.NoError(t, exercise(within(t, longest), p))
			require.NoError(t, errors.Join(p.failures()...), "in the background")
			log := p.closeAndReadLog()
			require.NotContains(t, log, "refused")
			require.NotContains(t, log, "PUBLISH is denied")
		})
	}
}

// If one permission is missing, the error names it. Without pub/sub, waiters poll.
func TestACLErrorNamesTheMissingPermission(t *testing.T) {
	rows := documented(t)
	for what := range exercises {
		all := rows[what]
		for _, c := range all.commands {
			t.Run(what+"/"+c, func(t *testing.T) {
				if c != "eval" {
					t.Parallel()
				} else { // it is needed once per script: these come first, one by one
					require.NoError(t, redistest.For(t).Client(t).ScriptFlush(t.Context()).Err())
				}
				less := all
				less.commands = without(all.commands, c)
				if onlyQueueNeeds(t, what, c) {
					runWithoutPermission(t, what, less, "")
				} else {
					runWithoutPermission(t, what, less, c)
				}
			})
		}
		for _, k := range all.keys {
			t.Run(what+"/key "+k, func(t *testing.T) {
				t.Parallel()
				less := all
				less.keys = without(all.keys, k)
				runWithoutPermission(t, what, less, "key")
			})
		}
		for _, c := range all.channels {
			t.Run(what+"/channel "+c, func(t *testing.T) {
				t.Parallel()
				less := all
				less.channels = without(all.channels, c)
				runWithoutPermission(t, what, less, "")
			})
		}
	}
}

// runWithoutPermission runs an exercise with one permission missing, and requires an error that names it. If only notifications
// or the queue of clients need the permission, the exercise must succeed.
func runWithoutPermission(t *testing.T, what string, r permissions, lacks string) {
	p := newPair(t, r, holdfast.WithPollFallback(50*time.Millisecond))
	err := errors.Join(exercises[what](within(t, longest), p), errors.Join(p.failures()...))
	switch lacks {
	case "", "publish", "subscribe", "unsubscribe", "ping", "pubsub|numsub", "getrange":
		require.NoError(t, err)
		return
	}
	log := p.closeAndReadLog()
	// A leader whose term has lapsed logs the denial and campaigns again. Without HDEL, it then finds both its holder IDs in the key.
	hasCampaignedAgain := what == "Election" && lacks == "hdel" && errors.Is(err, holdfast.ErrInvalid)
	if err == nil || hasCampaignedAgain { // a failure in the background shows only in the log
		err = fmt.Errorf("%w: %s", holdfast.ErrDenied, log)
	}
	require.ErrorIs(t, err, holdfast.ErrDenied)
	require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
	text := strings.ReplaceAll(err.Error(), strings.TrimSuffix(p.prefix, ":"), "") // the test's name has the permission too
	require.Contains(t, strings.ToLower(text), lacks)
	if lacks == "key" {
		require.Contains(t, err.Error(), p.prefix, "the error names the keys")
	}
	require.NotContains(t, err.Error()+log, password)
}

// The row for reports is enough for a user of any primitive to publish, and to read who blocks it.
func TestACLReports(t *testing.T) {
	t.Parallel()
	rows := documented(t)
	r := rows["ExpirableSemaphore"]
	r.commands = slices.Concat(r.commands, rows["for reports, which are optional"].commands)
	p := newPair(t, r)
	ctx := bounded(t)
	_, err := p.a.ExpirableSemaphore("n").WithDefault(1).Acquire(ctx)
	require.NoError(t, err)
	rdb := redistest.For(t).Client(t) // a slow wait is logged once, so its blocker must have reported by then
	redistest.Eventually(t, func() bool { return rdb.Exists(ctx, p.prefix+inspect.ReportsName).Val() == 1 }, "the permit is not reported")
	go func() { _, _ = p.b.ExpirableSemaphore("n").Acquire(ctx) }() // until the client is closed
	redistest.Eventually(t, func() bool { return strings.Contains(p.log.String(), "blocker="+p.a.ID()) }, "no slow wait names its blocker")
	require.NotContains(t, p.closeAndReadLog(), "refused")
}

// Redisson's heartbeats are optional. Without their key, a fair lock serves its queue and leaves no trace of a refusal,
// if the server lets a script ask the ACL.
func TestACLFairLockSharesHeartbeatsIfAllowed(t *testing.T) {
	for name, optional := range map[string][]string{"denied": nil, "allowed": {"redisson_lock_alive:{app:*}"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fair, inspection := documented(t)["FairLock"], documented(t)["Inspect, Locks"]
			p := newPair(t, permissions{slices.Concat(fair.keys, inspection.keys, optional), fair.channels, slices.Concat(fair.commands, inspection.commands)})
			ctx, rdb, shared := bounded(t), redistest.For(t).Client(t), "redisson_lock_alive:{"+p.prefix+"n}"
			h, err := p.a.FairLock("n").Lock(ctx)
			require.NoError(t, err)
			done := make(chan error, 1)
			go func() { done <- p.b.FairLock("n").Do(ctx, func(context.Context) error { return nil }) }()
			redistest.Eventually(t, func() bool {
				i, err := p.a.Inspect(ctx, "n")
				return err == nil && i.QueueLen == 1 && i.Queue[0].Alive
			}, "the waiter is queued")
			require.EqualValues(t, len(optional), rdb.ZCard(ctx, shared).Val())
			require.NoError(t, h.Unlock(ctx))
			require.NoError(t, redistest.Receive(t, done, "the waiter is served"))
			require.Zero(t, rdb.Exists(ctx, shared).Val())
			require.NoError(t, p.queue(ctx))

			canAsk, err := rdb.Eval(ctx, "return redis.acl_check_cmd and 1 or 0", nil).Bool()
			require.NoError(t, err)
			refusals, err := rdb.Do(ctx, "acl", "log").Result()
			require.NoError(t, err)
			require.Equal(t, optional == nil && !canAsk, strings.Contains(fmt.Sprint(refusals), "redisson_lock_alive"), refusals)
		})
	}
}

// A script that is denied halfway is undone. Otherwise a lock without an expiry would be held forever.
func TestACLPartialAcquireIsUndone(t *testing.T) {
	all := documented(t)
	for what, take := range map[string]func(*pair) rlock.Locker{
		"Lock":       func(p *pair) rlock.Locker { return p.a.Lock("n") },
		"FencedLock": func(p *pair) rlock.Locker { return p.a.FencedLock("n") },
		"FairLock":   func(p *pair) rlock.Locker { return p.a.FairLock("n") },
		"MultiLock":  func(p *pair) rlock.Locker { return p.a.MultiLock(p.a.Lock("n"), p.a.Lock("m")) },
		"RWLock":     func(p *pair) rlock.Locker { return p.a.RWLock("n").Write() },
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			less := all[what]
			less.commands = without(less.commands, "pexpire")
			p := newPair(t, less)
			_, err := take(p).Lock(bounded(t))
			require.ErrorIs(t, err, holdfast.ErrDenied)
			require.ErrorContains(t, err, "PEXPIRE")
			rdb := redistest.For(t).Client(t)
			redistest.Eventually(t, func() bool {
				n, err := rdb.Exists(t.Context(), p.prefix+"n", p.prefix+"m").Result()
				return err == nil && n == 0
			}, "it is undone")
		})
	}
}

// pair is two clients of one user, as if in two processes.
type pair struct {
	t      *testing.T
	prefix string
	url    string
	a, b   *holdfast.Client
	log    logBuffer

	renewals atomic.Int64 // successful or not

	mu     sync.Mutex
	failed []error // renewals
}

func newPair(t *testing.T, r permissions, opts ...holdfast.Option) *pair {
	name := strings.NewReplacer("/", "-", "|", "_", " ", "_", "*", "", "{", "", "}", "", ":", "_", ",", "").Replace(t.Name())
	p := &pair{t: t, prefix: name + ":"}
	p.url = r.user(t, name, p.prefix)
	if !slices.Contains(r.commands, "hmget") || !slices.Contains(r.commands, "hkeys") { // reports are optional, and have their own row
		opts = append(opts, holdfast.WithoutReports())
	}
	opts = append(opts, holdfast.WithPrefix(p.prefix), holdfast.WithLease(lease), holdfast.WithObserver(p.observe), p.log.option())
	p.a, p.b = open(t, p.url, opts...), open(t, p.url, opts...)
	return p
}

func (p *pair) observe(e holdfast.Event) {
	switch e := e.(type) {
	case holdfast.Renewed:
		p.renewals.Add(1)
	case holdfast.RenewalFailed:
		p.mu.Lock()
		defer p.mu.Unlock()
		p.failed = append(p.failed, e.Err)
		p.renewals.Add(1)
	}
}

func (p *pair) failures() []error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failed
}

// closeAndReadLog closes both clients, which flushes their queued log records, and returns the log.
func (p *pair) closeAndReadLog() string {
	require.NoError(p.t, errors.Join(p.a.Close(), p.b.Close()))
	return p.log.String()
}

// step names the call that failed.
func step(what string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
