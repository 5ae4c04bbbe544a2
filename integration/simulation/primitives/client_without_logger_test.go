package primitives

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/schedule"
)

// playWithDefaultLog plays f in a subtest whose scene gets the records of slog.Default. So its test must not be parallel.
func playWithDefaultLog(t *testing.T, subtest string, servers int, f func(s scene)) {
	t.Helper()
	t.Run(subtest, func(t *testing.T) {
		playSeriallyOn(t, servers, func(s scene) {
			defer log.SetFlags(log.Flags())
			defer log.SetOutput(log.Writer())
			defer slog.SetDefault(slog.Default())
			slog.SetDefault(s.logger())
			f(s)
		})
	})
}

// hang lets a call block for a minute, and then cancels it. It has no deadline, whose error might explain the mistake.
func (s scene) hang(call func(context.Context) error) {
	s.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(time.Minute, cancel).Stop()
	require.ErrorIs(s, call(ctx), context.Canceled)
}

// startReports starts the report timer of l's client and lets part of its interval pass, so that no report is due together
// with a renewal of the next hold. A renewal that meets a report leaves the start of the leak check to the next one.
func (s scene) startReports(l rlock.Locker) {
	s.Helper()
	require.NoError(s, l.Do(s.Ctx, nothing))
	time.Sleep(settle)
}

// collectUntil runs the garbage collector until a record contains text.
func (s scene) collectUntil(text string) {
	s.Helper()
	time.Sleep(renewal + settle) // a renewal starts the leak check of a hold
	redistest.Eventually(s, func() bool {
		runtime.GC()
		return len(s.logged(text)) > 0
	}, "%q is logged", text)
}

// requireShown requires that text is logged, with the way to see more, and at most once by each client.
func (s scene) requireShown(text string) {
	s.Helper()
	lines := s.logged(text)
	require.NotEmpty(s, lines, "the log: %s", s.logged(""))
	require.LessOrEqual(s, len(lines), len(s.Servers), "%s", lines)
	require.Contains(s, lines[0], "holdfast.WithLogger shows all")
}

