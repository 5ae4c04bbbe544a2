package primitives

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfastui"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/schedule"
)

type doFunc = func(context.Context, func(context.Context) error, ...rlock.Option) error

// doKinds are the keys of everyDo.
var doKinds = []string{"permit", "plain", "spin", "fair", "fenced", "read", "write", "multi", "quorum"}

// everyDo returns the Do of each primitive of a process with three clients.
func everyDo(clients []*holdfast.Client) map[string]doFunc {
	all := map[string]doFunc{"permit": clients[0].ExpirableSemaphore("permit").WithLimit(1).Do}
	for _, kind := range doKinds[1:] {
		all[kind] = primitive{kind: kind, name: kind}.lock(clients).Do
	}
	return all
}

// duringOutage calls do with a function after which the clients get no replies.
func (s scene) duringOutage(clients []*holdfast.Client, do doFunc, result error) error {
	defer time.Sleep(5 * time.Second)
	for _, c := range clients {
		defer s.Link(c).Speak(0)
	}
	return do(s.Ctx, func(context.Context) error {
		for _, c := range clients {
			s.Link(c).Silence()
		}
		return result
	})
}

func TestFailedReleaseIsObservedAndLoggedRarely(t *testing.T) {
	play(t, func(s scene) {
		var observed atomic.Int32
		c := s.client("app", holdfast.WithInstrumentation(holdfast.Instrumentation{Observe: func(e holdfast.Event) {
			if released, ok := e.(holdfast.Released); ok && errors.Is(released.Err, holdfast.ErrUncertain) {
				observed.Add(1)
			}
		}}))
		s.Link(c).SetRoundTrip(10 * bubble.RoundTrip)
		for i := range 100 {
			ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
			require.NoError(s, c.Lock(fmt.Sprint(i)).Do(ctx, func(ctx context.Context) error {
				deadline, _ := ctx.Deadline()
				time.Sleep(time.Until(deadline) - bubble.RoundTrip/2)
				return nil
			}))
			cancel()
		}
		require.EqualValues(s, 100, observed.Load())
		time.Sleep(time.Minute)
		lines, releases := s.logged(""), 0
		require.Len(s, lines, 11)
		for _, line := range lines {
			_, count, _ := strings.Cut(strings.TrimSpace(line), "releases=")
			n, err := strconv.Atoi(count)
			require.NoError(s, err, line)
			releases += n
		}
		require.Equal(s, 100, releases)
	})
}

func TestLossIsLoggedIfTheReleaseFindsItAfterTheDeadline(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
		defer cancel()
		require.NoError(s, c.Lock("n").Do(ctx, func(ctx context.Context) error {
			s.Servers[0].DB().Del("n")
			s.Link(c).SetRoundTrip(40 * time.Millisecond)
			deadline, _ := ctx.Deadline()
			time.Sleep(time.Until(deadline) - bubble.RoundTrip)
			return nil
		}))
		time.Sleep(time.Second)
		require.Len(s, s.logged("hold lost"), 1)
	})
}

func TestFailedReleaseOfACompositeIsLoggedOnce(t *testing.T) {
	t.Parallel()
	for name, combine := range map[string]func(c *holdfast.Client, a, b holdfast.Locker) holdfast.Locker{
		"multi":  func(c *holdfast.Client, a, b holdfast.Locker) holdfast.Locker { return c.MultiLock(a, b) },
		"nested": func(c *holdfast.Client, a, b holdfast.Locker) holdfast.Locker { return c.MultiLock(a, c.MultiLock(b)) },
		"wrapped": func(c *holdfast.Client, a, b holdfast.Locker) holdfast.Locker {
			return c.MultiLock(opaque{a}, opaque{b})
		},
		"quorum": func(_ *holdfast.Client, a, b holdfast.Locker) holdfast.Locker { return rlock.Quorum(a, b) },
	} {
		playSeriallyOn(t, 2, func(s scene) {
			clients := s.clients("app")
			l := combine(clients[0], clients[0].Lock("x"), clients[1].Lock("x"))
			require.NoError(s, s.duringOutage(clients, l.Do, nil), name)
			require.Len(s, s.logged("a release failed"), 1, name)
		})
	}
}

