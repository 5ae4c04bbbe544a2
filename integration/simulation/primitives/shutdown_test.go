package primitives

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/schedule"
)

// commitTime is how long the work of these tests goes on, whatever happens to its context.
const commitTime = 400 * time.Millisecond

// shutDown shuts all clients of p down at once, and returns their errors.
func (p process) shutDown(ctx context.Context) []error {
	return task.Each(len(p), len(p), func(i int) error { return p[i].Shutdown(ctx) })
}

func (s scene) requireShutDown(p process) {
	s.Helper()
	for _, err := range p.shutDown(s.Ctx) {
		require.NoError(s, err)
	}
}

type runner func(ctx context.Context, p process, fn func(context.Context) error) error

func doOf(lock func(p process) rlock.Locker) runner {
	return func(ctx context.Context, p process, fn func(context.Context) error) error { return lock(p).Do(ctx, fn) }
}

// runners are the ways to run a function that has no grace, under the name "n".
var runners = map[string]runner{
	"plain":  doOf(func(p process) rlock.Locker { return p[0].Lock("n") }),
	"fair":   doOf(func(p process) rlock.Locker { return p[0].FairLock("n") }),
	"fenced": doOf(func(p process) rlock.Locker { return p[0].FencedLock("n") }),
	"write":  doOf(func(p process) rlock.Locker { return p[0].RWLock("n").Write() }),
	"multi":  doOf(func(p process) rlock.Locker { return p[0].MultiLock(p[0].Lock("n"), opaque{p[1].Lock("n:2")}) }),
	"quorum": doOf(func(p process) rlock.Locker { return rlock.Quorum(p[0].Lock("n"), p[1].Lock("n"), p[2].Lock("n")) }),
	"multi of one client": doOf(func(p process) rlock.Locker {
		return p[0].MultiLock(p[0].Lock("n"), p[0].FairLock("n:2"), p[0].RWLock("n:3").Write())
	}),
	"nested multi": doOf(func(p process) rlock.Locker {
		return p[0].MultiLock(opaque{p[0].MultiLock(p[0].Lock("n"), p[0].Lock("n:2"))}, p[0].Lock("n:3"))
	}),
	"re-entry of a multi": func(ctx context.Context, p process, fn func(context.Context) error) error {
		multi := p[0].MultiLock(p[0].Lock("n"), p[0].Lock("n:2"))
		return multi.Do(ctx, func(ctx context.Context) error { return multi.Do(ctx, fn) })
	},
	"permit": func(ctx context.Context, p process, fn func(context.Context) error) error {
		return p[0].ExpirableSemaphore("n").WithLimit(1).Do(ctx, fn)
	},
	"re-entry": func(ctx context.Context, p process, fn func(context.Context) error) error {
		return p[0].Lock("n").Do(ctx, func(ctx context.Context) error { return p[0].Lock("n").Do(ctx, fn) })
	},
	"Guard": func(ctx context.Context, p process, fn func(context.Context) error) error {
		guarded := holdfast.Guard(p[0], func(name string) string { return name }, func(ctx context.Context, _ string) (bool, error) { return true, fn(ctx) })
		return bubble.ErrOf(guarded(ctx, "n"))
	},
}

func TestShutdownLosesNoUpdate(t *testing.T) {
	playEach(t, 3, runners, func(s scene, run runner) {
		old, next := s.clients("old"), s.clients("next")
		var balance atomic.Int64
		var cause error
		deposit := func(context.Context) error {
			before := balance.Load()
			time.Sleep(commitTime)
			balance.Store(before + 10)
			return nil
		}
		first := s.blocked(func() (*holdfast.Hold, error) {
			return nil, run(s.Ctx, old, func(ctx context.Context) error {
				defer func() { cause = context.Cause(ctx) }()
				return deposit(ctx)
			})
		})
		second := s.blocked(func() (*holdfast.Hold, error) { return nil, run(s.Ctx, next, deposit) })
		start := time.Now()
		s.requireShutDown(old)
		require.NoError(s, (<-first).Err)
		require.ErrorIs(s, cause, holdfast.ErrClosed)
		require.NoError(s, (<-second).Err)
		require.EqualValues(s, 20, balance.Load())
		require.Less(s, time.Since(start), 2*commitTime+bubble.Moment, "the function's return releases the hold")
		require.Empty(s, s.logged("level=WARN"))
	})
}