func outlast(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func outlastWithResult(ctx context.Context) ([]byte, error) {
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

// lockMistake is code that is written by habit. lock and rival return a new value for each call, and exclude each other.
type lockMistake struct {
	shows string
	make  func(s scene, c *holdfast.Client, lock, rival func() rlock.Locker)
}

var lockMistakes = map[string]lockMistake{
	"the outer context inside Do": {"waiting for another hold of this process", func(s scene, _ *holdfast.Client, lock, rival func() rlock.Locker) {
		s.hang(func(outer context.Context) error {
			return lock().Do(outer, func(context.Context) error {
				return rival().Do(outer, nothing)
			})
		})
	}},
	"the outer context, with one helper": {"waiting for another hold of this process", func(s scene, _ *holdfast.Client, lock, rival func() rlock.Locker) {
		s.hang(func(outer context.Context) error {
			withLock := func(l rlock.Locker, work func() error) error {
				return l.Do(outer, func(context.Context) error { return work() })
			}
			return withLock(lock(), func() error { return withLock(rival(), nil) })
		})
	}},
	"the outer context, with a repeated Wait": {"waiting for another hold of this process", func(s scene, _ *holdfast.Client, lock, rival func() rlock.Locker) {
		s.repeatWaitInside(lock(), rival())
	}},
	"the same under a fixed lease": {"waiting for another hold of this process", func(s scene, _ *holdfast.Client, lock, rival func() rlock.Locker) {
		s.repeatWaitInside(lock(), rival(), holdfast.Lease(time.Minute))
	}},
	"the literal finally": {"IsHeld is false", func(s scene, _ *holdfast.Client, lock, _ func() rlock.Locker) {
		l := lock()
		defer s.unlock(s.must(l.Lock(s.Ctx)))
		held, _ := l.IsHeld(s.Ctx) // as Java's has no error
		require.False(s, held)
	}},
	"Unlock as with a mutex": {"Unlock released nothing", func(s scene, _ *holdfast.Client, lock, _ func() rlock.Locker) {
		l := lock()
		defer s.unlock(take(s, s.Ctx, l, holdfast.Lease(time.Minute))) // it is still held
		for range 2 {
			require.ErrorContains(s, l.Unlock(s.Ctx), "use its Unlock")
		}
	}},
	"Unlock without an acquisition": {"Unlock got a context without a hold", func(s scene, _ *holdfast.Client, lock, _ func() rlock.Locker) {
		for range 2 {
			require.ErrorIs(s, lock().Unlock(s.Ctx), holdfast.ErrNoOwner)
		}
	}},
	"Unlock under a later lock": {"Unlock released nothing", func(s scene, c *holdfast.Client, lock, _ func() rlock.Locker) {
		unlockUnderLaterLock(s, s.Ctx, c, lock())
	}},
	"an owner's Unlock under a later lock": {"Unlock released nothing", func(s scene, c *holdfast.Client, lock, _ func() rlock.Locker) {
		unlockUnderLaterLock(s, holdfast.WithOwner(s.Ctx), c, lock())
	}},
	"a dropped hold": {`level=ERROR msg="holdfast: a hold was dropped without Unlock`, func(s scene, _ *holdfast.Client, lock, _ func() rlock.Locker) {
		s.startReports(lock())
		require.NoError(s, bubble.ErrOf(lock().Lock(context.Background())))
		s.collectUntil("level=ERROR")
	}},
	"a lease that is too short": {`level=ERROR msg="holdfast: hold lost"`, func(s scene, _ *holdfast.Client, lock, _ func() rlock.Locker) {
		require.ErrorIs(s, lock().Do(s.Ctx, outlast, holdfast.Lease(time.Second)), holdfast.ErrLost)
	}},
}

// repeatWaitInside waits for inner again and again while it holds outer, without the hold's context.
func (s scene) repeatWaitInside(outer, inner rlock.Locker, opts ...rlock.Option) {
	require.NoError(s, outer.Do(s.Ctx, func(context.Context) error {
		for range 4 {
			require.Empty(s, s.logged(""))
			require.ErrorIs(s, inner.Do(s.Ctx, nothing, holdfast.Wait(3*time.Second)), holdfast.ErrNotAcquired)
		}
		return nil
	}, opts...))
}

// unlockOtherSide makes that mistake with an owner that has used the lock correctly before.
func unlockOtherSide(s scene, taken, other rlock.Locker) {
	ctx := holdfast.WithOwner(s.Ctx)
	s.unlock(take(s, ctx, other))
	defer s.unlock(s.must(taken.Lock(ctx)))
	require.NoError(s, taken.Do(ctx, nothing))
	require.ErrorIs(s, other.Unlock(ctx), holdfast.ErrNotHeld)
	require.Regexp(s, `taken=\S+logger_test.go:\d+ asked=\S+logger_test.go:\d+`, s.logged(""))
}

func unlockUnderLaterLock(s scene, ctx context.Context, c *holdfast.Client, l rlock.Locker) {
	defer s.unlock(take(s, ctx, l))
	require.ErrorIs(s, c.Lock("later").Do(ctx, func(ctx context.Context) error { return l.Unlock(ctx) }), holdfast.ErrNotHeld)
}

// mistake is a lockMistake that concerns another primitive, or only some kinds of lock.
type mistake struct {
	shows string
	make  func(s scene, c *holdfast.Client)
}

var mistakes = map[string]mistake{
	"the context of an earlier hold": {"waiting for itself?", func(s scene, c *holdfast.Client) {
		for _, name := range []string{"a", "b"} { // the name is no part of the kind
			s.hang(func(ctx context.Context) error {
				return c.Lock(name).Do(ctx, func(outer context.Context) error {
					return c.Lock(name).Do(outer, func(context.Context) error { return c.Lock(name).Do(outer, nothing) })
				})
			})
		}
	}},
	"locks in opposite orders": {"holdfast: deadlock", func(s scene, c *holdfast.Client) {
		nest := func(first, second string) {
			_ = c.Lock(first).Do(s.timeout(time.Minute), func(ctx context.Context) error { // the error says nothing before the deadline
				time.Sleep(settle)
				return c.Lock(second).Do(ctx, nothing)
			})
		}
		var both sync.WaitGroup
		both.Go(func() { nest("a", "b") })
		both.Go(func() { nest("b", "a") })
		both.Wait()
	}},
	"a name that is locked twice": {"waiting for another hold of this process", func(s scene, c *holdfast.Client) {
		require.NoError(s, c.ByName().Lock(s.Ctx, "a"))
		s.hang(func(ctx context.Context) error { return c.ByName().Lock(ctx, "a") })
	}},
	"Unlock of nested multi locks": {"Unlock released nothing", func(s scene, c *holdfast.Client) {
		l := c.MultiLock(c.MultiLock(c.Lock("a"), c.Lock("b")), c.Lock("c"))
		defer s.unlock(s.lock(l))
		require.ErrorIs(s, l.Unlock(s.Ctx), holdfast.ErrNoOwner)
		require.Regexp(s, `asked=primitives/client_without_logger_test.go:\d+`, s.logged("")[0])
	}},
	"the writer's Unlock for a reader": {"Unlock released nothing", func(s scene, c *holdfast.Client) {
		unlockOtherSide(s, c.RWLock("a").Read(), c.RWLock("a").Write())
	}},
	"the reader's Unlock for a writer": {"Unlock released nothing", func(s scene, c *holdfast.Client) {
		unlockOtherSide(s, c.RWLock("a").Write(), c.RWLock("a").Read())
	}},
	"a repeated read behind a writer": {"waiting for another hold of this process", func(s scene, c *holdfast.Client) {
		var writing sync.WaitGroup
		defer writing.Wait()
		l := c.RWLock("a").Read()
		defer s.unlock(s.lock(l))
		writing.Go(func() { assert.NoError(s, s.Connect(holdfast.WithoutReports()).RWLock("a").Write().Do(s.Ctx, nothing)) })
		time.Sleep(9 * time.Second)
		require.ErrorIs(s, l.Do(s.Ctx, nothing, holdfast.Wait(3*time.Second)), holdfast.ErrNotAcquired)
	}},
	"a nested permit after a backlog at its line": {"isn't reentrant", func(s scene, c *holdfast.Client) {
		withPermit := func(ctx context.Context, limit int64, work func(context.Context) error) error {
			return c.ExpirableSemaphore("a").WithLimit(limit).Do(ctx, work)
		}
		for _, limit := range []int64{5, 1} {
			var jobs sync.WaitGroup
			for range 40 {
				jobs.Go(func() {
					assert.NoError(s, withPermit(s.Ctx, limit, func(context.Context) error {
						time.Sleep(2 * time.Second)
						return nil
					}))
				})
			}
			jobs.Wait()
		}
		s.requireShown("slow wait")
		require.Empty(s, s.logged("isn't reentrant"))
		s.hang(func(ctx context.Context) error {
			return withPermit(ctx, 1, func(ctx context.Context) error { return withPermit(ctx, 1, nothing) })
		})
	}},
	"a semaphore without its number": {"call TrySetPermits", func(s scene, c *holdfast.Client) {
		s.hang(func(ctx context.Context) error { return c.Semaphore("a").Acquire(ctx, 1) })
	}},
	"expirable permits without their number": {"call TrySetPermits", func(s scene, c *holdfast.Client) {
		s.hang(func(ctx context.Context) error { return c.ExpirableSemaphore("a").Do(ctx, nothing) })
	}},
	"a number that Redis loses during the wait": {"call TrySetPermits", func(s scene, c *holdfast.Client) {
		must(c.Semaphore("a").TrySetPermits(s.Ctx, 1))
		time.AfterFunc(lease, func() { s.Admin.FlushAll(s.Ctx) })
		s.hang(func(ctx context.Context) error { return c.Semaphore("a").Acquire(ctx, 2) })
	}},
	"a dropped permit": {`level=ERROR msg="holdfast: a permit was dropped without Release`, func(s scene, c *holdfast.Client) {
		require.NoError(s, bubble.ErrOf(onePermit(c).Acquire(s.Ctx)))
		s.collectUntil("level=ERROR")
	}},
	"a permit whose lease is too short": {`level=ERROR msg="holdfast: permit lost"`, func(s scene, c *holdfast.Client) {
		require.ErrorIs(s, onePermit(c).Do(s.Ctx, outlast, holdfast.Lease(time.Second)), holdfast.ErrLost)
		time.Sleep(settle)
	}},
	"a new default of expirable permits": {"a stored limit differs", func(s scene, c *holdfast.Client) {
		require.NoError(s, c.ExpirableSemaphore("a").SetPermits(s.Ctx, 1))
		require.NoError(s, c.ExpirableSemaphore("a").WithDefault(2).Do(s.Ctx, nothing))
	}},
	"a new default of a semaphore": {"a stored limit differs", func(s scene, c *holdfast.Client) {
		must(c.Semaphore("a").TrySetPermits(s.Ctx, 5))
		require.NoError(s, c.Semaphore("a").WithDefault(2).Acquire(s.Ctx, 1))
	}},
	"a new default of a limiter": {"a stored limit differs", func(s scene, c *holdfast.Client) {
		require.NoError(s, c.RateLimiter("a").SetRate(s.Ctx, rlimiter.Overall, 1, time.Second))
		must(c.RateLimiter("a", rlimiter.Default(rlimiter.Overall, 2, time.Second)).Allow(s.Ctx, 1))
	}},
	"a shard that always fails": {"a shard failed", func(s scene, c *holdfast.Client) {
		s.hang(func(ctx context.Context) error {
			return c.Group("g").Serve(ctx, []string{"a", "b"}, func(context.Context, rgroup.Shard) error { return errors.New("no table") })
		})
	}},
	"a job that always fails": {"a job never succeeded", func(s scene, c *holdfast.Client) {
		s.hang(func(ctx context.Context) error {
			return c.RunJob(ctx, "a", holdfast.Job{Next: everyTenSeconds, Func: func(context.Context, time.Time) error { return errors.New("no table") }})
		})
		require.Contains(s, s.logged("a job never succeeded")[0], "name=a")
	}},
	"a reader's Unlock beside the reader of an owner": {"Unlock released nothing", func(s scene, c *holdfast.Client) {
		l := c.RWLock("a").Read()
		defer s.unlock(take(s, s.Ctx, l), take(s, holdfast.WithOwner(s.Ctx), l))
		require.ErrorIs(s, l.Unlock(s.Ctx), holdfast.ErrNoOwner)
	}},
	"a creation that outlasts its lease": {"hold lost", func(s scene, c *holdfast.Client) {
		load := func(context.Context) ([]byte, bool, error) { return nil, false, nil }
		require.ErrorIs(s, bubble.ErrOf(holdfast.Ensure(s.Ctx, c, "a", load, outlastWithResult, holdfast.Lease(time.Second))), holdfast.ErrLost)
	}},
	"an idempotent call that outlasts its lease": {"hold lost", func(s scene, c *holdfast.Client) {
		require.ErrorIs(s, bubble.ErrOf(c.Idempotent(s.Ctx, "a", time.Hour, outlastWithResult, holdfast.Lease(time.Second))), holdfast.ErrLost)
	}},
	"a latch whose name is quoted": {"has quotes", func(s scene, c *holdfast.Client) {
		require.NoError(s, c.Latch(`"a"`).Await(s.Ctx))
	}},
	"a quota's period without its unit": {"may lack its unit", func(s scene, c *holdfast.Client) {
		require.NoError(s, c.Quota("a", rquota.Rate("r", 1, 30*86_400_000)).Reset(s.Ctx))
	}},
	"a lease without its unit": {"Lease is 86.4ms", func(s scene, c *holdfast.Client) {
		require.NoError(s, c.Lock("a").Do(s.Ctx, nothing, holdfast.Lease(86_400_000)))
	}},
}

func everyTenSeconds(after time.Time) time.Time {
	return after.Truncate(10 * time.Second).Add(10 * time.Second)
}

func TestClientWithoutLoggerNamesANewcomersMistakes(t *testing.T) {
	for name, m := range lockMistakes {
		for kindName, k := range contractKinds {
			if k.rival == nil {
				k.rival = k.lock
			}
			playWithDefaultLog(t, name+"/"+kindName, max(k.servers, 1), func(s scene) {
				p := s.Process(bubble.RoundTrip)
				m.make(s, p[0], func() rlock.Locker { return k.lock(p, lockName) }, func() rlock.Locker { return k.rival(p, lockName) })
				s.requireShown(m.shows)
				for _, line := range s.logged("level=WARN") {
					isWrapped := kindName == "MultiWrapped" // the multi lock calls its members, not the user
					require.True(s, isWrapped || strings.Contains(line, "client_without_logger_test.go:"), "it names the user's line: %s", line)
				}
			})
		}
	}
	for name, m := range mistakes {
		playWithDefaultLog(t, name, 1, func(s scene) {
			c := s.Connect()
			m.make(s, c)
			s.requireShown(m.shows)
			require.Nil(s, c.Logger())
		})
	}
}

func TestClientWithoutLoggerIsQuietAboutCorrectCode(t *testing.T) {
	for name, run := range map[string]func(s scene){
		"a wait with WithoutReports": func(s scene) {
			defer s.unlock(s.lock(s.Connect().Lock("a")))
			s.hang(func(ctx context.Context) error {
				return s.Connect(holdfast.WithoutReports()).Lock("a").Do(ctx, nothing)
			})
		},
		"a TryLock behind an old hold": func(s scene) {
			l := s.Connect().Lock("a")
			defer s.unlock(s.lock(l))
			time.Sleep(time.Minute)
			require.ErrorIs(s, bubble.ErrOf(l.TryLock(s.Ctx)), holdfast.ErrNotAcquired)
		},
		"a wait behind a cooldown": func(s scene) {
			c := s.Connect()
			require.NoError(s, c.Lock("reserved").Do(s.Ctx, nothing, holdfast.AtLeast(time.Hour)))
			require.NoError(s, bubble.ErrOf(c.Lock("leased").TryLock(s.Ctx, holdfast.Lease(time.Hour))))
			require.NoError(s, bubble.ErrOf(c.MultiLock(c.Lock("a"), c.Lock("b")).TryLock(s.Ctx, holdfast.Lease(time.Hour))))
			time.Sleep(time.Minute)
			for _, name := range []string{"reserved", "leased", "a", "b"} {
				require.ErrorIs(s, c.Lock(name).Do(s.Ctx, nothing, holdfast.Wait(3*time.Second)), holdfast.ErrNotAcquired)
			}
		},
		"the writer's deferred Unlock after a downgrade": func(s scene) {
			rw := s.Connect().RWLock("a")
			ctx := holdfast.WithOwner(s.Ctx)
			take(s, ctx, rw.Write())
			defer s.unlock(take(s, ctx, rw.Read()))
			require.NoError(s, rw.Write().Unlock(ctx))
			require.ErrorIs(s, rw.Write().Unlock(ctx), holdfast.ErrNotHeld)
		},
		"a reader's deferred Unlock inside a write hold": func(s scene) {
			rw := s.Connect().RWLock("a")
			ctx := holdfast.WithOwner(s.Ctx)
			defer s.unlock(take(s, ctx, rw.Write()))
			s.unlock(take(s, ctx, rw.Read()))
			require.ErrorIs(s, rw.Read().Unlock(ctx), holdfast.ErrNotHeld)
		},
		"a Shutdown whose context has ended, after the work": func(s scene) {
			c := s.Connect()
			require.NoError(s, c.Lock("a").Do(s.Ctx, nothing))
			require.NoError(s, onePermit(c).Do(s.Ctx, nothing))
			time.Sleep(settle)
			require.NoError(s, c.Shutdown(task.CanceledContext))
		},
		"a Shutdown whose context has ended, during a release by ID": func(s scene) {
			proxy, c := s.ConnectVia()
			sem := onePermit(c)
			p := must(sem.Acquire(s.Ctx))
			proxy.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.Delay(bubble.Moment)})
			released := asyncErr(func() error { return sem.Release(s.Ctx, p.ID()) })
			time.Sleep(bubble.Moment / 2)
			require.NoError(s, c.Shutdown(task.CanceledContext))
			require.NoError(s, (<-released).Err)
		},
		"a Shutdown with a fresh context": func(s scene) {
			c := s.Connect()
			unlockAtCancel(take(s, s.Ctx, c.Lock("a")))
			require.NoError(s, c.Shutdown(s.Ctx))
		},
		"a second Unlock with the context of the hold": func(s scene) {
			l := s.Connect().Lock("a")
			ctx := take(s, s.Ctx, l).Context()
			require.NoError(s, l.Unlock(ctx))
			require.ErrorIs(s, l.Unlock(ctx), holdfast.ErrNotHeld)
		},
		"a short outage": func(s scene) {
			c := s.Connect()
			cutOff(s, process{c})
			require.ErrorIs(s, c.Lock("a").Do(s.timeout(9*time.Second), nothing), context.DeadlineExceeded)
		},
		"a quorum without one server": func(s scene) {
			p := s.Process(bubble.RoundTrip)
			require.NoError(s, contractKinds["Quorum"].lock(p, "a").Do(s.Ctx, func(context.Context) error {
				cutOff(s, p[2:])
				time.Sleep(2 * lease)
				return nil
			}))
		},
		"a quorum with a server that has restarted": func(s scene) {
			require.NoError(s, contractKinds["Quorum"].lock(s.Process(bubble.RoundTrip), "a").Do(s.Ctx, func(ctx context.Context) error {
				return s.Admin.Del(ctx, "a").Err()
			}))
		},
		"two candidates in one process": func(s scene) {
			c := s.Connect()
			campaign := func(ctx context.Context) error {
				return c.Election("a").Run(ctx, func(ctx context.Context, _ relection.Term) error { return outlast(ctx) })
			}
			var both sync.WaitGroup
			both.Go(func() { s.hang(campaign) })
			both.Go(func() { s.hang(campaign) })
			both.Wait()
		},
		"a candidate whose deadline passes while the leader stops": func(s scene) {
			c, ctx := s.Connect(), s.timeout(5*time.Second)
			var both sync.WaitGroup
			for range 2 {
				both.Go(func() {
					assert.ErrorIs(s, c.Election("a").Run(ctx, func(ctx context.Context, _ relection.Term) error {
						defer time.Sleep(settle)
						return outlast(ctx)
					}), context.DeadlineExceeded)
				})
				time.Sleep(settle)
			}
			both.Wait()
		},
		"a permit that another process has extended": func(s scene) {
			p := must(onePermit(s.Connect()).Acquire(s.Ctx, holdfast.Lease(time.Second)))
			require.NoError(s, onePermit(s.Connect()).Extend(s.Ctx, p.ID(), time.Hour))
			time.Sleep(time.Minute)
		},
		"a number that is set a moment later": func(s scene) {
			c := s.Connect()
			time.AfterFunc(time.Second/2, func() { must(c.Semaphore("a").TrySetPermits(s.Ctx, 1)) })
			require.ErrorIs(s, s.Connect().Semaphore("a").Acquire(s.timeout(9*time.Second), 2), context.DeadlineExceeded)
		},
		"an owner's Unlock after its TryLock has failed": func(s scene) {
			l, ctx := s.Connect().Lock("a"), holdfast.WithOwner(s.Ctx)
			defer s.unlock(s.lock(l))
			require.ErrorIs(s, bubble.ErrOf(l.TryLock(ctx)), holdfast.ErrNotAcquired)
			require.ErrorIs(s, l.Unlock(ctx), holdfast.ErrNotHeld)
		},
		"a silenced client": func(s scene) {
			c := s.Connect(holdfast.WithNameMapper(func(name string) string { return "app:\r" + name }), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
			require.ErrorIs(s, c.Lock("a").Do(s.Ctx, outlast, holdfast.Lease(86_400_000)), holdfast.ErrLost)
		},
	} {
		playWithDefaultLog(t, name, 3, func(s scene) {
			run(s)
			require.Empty(s, s.logged(""))
		})
	}
}

func TestWhatMayStillBeReleasedIsNoError(t *testing.T) {
	const warning = "so it may leak: ignore this if"
	playWithDefaultLog(t, "a permit by its ID", 1, func(s scene) {
		sem := onePermit(s.Connect())
		id := must(sem.Acquire(s.Ctx)).ID()
		s.collectUntil(warning)
		require.NoError(s, sem.Release(s.Ctx, id))
		require.Empty(s, s.logged("level=ERROR"))
	})
	playWithDefaultLog(t, "a permit with a fixed lease, by another process", 1, func(s scene) {
		p := must(onePermit(s.Connect()).Acquire(s.Ctx, holdfast.Lease(time.Second)))
		require.NoError(s, onePermit(s.Connect()).Release(s.Ctx, p.ID()))
		time.Sleep(time.Minute)
		s.requireShown("ignore this if another process has released it")
		require.Empty(s, s.logged("level=ERROR"))
	})
	playWithDefaultLog(t, "a lock by the context of another", 1, func(s scene) {
		c := s.Connect()
		s.startReports(c.Lock("a"))
		require.NoError(s, c.Lock("a").Do(s.Ctx, func(ctx context.Context) error {
			require.NoError(s, bubble.ErrOf(c.Lock("b").Lock(ctx)))
			s.collectUntil(warning)
			return c.Lock("b").Unlock(ctx)
		}))
		require.Empty(s, s.logged("level=ERROR"))
	})
}

// Goroutines that take turns inside one hold look like a call that waits for itself. With a shared owner, they would overlap.
func TestGoroutinesInsideAHoldAreNotAdvisedToShareAnOwner(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		l := s.Connect().Lock("a")
		require.NoError(s, l.Do(s.Ctx, func(ctx context.Context) error {
			sibling := take(s, ctx, l)
			time.AfterFunc(5*time.Second, func() { s.unlock(sibling) })
			err := l.Do(ctx, nothing, holdfast.Wait(0))
			require.ErrorContains(s, err, "if this call is nested in the latest hold")
			require.NotContains(s, err.Error(), "Owner")
			return l.Do(ctx, nothing)
		}))
		s.requireShown("ignore this if goroutines are taking turns")
		require.Empty(s, s.logged("Owner"))
	})
}