func TestDoReturnsTheResultOfItsFunctionIfRedisStallsDuringTheRelease(t *testing.T) {
	for _, result := range []error{nil, errors.New("the work failed")} {
		for _, kind := range doKinds {
			playWithDefaultLog(t, fmt.Sprint(kind, "/", result), 3, func(s scene) {
				clients := s.Process(bubble.RoundTrip)
				require.Equal(s, result, s.duringOutage(clients, everyDo(clients)[kind], result))
				s.requireShown("a release failed")
				require.NoError(s, everyDo(s.Process(bubble.RoundTrip))[kind](s.Ctx, nothing, holdfast.Wait(time.Second)), "the release has gone on")
			})
		}
	}
}

func TestDoReportsAHoldThatHadEnded(t *testing.T) {
	t.Parallel()
	ends := []func(*holdfast.Client) error{
		func(c *holdfast.Client) error { return c.Shutdown(context.Background()) },
		(*holdfast.Client).Close,
	}
	for _, end := range ends {
		for _, kind := range []string{"plain", "read", "multi", "quorum", "permit"} {
			playSeriallyOn(t, 3, func(s scene) {
				clients := s.clients("app")
				err := everyDo(clients)[kind](s.Ctx, func(context.Context) error {
					return errors.Join(end(clients[0]), end(clients[1]), end(clients[2]))
				})
				require.ErrorIs(s, err, holdfast.ErrClosed, kind)
			})
		}
	}
}

func TestCauseOfTheContextIsNotTheOutcomeOfARelease(t *testing.T) {
	t.Parallel()
	own := errors.New("the user's cause")
	foreign := []error{holdfast.ErrNotAcquired, holdfast.ErrLost, holdfast.ErrNotHeld, holdfast.ErrClosed, holdfast.ErrDenied, holdfast.ErrReleased}
	cause := errors.Join(append(foreign, own, &holdfast.NotAcquiredError{}, &holdfast.NotHeldError{Reason: holdfast.Lost})...)
	playSeriallyOn(t, 3, func(s scene) {
		clients := s.clients("app")
		for _, kind := range doKinds {
			do := func(ctx context.Context, fn func(context.Context) error) error { // returns the error of the release
				if kind == "permit" {
					permit := must(clients[0].ExpirableSemaphore(kind).WithLimit(1).Acquire(ctx))
					return errors.Join(fn(permit.Context()), permit.Release(ctx))
				}
				h := s.must(primitive{kind: kind, name: kind}.lock(clients).Lock(ctx))
				return errors.Join(fn(h.Context()), h.Unlock(ctx))
			}
			for _, delay := range []time.Duration{0, bubble.RoundTrip} { // before and during the release
				err := s.duringOutage(clients, func(ctx context.Context, fn func(context.Context) error, _ ...rlock.Option) error {
					ctx, cancel := context.WithCancelCause(ctx)
					defer cancel(nil)
					start := time.Now()
					defer func() { assert.Less(s, time.Since(start), time.Second/4, kind) }()
					return do(ctx, func(ctx context.Context) error {
						if time.AfterFunc(delay, func() { cancel(cause) }); delay == 0 {
							<-ctx.Done()
						}
						return fn(ctx)
					})
				}, nil)
				for _, want := range []error{context.Canceled, own} {
					require.ErrorIs(s, err, want, kind)
				}
				for _, sentinel := range foreign {
					require.NotErrorIs(s, err, sentinel, kind)
				}
				require.NotErrorAs(s, err, new(*holdfast.NotAcquiredError), kind)
				require.NotErrorAs(s, err, new(*holdfast.NotHeldError), kind)
			}
		}
		require.Empty(s, s.logged("hold lost"))
	})
}

