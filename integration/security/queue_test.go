package security

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

// queueWarning is part of what a client logs if the queue of clients is denied.
const queueWarning = "the queue of waiting clients is denied"

// beforeQueue returns each row as of the last release in which it had no queue of clients.
func beforeQueue(t *testing.T) map[string]permissions {
	rows := readRows(t, "testdata/acl_bdda5fd.md")
	maps.Copy(rows, readRows(t, "testdata/acl_67c073e.md"))
	election := rows["Election"]
	election.commands = append(election.commands, "set") // for its tokens, as the upgrade steps say
	rows["Election"] = election
	return rows
}

// onlyQueueNeeds reports whether a command is in a row only for the queue of clients.
func onlyQueueNeeds(t *testing.T, row, command string) bool {
	_, hasQueue := queueUsers[row]
	return hasQueue && slices.Contains(documented(t)[row].commands, command) && !slices.Contains(beforeQueue(t)[row].commands, command)
}

// A user runs work while it has the name "n", which admits one caller at a time.
type user func(ctx context.Context, c *holdfast.Client, work func()) error

func lockUser(of func(*holdfast.Client) rlock.Locker) user {
	return func(ctx context.Context, c *holdfast.Client, work func()) error {
		return of(c).Do(ctx, func(context.Context) error { work(); return nil })
	}
}

// queueUsers has the rows whose primitives use the queue of clients.
var queueUsers = map[string]user{
	"Lock":       lockUser(func(c *holdfast.Client) rlock.Locker { return c.Lock("n") }),
	"FencedLock": lockUser(func(c *holdfast.Client) rlock.Locker { return c.FencedLock("n") }),
	"MultiLock":  lockUser(func(c *holdfast.Client) rlock.Locker { return c.MultiLock(c.Lock("n"), c.Lock("o")) }),
	"RWLock":     lockUser(func(c *holdfast.Client) rlock.Locker { return c.RWLock("n").Write() }),
	"Election": func(ctx context.Context, c *holdfast.Client, work func()) error {
		over := errors.New("the term has ended")
		if err := c.Election("n").Run(ctx, func(context.Context, relection.Term) error { work(); return over }); !errors.Is(err, over) {
			return err
		}
		return nil
	},
	"Semaphore": func(ctx context.Context, c *holdfast.Client, work func()) error {
		s := c.Semaphore("n").WithDefault(1)
		if err := s.Acquire(ctx, 1); err != nil {
			return err
		}
		work()
		return s.Release(ctx, 1)
	},
	"ExpirableSemaphore": func(ctx context.Context, c *holdfast.Client, work func()) error {
		p, err := c.ExpirableSemaphore("n").WithDefault(1).Acquire(ctx)
		if err != nil {
			return err
		}
		work()
		return p.Release(ctx)
	},
	"RateLimiter": func(ctx context.Context, c *holdfast.Client, work func()) error {
		l := c.RateLimiter("n")
		if _, err := l.TrySetRate(ctx, rlimiter.Overall, 1, time.Hour); err != nil {
			return err
		}
		if err := l.Acquire(ctx, 1); err != nil {
			return err
		}
		work()
		return l.Release(ctx, 1)
	},
	"Quota": func(ctx context.Context, c *holdfast.Client, work func()) error {
		unlimited, cancel := context.WithCancel(context.WithoutCancel(ctx)) // a deadline would fail the call at once
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		grant, err := c.Quota("n", rquota.Window("calls", 1, 3650*24*time.Hour)).Acquire(unlimited)
		if err != nil {
			return err
		}
		work()
		return grant.Settle(ctx, rquota.Cost("calls", 0))
	},
}

// fleet is several clients of one user, each with its own log.
type fleet struct {
	prefix string
	logs   map[*holdfast.Client]*logBuffer
	admin  *holdfast.Client // of the default user
}

func newFleet(t *testing.T, r permissions) *fleet {
	name := strings.ReplaceAll(t.Name(), "/", "-")
	f := &fleet{prefix: name + ":", logs: make(map[*holdfast.Client]*logBuffer)}
	r.commands = slices.Concat(r.commands, documented(t)[replicasRow].commands)
	url := r.user(t, name, f.prefix)
	opts := []holdfast.Option{holdfast.WithPrefix(f.prefix), holdfast.WithoutReports(), holdfast.WithPollFallback(200 * time.Millisecond)}
	f.admin = open(t, redistest.For(t).URL(), opts...)
	for range 3 {
		log := &logBuffer{}
		f.logs[open(t, url, append(slices.Clone(opts), log.option())...)] = log
	}
	return f
}