func TestQuorumLogsAnErrorOnlyWhenItsMajorityIsLost(t *testing.T) {
	playEach(t, 3, map[string]bool{"a server is down": false, "a client is closed": true}, func(s scene, isClosed bool) {
		p := s.clients("a")
		h := s.lock(contractKinds["Quorum"].lock(p, "a")) // nobody watches its context
		if isClosed {
			require.NoError(s, p[2].Close())
		} else {
			cutOff(s, p[2:])
			time.Sleep(2 * lease)
			require.Len(s, s.logged("a member of a quorum was lost"), 1)
		}
		require.Empty(s, s.logged("level=ERROR"))
		cutOff(s, p[1:2])
		time.Sleep(2 * lease)
		require.Len(s, s.logged(`level=ERROR msg="holdfast: hold lost"`), 1)
		require.Error(s, h.Unlock(s.Ctx))
	})
}

func TestWarningIsShownOnceAnHourForEachLine(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		c := s.Connect()
		require.NoError(s, c.ExpirableSemaphore("permits").SetPermits(s.Ctx, 1))
		l, sem := c.Lock("a"), c.ExpirableSemaphore("permits").WithDefault(2)
		defer s.unlock(s.lock(l))
		for range 3 { // the second round is within the hour
			s.hang(func(ctx context.Context) error { return l.Do(ctx, nothing) })
			s.hang(func(ctx context.Context) error { return l.Do(ctx, nothing) })
			require.NoError(s, sem.Do(s.Ctx, nothing))
			require.NoError(s, sem.Do(s.Ctx, nothing))
			time.Sleep(40 * time.Minute)
		}
		require.Len(s, s.logged("waiting for another hold"), 4)
		require.Len(s, s.logged("a stored limit differs"), 4)
	})
}