func TestInterruptedFunctionGetsErrClosed(t *testing.T) {
	playEach(t, 3, runners, func(s scene, run runner) {
		p := s.clients("app")
		result := s.blocked(func() (*holdfast.Hold, error) {
			return nil, run(s.Ctx, p, func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			})
		})
		start := time.Now()
		s.requireShutDown(p)
		require.Less(s, time.Since(start), bubble.Moment)
		err := (<-result).Err
		require.ErrorIs(s, err, context.Canceled)
		require.ErrorIs(s, err, holdfast.ErrClosed)
		require.NotErrorIs(s, err, holdfast.ErrNotHeld)
	})
}

func TestHoldOfAFunctionThatIgnoresShutdownIsLeftToExpire(t *testing.T) {
	playEach(t, 3, runners, func(s scene, run runner) {
		p := s.clients("app")
		unlockAtCancel(s.must(p[0].Lock("unrelated").Lock(s.Ctx)))
		result := s.blocked(func() (*holdfast.Hold, error) {
			return nil, run(s.Ctx, p, func(context.Context) error {
				time.Sleep(3 * commandTimeout)
				return nil
			})
		})
		start := time.Now()
		shutdown := s.blocked(func() (*holdfast.Hold, error) { return nil, process(p).shutDown(noDeadline)[0] })
		require.ErrorIs(s, (<-shutdown).Err, holdfast.ErrUncertain)
		s.RequireElapsed(start, 2*commandTimeout, 3, "Shutdown returns")
		require.Empty(s, s.holders("unrelated"), "another hold is released")
		require.ErrorIs(s, run(s.timeout(time.Second), s.clients("next"), nothing), context.DeadlineExceeded, "it is still held")
		require.ErrorIs(s, (<-result).Err, holdfast.ErrClosed)
	})
}

func TestQuorumRunsAFunctionWithoutItsClosedClient(t *testing.T) {
	playOn(t, 3, func(s scene) {
		p := s.clients("app")
		require.NoError(s, p[0].Shutdown(s.Ctx))
		require.NoError(s, runners["quorum"](s.Ctx, p, func(ctx context.Context) error { return ctx.Err() }))
	})
}

func TestShutdownOfAClientCancelsAQuorumOnlyIfItHasAMember(t *testing.T) {
	playEach(t, 3, map[string]bool{"its member is late": true, "its member is busy": false}, func(s scene, hasMember bool) {
		p := s.clients("app")
		require.NoError(s, p[2].Lock("warm").Do(s.Ctx, nothing))
		if hasMember {
			s.Link(p[2]).SetRoundTrip(bubble.Moment)
		} else {
			s.must(s.clients("other")[2].Lock("n").Lock(s.Ctx))
		}
		result := asyncErr(func() error {
			return runners["quorum"](s.Ctx, p, func(ctx context.Context) error {
				task.Sleep(2*time.Second, ctx.Done())
				return ctx.Err()
			})
		})
		time.Sleep(time.Second)
		require.NoError(s, p[2].Shutdown(s.Ctx))
		require.Equal(s, hasMember, errors.Is((<-result).Err, holdfast.ErrClosed))
	})
}