// contend has every client use the name several times. They start while the admin has it, which it keeps until
// blocked is true.
func (f *fleet) contend(t *testing.T, use user, blocked func() bool) {
	ctx := bounded(t)
	var calls errgroup.Group
	var inside atomic.Int32
	require.NoError(t, use(ctx, f.admin, func() {
		for c := range f.logs {
			calls.Go(func() (err error) {
				for range 3 {
					err = errors.Join(err, use(ctx, c, func() {
						assert.EqualValues(t, 1, inside.Add(1), "callers inside")
						runtime.Gosched()
						inside.Add(-1)
					}))
				}
				return err
			})
		}
		redistest.Eventually(t, blocked, "the clients are blocked")
	}))
	require.NoError(t, calls.Wait())
	for c := range f.logs {
		require.NoError(t, c.Close()) // it flushes the log
	}
}

// lasting returns the keys of the queue that have no expiry.
func (f *fleet) lasting(t *testing.T) (keys []string) {
	rdb := redistest.For(t).Client(t)
	all, err := rdb.Keys(t.Context(), f.prefix+"*:holdfast:*:queue*").Result()
	require.NoError(t, err)
	return slices.DeleteFunc(all, func(key string) bool { return rdb.PTTL(t.Context(), key).Val() != -1 })
}

func TestACLDocumentedRowsUseTheQueue(t *testing.T) {
	for row, use := range queueUsers {
		t.Run(row, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, documented(t)[row])
			f.contend(t, use, func() bool {
				i, err := f.admin.Inspect(t.Context(), "n")
				return err == nil && i.QueuedClients == len(f.logs)
			})
			for _, log := range f.logs {
				require.NotContains(t, log.String(), "level=WARN")
			}
			require.Empty(t, f.lasting(t))
		})
	}
}

// Without the permissions of the queue, clients race for the name and say so once.
func TestACLRowsBeforeTheQueueStillWork(t *testing.T) {
	for row, use := range queueUsers {
		t.Run(row, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, beforeQueue(t)[row])
			f.contend(t, use, func() bool {
				assert.Empty(t, f.lasting(t))
				return !slices.ContainsFunc(slices.Collect(maps.Values(f.logs)), func(log *logBuffer) bool {
					return !strings.Contains(log.String(), queueWarning)
				})
			})
			for _, log := range f.logs {
				require.Equal(t, 1, strings.Count(log.String(), "level=WARN"), log.String())
			}
			require.Empty(t, f.lasting(t))
		})
	}
}

// Every method still works, and waiters are notified.
func TestACLRowsBeforeTheQueueSuffice(t *testing.T) {
	for row, exercise := range exercises {
		t.Run(row, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, beforeQueue(t)[row])
			require.NoError(t, exercise(bounded(t), p))
			require.NoError(t, errors.Join(p.failures()...), "in the background")
			log := p.closeAndReadLog()
			require.NotContains(t, log, "SUBSCRIBE was refused")
			require.NotContains(t, log, "PUBLISH is denied")
		})
	}
}

// Diagnose names the permissions that the queue lacks. Ping doesn't, because locks work.
func TestACLDiagnoseNamesWhatTheQueueLacks(t *testing.T) {
	rights := func(t *testing.T, r permissions) holdfast.Check {
		c := newPair(t, r).a
		require.NoError(t, c.Ping(bounded(t)))
		checks, err := c.Diagnose(bounded(t))
		require.NoError(t, err)
		return checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "rights" })]
	}
	t.Run("documented", func(t *testing.T) {
		require.Equal(t, holdfast.CheckOK, rights(t, documented(t)["Lock"]).Status)
	})
	t.Run("before", func(t *testing.T) {
		check := rights(t, beforeQueue(t)["Lock"])
		require.Equal(t, holdfast.CheckWarning, check.Status)
		for _, c := range documented(t)["Lock"].commands {
			require.Equal(t, onlyQueueNeeds(t, "Lock", c), slices.Contains(strings.Fields(check.Advice), "+"+c), "%s in %q", c, check.Advice)
		}
	})
}