func TestEachCauseInTheSetUpIsShownOnce(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		c := s.Connect(holdfast.WithNameMapper(func(name string) string { return "app:\r" + name }))
		for i := range 3 {
			c.Lock(strconv.Itoa(i))
			c.Lock(strconv.Itoa(i) + " ")
		}
		require.Len(s, s.logged(""), 2)
		s.requireShown(`the prefix \"app:\\r\" has a carriage return`)
		s.requireShown("has white space")
	})
}

func TestSuppressedLossOfAPermitCostsNoCommand(t *testing.T) {
	for name, isExtended := range map[string]bool{"lost": false, "passed on": true} {
		playWithDefaultLog(t, name, 1, func(s scene) {
			proxy, c := s.ConnectVia()
			other, looks := s.Connect(), proxy.Add(faultproxy.Rule{Match: s.sending("permits_look.lua")})
			for i := range 50 {
				p := must(c.ExpirableSemaphore(strconv.Itoa(i)).WithLimit(1).Acquire(s.Ctx, holdfast.Lease(time.Second)))
				if id := p.ID(); isExtended {
					require.NoError(s, other.ExpirableSemaphore(p.Name()).WithLimit(1).Extend(s.Ctx, id, time.Hour))
				}
			}
			time.Sleep(time.Minute)
			require.Equal(s, 1, looks.Hits())
			require.Equal(s, isExtended, len(s.logged("permit lost")) == 0)
		})
	}
}