func TestAcquisitionKeepsEveryCauseButABusyLock(t *testing.T) {
	playOn(t, 3, func(s scene) {
		clients := s.clients("app")
		ctx, cancel := context.WithCancelCause(s.Ctx)
		cancel(errors.Join(&holdfast.NotAcquiredError{Name: "other"}, holdfast.ErrReentry, holdfast.ErrLost))
		mustNotRun := func(context.Context) error { return errors.New("it has run") }
		results := map[string]error{
			"once":      schedule.Once(clients[0], "job", mustNotRun)(ctx),
			"latch":     clients[0].Latch("latch").TryAwait(ctx),
			"semaphore": clients[0].Semaphore("semaphore").Acquire(ctx, 1),
			"limiter":   clients[0].RateLimiter("limiter").Acquire(ctx, 1),
		}
		for kind, do := range everyDo(clients) {
			results[kind] = do(ctx, mustNotRun)
		}
		for kind, err := range results {
			require.ErrorIs(s, err, context.Canceled, kind)
			require.ErrorIs(s, err, holdfast.ErrLost, kind)
			require.NotErrorIs(s, err, holdfast.ErrNotAcquired, kind)
			require.NotErrorAs(s, err, new(*holdfast.NotAcquiredError), kind)
		}
	})
}

func TestWaiterKeepsACauseThatLooksLikeItsOwnMistake(t *testing.T) {
	play(t, func(s scene) {
		lock := s.client("app").Lock("n")
		s.must(lock.Lock(s.Ctx))
		ctx, cancel := context.WithCancelCause(s.Ctx)
		time.AfterFunc(bubble.Moment, func() { cancel(holdfast.ErrUpgrade) })
		_, err := lock.Lock(ctx)
		require.ErrorIs(s, err, context.Canceled)
	})
}

func TestLossOfAnotherLockIsNoResultOfExtendOrForceUnlock(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		pool := c.ExpirableSemaphore("pool").WithLimit(1)
		permit, err := pool.Acquire(s.Ctx)
		require.NoError(s, err)
		h := s.must(c.Lock("n").Lock(s.Ctx))
		ctx, cancel := context.WithCancelCause(s.Ctx)
		cancel(holdfast.ErrLost)
		_, err = c.Lock("n").ForceUnlock(ctx)
		for _, err := range []error{err, h.Extend(ctx, time.Minute), pool.Extend(ctx, permit.ID(), time.Minute)} {
			require.ErrorIs(s, err, context.Canceled)
			require.NotErrorIs(s, err, holdfast.ErrLost)
		}
	})
}

func TestLeaseThatExpiresDuringTheReleaseIsNoLoss(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "permit"} {
		playSeriallyOn(t, 3, func(s scene) {
			clients := s.clients("app")
			require.NoError(s, everyDo(clients)[kind](s.Ctx, func(context.Context) error {
				s.Link(clients[0]).SetRoundTrip(time.Second)
				time.Sleep(900 * time.Millisecond)
				return nil
			}, holdfast.Lease(time.Second)), kind)
		})
	}
}

func TestIdempotentCountsWhileRedisHangs(t *testing.T) {
	play(t, func(s scene) {
		var results []error
		c := s.client("app", holdfast.WithInstrumentation(holdfast.Instrumentation{Wait: func(holdfast.Subject) func(string, error) {
			return func(_ string, err error) { results = append(results, err) }
		}}))
		s.Link(c).Silence()
		_, err := c.Idempotent(s.Ctx, "n", time.Hour, func(context.Context) ([]byte, error) { return nil, nil })
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.Equal(s, []error{err}, results)
	})
}