func TestShutdownDoesNotInterruptAReleaseInsideAFunction(t *testing.T) {
	playEach(t, 1, map[string]func(context.Context, *holdfast.Client) func(context.Context) error{
		"lock": func(ctx context.Context, c *holdfast.Client) func(context.Context) error {
			return must(c.Lock("inner").Lock(ctx)).Unlock
		},
		"permit": func(ctx context.Context, c *holdfast.Client) func(context.Context) error {
			return must(onePermit(c).Acquire(ctx)).Release
		},
	}, func(s scene, acquire func(context.Context, *holdfast.Client) func(context.Context) error) {
		c, shutdown := s.client("app"), make(chan error, 1)
		assert.NoError(s, c.Lock("n").Do(s.Ctx, func(ctx context.Context) error {
			release := acquire(ctx, c)
			s.Link(c).SetRoundTrip(bubble.Moment)
			time.AfterFunc(bubble.RoundTrip, func() { shutdown <- c.Shutdown(s.Ctx) })
			return release(ctx)
		}))
		require.NoError(s, <-shutdown)
	})
}

// Shutdown may begin between the grant of a hold and the start of its function.
func TestFunctionDoesNotStartAfterShutdownHasBegun(t *testing.T) {
	multi := doOf(func(p process) rlock.Locker { return p[0].MultiLock(p[0].Lock("n"), p[0].Lock("n:2")) })
	withOwner := func(ctx context.Context, p process, fn func(context.Context) error) error {
		return multi(holdfast.WithOwner(ctx), p, fn)
	}
	playEach(t, 1, map[string]runner{"plain": runners["plain"], "multi": multi, "multi with an owner": withOwner, "permit": runners["permit"], "Ensure": graceful["Ensure"], "Idempotent": graceful["Idempotent"]},
		func(s scene, run runner) {
			var c *holdfast.Client
			var hasBegun atomic.Bool
			shutdown := make(chan error, 1)
			c = s.Connect(holdfast.WithObserver(func(e holdfast.Event) {
				if _, ok := e.(holdfast.Acquired); ok && !hasBegun.Swap(true) {
					go func() { shutdown <- c.Shutdown(s.Ctx) }()
					time.Sleep(bubble.RoundTrip / 2)
				}
			}))
			err := run(s.Ctx, process{c}, func(context.Context) error {
				assert.Fail(s, "the function runs without its hold")
				return nil
			})
			assert.ErrorIs(s, err, holdfast.ErrClosed)
			require.NoError(s, <-shutdown)
		})
}

func TestShutdownLeavesTheLockOfAScheduledJob(t *testing.T) {
	type adapter func(ctx context.Context, c *holdfast.Client, job func(), opts ...schedule.Option) error
	playEach(t, 1, map[string]adapter{
		"Once": func(ctx context.Context, c *holdfast.Client, job func(), opts ...schedule.Option) error {
			once := schedule.Once(c, "gocron:n", func(ctx context.Context) error {
				job()
				return ctx.Err()
			}, opts...)
			if err := once(ctx); !errors.Is(err, holdfast.ErrClosed) {
				return fmt.Errorf("the interrupted job returned %v", err) //nolint:errorlint // it may be nil
			}
			return nil
		},
		"JobWrapper": func(_ context.Context, c *holdfast.Client, job func(), opts ...schedule.Option) error {
			schedule.JobWrapper(c, "gocron:n", opts...)(cronJob(job)).Run()
			return nil
		},
		"NewLocker": func(ctx context.Context, c *holdfast.Client, job func(), opts ...schedule.Option) error {
			lock, err := schedule.NewLocker(c, opts...).Lock(ctx, "n")
			if err != nil {
				return err
			}
			job()
			return lock.Unlock(ctx)
		},
	}, func(s scene, run adapter) {
		c := s.client("app")
		result := s.blocked(func() (*holdfast.Hold, error) {
			return nil, run(s.Ctx, c, func() {
				time.Sleep(commitTime)
				assert.Len(s, s.holders("gocron:n"), 1, "the job has its lock to the end")
			}, schedule.AtLeast(0), schedule.LogTo(s.logger()))
		})
		require.NoError(s, c.Shutdown(s.Ctx))
		require.NoError(s, (<-result).Err)
		require.Empty(s, s.holders("gocron:n"))
		require.Empty(s, s.logged("level=WARN"))
	})
}

// cronJob implements the Job of robfig/cron.
type cronJob func()

func (j cronJob) Run() { j() }