func TestPermitThatWasPassedOnDoesNotHideALaterLoss(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		sem := s.Connect().ExpirableSemaphore("a").WithLimit(2)
		for _, isExtended := range []bool{true, false} {
			require.Empty(s, s.logged(""))
			if id := must(sem.Acquire(s.Ctx, holdfast.Lease(time.Second))).ID(); isExtended {
				require.NoError(s, onePermit(s.Connect()).Extend(s.Ctx, id, time.Hour))
			}
			time.Sleep(2 * time.Minute)
		}
		s.requireShown(`level=ERROR msg="holdfast: permit lost"`)
	})
}

func TestCooldownIsShownOnceAndHidesNoLoss(t *testing.T) {
	type do func(context.Context, func(context.Context) error, ...rlock.Option) error
	for name, open := range map[string]func(c *holdfast.Client) do{
		"hold":   func(c *holdfast.Client) do { return c.Lock("a").Do },
		"permit": func(c *holdfast.Client) do { return onePermit(c).Do },
	} {
		playWithDefaultLog(t, name, 1, func(s scene) {
			do := open(s.Connect())
			lose := func(ctx context.Context) error { return s.Admin.FlushAll(ctx).Err() }
			var first, second string
			for range 3 { // the second round is within the hour
				for _, work := range []func(context.Context) error{outlast, lose} {
					first = lineBelow()
					require.ErrorIs(s, do(s.Ctx, work, holdfast.Lease(time.Second)), holdfast.ErrLost)
				}
				second = lineBelow()
				require.ErrorIs(s, do(s.Ctx, lose), holdfast.ErrLost)
				time.Sleep(40 * time.Minute)
			}
			require.Len(s, s.logged("lease expired"), 1)
			require.Len(s, s.logged("taken="+first), 3)
			require.Len(s, s.logged("taken="+second), 2)
		})
	}
}