func TestLossOfAnotherLockIsNoLossOfATermOrAJob(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		for _, run := range []func(context.Context, func(context.Context) error) error{
			func(ctx context.Context, work func(context.Context) error) error {
				return c.Election("election").Run(ctx, func(ctx context.Context, _ relection.Term) error { return work(ctx) })
			},
			func(ctx context.Context, work func(context.Context) error) error {
				return schedule.Run(ctx, c, "job", "* * * * *", func(ctx context.Context, _ time.Time) error { return work(ctx) })
			},
		} {
			ctx, cancel := context.WithCancelCause(s.Ctx)
			require.ErrorIs(s, run(ctx, func(ctx context.Context) error {
				cancel(holdfast.ErrLost)
				return ctx.Err()
			}), context.Canceled)
		}
		require.Empty(s, s.logged("ended early"))
		require.Empty(s, s.logged("lost its lock"))
	})
}

// slowToNotice is a context whose Err blocks after it has ended, like a goroutine that has yet to be scheduled.
type slowToNotice struct{ context.Context }

func (c slowToNotice) Err() error {
	if c.Context.Err() != nil {
		time.Sleep(bubble.Moment)
	}
	return c.Context.Err()
}

func TestCallerWhoseContextHasEndedGetsNoPermit(t *testing.T) {
	play(t, func(s scene) {
		pool := s.client("app").ExpirableSemaphore("pool").WithLimit(1)
		held, err := pool.Acquire(s.Ctx)
		require.NoError(s, err)
		ctx, cancel := context.WithCancel(s.Ctx)
		var workers sync.WaitGroup
		for range 5 {
			workers.Go(func() {
				assert.ErrorIs(s, pool.Do(slowToNotice{ctx}, func(context.Context) error { return errors.New("it has run") }), context.Canceled)
			})
		}
		time.Sleep(bubble.Moment)
		cancel()
		require.NoError(s, held.Release(s.Ctx))
		workers.Wait()
		time.Sleep(bubble.Moment)
		require.NoError(s, pool.Do(s.Ctx, func(context.Context) error { return nil }, holdfast.Wait(0)))
	})
}

func TestErrorAsksForTheUnitOfAVeryShortWait(t *testing.T) {
	playOn(t, 3, func(s scene) {
		clients, rival := s.clients("app"), s.clients("rival")
		c := clients[0]
		limiter := c.RateLimiter("limiter", rlimiter.Default(rlimiter.Overall, 1, time.Hour))
		require.NoError(s, limiter.Acquire(s.Ctx, 1))
		_, err := c.Latch("latch").TrySetCount(s.Ctx, 1)
		require.NoError(s, err)
		calls := map[string]func(rlock.Option) error{
			"limiter":   func(wait rlock.Option) error { return limiter.TryAcquire(s.Ctx, 1, wait) },
			"latch":     func(wait rlock.Option) error { return c.Latch("latch").TryAwait(s.Ctx, wait) },
			"semaphore": func(wait rlock.Option) error { return c.Semaphore("unset").TryAcquire(s.Ctx, 1, wait) },
			"ensure": func(wait rlock.Option) error {
				load := func(context.Context) (int, bool, error) { return 0, false, nil }
				_, err := holdfast.Ensure(s.Ctx, c, "plain", load, func(context.Context) (int, error) { return 1, nil }, wait)
				return err
			},
		}
		for kind, do := range everyDo(clients) {
			require.NoError(s, primitive{kind: kind, name: kind}.occupy(s.Ctx, rival))
			calls[kind] = func(wait rlock.Option) error { return do(s.Ctx, func(context.Context) error { return nil }, wait) }
		}
		for kind, call := range calls {
			for wait, questions := range map[time.Duration]int{5: 1, 0: 0, time.Millisecond: 0, 5 * bubble.RoundTrip: 0} {
				err := call(holdfast.Wait(wait))
				require.ErrorIs(s, err, holdfast.ErrNotAcquired, kind)
				require.Equal(s, questions, strings.Count(err.Error(), "is a unit missing"), "%s: %v", kind, err)
			}
		}
	})
}