func TestReleaseThatRedisRefusesIsShown(t *testing.T) {
	playWithDefaultLog(t, "a lock has the semaphore's name", 1, func(s scene) {
		c := s.Connect()
		require.NoError(s, c.ExpirableSemaphore("a").WithLimit(1).Do(s.Ctx, func(context.Context) error {
			return bubble.ErrOf(c.Lock("a").TryLock(s.Ctx, holdfast.Lease(time.Hour)))
		}))
		s.requireShown("Redis refused a release")
		s.requireShown("another kind of value")
	})
	for name, do := range map[string]func(c *holdfast.Client, ctx context.Context, fn func(context.Context) error) error{
		"a lock's is denied": func(c *holdfast.Client, ctx context.Context, fn func(context.Context) error) error {
			return c.Lock("a").Do(ctx, fn)
		},
		"a permit's is denied": func(c *holdfast.Client, ctx context.Context, fn func(context.Context) error) error {
			return onePermit(c).Do(ctx, fn)
		},
	} {
		playWithDefaultLog(t, name, 1, func(s scene) {
			proxy, c := s.ConnectVia()
			require.NoError(s, do(c, s.Ctx, func(context.Context) error {
				proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("NOPERM no permissions")})
				return nil
			}))
			time.Sleep(time.Minute)
			s.requireShown("Redis refused a release")
		})
	}
}