func TestHooksSeeEachCallOnceBesideItsMarkedAttempts(t *testing.T) {
	playOn(t, 3, func(s scene) {
		var mu sync.Mutex
		var calls []string
		inner := 0
		clients := s.clients("app", holdfast.WithInstrumentation(holdfast.Instrumentation{
			Wait: func(about holdfast.Subject) func(string, error) {
				return func(_ string, err error) {
					mu.Lock()
					defer mu.Unlock()
					if about.Inner {
						inner++
					} else {
						calls = append(calls, fmt.Sprintf("%s re-entry=%t timeout=%t", about.Kind, about.Reentry, errors.Is(err, context.DeadlineExceeded)))
					}
				}
			},
			Observe: func(e holdfast.Event) {
				if about := e.About(); about.Name == "multia" {
					assert.NotEqual(s, about.Inner, about.Reentry && about.Kind == "lock", "%T", e)
				}
			},
		}))
		c, all := clients[0], everyDo(clients)
		done := func(context.Context) error { return nil }
		require.NoError(s, all["multi"](s.Ctx, func(ctx context.Context) error {
			return errors.Join(c.Lock("multia").Do(ctx, done), all["multi"](ctx, done), all["quorum"](ctx, done))
		}))
		s.must(s.client("rival").Lock("multib").Lock(s.Ctx))
		ensure := func(ctx context.Context, name string) error {
			_, err := holdfast.Ensure(ctx, c, name, func(context.Context) (int, bool, error) { return 0, false, nil },
				func(context.Context) (int, error) { return 0, context.DeadlineExceeded })
			return err
		}
		require.Error(s, ensure(s.Ctx, "free")) // the error of create isn't that of the wait
		for _, call := range []func(context.Context) error{
			func(ctx context.Context) error { return all["multi"](ctx, done) },
			func(ctx context.Context) error { return ensure(ctx, "multib") },
		} {
			ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
			require.ErrorIs(s, call(ctx), context.DeadlineExceeded)
			cancel()
		}
		mu.Lock()
		defer mu.Unlock()
		require.Equal(s, []string{
			"multi re-entry=false timeout=false", "lock re-entry=true timeout=false", "multi re-entry=true timeout=false",
			"quorum re-entry=false timeout=false", "ensure re-entry=false timeout=false",
			"multi re-entry=false timeout=true", "ensure re-entry=false timeout=true",
		}, calls)
		require.Greater(s, inner, 10)
	})
}

func TestReadersBehindAWaitingWriterAreShownAsSuch(t *testing.T) {
	play(t, func(s scene) {
		dead, app := s.client("dead"), s.client("app")
		s.must(dead.RWLock("books").Read().Lock(s.Ctx))
		s.Kill(dead)
		ctx, cancel := context.WithTimeout(s.Ctx, 5*time.Second)
		defer cancel()
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() {
			_, err := app.RWLock("books").Write().Lock(ctx)
			assert.Regexp(s, `held by dead/\S+ for up to 2\d\.`, err)
		})
		time.Sleep(bubble.Moment)
		readersLine := lineBelow()
		read := func(opts ...rlock.Option) error { _, err := app.RWLock("books").Read().Lock(ctx, opts...); return err }
		for range 50 {
			calls.Go(func() { assert.ErrorContains(s, read(), "behind a waiting writer") })
		}
		time.Sleep(3 * time.Second)
		var busy *holdfast.NotAcquiredError
		require.ErrorAs(s, read(holdfast.Wait(0)), &busy)
		require.Regexp(s, `held by dead/\S+ for up to 26\.9.*behind a waiting writer`, busy)

		waits := s.waits(app)
		require.Len(s, waits.Waits, 2)
		require.False(s, waits.Waits[0].BehindWriter)
		require.Equal(s, "dead (no report)", waits.Waits[0].Holder())
		require.NotEmpty(s, s.logged("blocker=dead/"))
		require.Contains(s, waits.Waits[1].Holder(), "behind a waiting writer")
		require.Contains(s, waits.Bottlenecks()[0].String(), "readers behind a waiting writer: 50")
		response := httptest.NewRecorder()
		holdfastui.Handler(app).ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
		require.Regexp(s, `read lock</span></td>\n.*>50<.*\n.*`+readersLine+`.*\n.*behind a waiting writer`, response.Body.String())
	})
}