func TestSecondJobWithTheSameNameIsLogged(t *testing.T) {
	const warning = "already runs a job of that name"
	idle := func(context.Context, time.Time) error { return nil }
	for name, run := range map[string]func(ctx context.Context, c *holdfast.Client, name string) error{
		"schedule.Run": func(ctx context.Context, c *holdfast.Client, name string) error {
			return schedule.Run(ctx, c, name, "0 * * * *", idle)
		},
		"RunJob": func(ctx context.Context, c *holdfast.Client, name string) error {
			return c.RunJob(ctx, name, holdfast.Job{Next: everyTenSeconds, Func: idle})
		},
	} {
		playWithDefaultLog(t, name, 1, func(s scene) {
			c := s.Connect()
			ctx, reload := context.WithCancel(s.Ctx)
			s.running(func() error { return run(ctx, c, "report") })
			reload()
			s.running(func() error { return run(s.Ctx, c, "report") })
			s.running(func() error { return run(s.Ctx, c, "other") })
			s.running(func() error { return run(s.Ctx, s.Connect(), "report") })
			require.Empty(s, s.logged(""))

			s.running(func() error { return run(s.Ctx, c, "report") })
			require.Len(s, s.logged(warning), 1)
			require.Regexp(s, "two names.*Lock.*name=report", s.logged(warning)[0])
		})
	}
}