func TestOnlyAWaitThatLooksStuckWarnsOfAHoldOfThisProcess(t *testing.T) {
	t.Parallel()
	const warning = "waiting for another hold of this process"
	playSerially(t, func(s scene) {
		c := s.client("app")
		locked := func(name string, fn func(context.Context) error) error {
			return c.Lock(name).Do(s.Ctx, fn, holdfast.Wait(time.Minute))
		}
		work := func(d time.Duration) func(context.Context) error {
			return func(context.Context) error { time.Sleep(d); return nil }
		}
		var requests sync.WaitGroup
		for range 20 {
			requests.Go(func() { assert.NoError(s, locked("slow", work(2*time.Second))) })
			requests.Go(func() { assert.NoError(s, locked("two lines", work(time.Second/4))) })
			requests.Go(func() { assert.NoError(s, c.Lock("two lines").Do(s.Ctx, work(time.Second/4))) })
		}
		requests.Wait()
		require.Empty(s, s.logged(warning))

		recursion := locked("same line", func(context.Context) error { return locked("same line", work(0)) })
		require.ErrorIs(s, recursion, holdfast.ErrNotAcquired)
		require.Len(s, s.logged(warning), 1)
		wrongContext := locked("other line", func(context.Context) error {
			return c.Lock("other line").Do(s.Ctx, work(0), holdfast.Wait(11*time.Second))
		})
		require.ErrorIs(s, wrongContext, holdfast.ErrNotAcquired)
		require.Len(s, s.logged(warning), 2)
	})
}

// Every layer locks through one helper, so the line doesn't tell a request from its own hold.
func TestWaitForOneselfThroughAHelperWarnsWhenItGivesUp(t *testing.T) {
	t.Parallel()
	const warning = "waiting for another hold of this process"
	playSerially(t, func(s scene) {
		c := s.client("app")
		locked := func(ctx context.Context, timeout time.Duration, fn func(context.Context) error) error {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			return c.Lock("n").Do(ctx, fn)
		}
		slow := func(context.Context) error { time.Sleep(4 * time.Second); return nil }
		var requests sync.WaitGroup
		requests.Go(func() { assert.NoError(s, locked(s.Ctx, 5*time.Second, slow)) })
		time.Sleep(bubble.Moment)
		require.ErrorIs(s, locked(s.Ctx, 2*time.Second, slow), context.DeadlineExceeded)
		requests.Wait()
		require.Empty(s, s.logged(warning))

		app, stop := context.WithCancel(s.Ctx) // workers share it: one gives up, and one is stopped
		for _, wait := range []time.Duration{time.Second, 2 * time.Second, time.Minute} {
			requests.Go(func() { _ = c.Lock("n").Do(app, slow, holdfast.Wait(wait)) })
			time.Sleep(bubble.Moment)
		}
		time.Sleep(3 * time.Second)
		stop()
		requests.Wait()
		require.Empty(s, s.logged(warning))

		require.ErrorIs(s, locked(s.Ctx, 2*time.Second, func(context.Context) error { return locked(s.Ctx, 2*time.Second, slow) }), context.DeadlineExceeded)
		require.Len(s, s.logged(warning), 1)
	})
}

func TestReaderBehindAWriterThatWaitsForItsOwnHoldWarns(t *testing.T) {
	play(t, func(s scene) {
		books := s.client("app").RWLock("books").Read()
		s.must(books.Lock(s.Ctx))
		writer := bubble.Async(func() (*holdfast.Hold, error) {
			return s.client("other").RWLock("books").Write().Lock(s.Ctx, holdfast.Wait(12*time.Second))
		})
		time.Sleep(bubble.Moment)
		_, err := books.Lock(s.Ctx, holdfast.Wait(11*time.Second))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.Len(s, s.logged("waiting for another hold of this process"), 1)
		require.ErrorIs(s, (<-writer).Err, holdfast.ErrNotAcquired)
	})
}
