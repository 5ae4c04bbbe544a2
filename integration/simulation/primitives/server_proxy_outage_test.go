package primitives

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/schedule"
)

// upstreamFailure is Envoy's reply while its server is down.
const upstreamFailure = "upstream failure"

// forwarded matches the commands that a proxy like Envoy doesn't answer itself.
var forwarded = faultproxy.Not(faultproxy.Cmd("hello", "client", "ping", "subscribe", "unsubscribe"))

// loseUpstream makes p reply like a proxy whose server is down.
func loseUpstream(p *faultproxy.Proxy) *faultproxy.Fault {
	return p.Add(faultproxy.Rule{Match: forwarded, Do: faultproxy.Refusal(upstreamFailure)})
}

// firstOf returns the first error of an iteration, or nil if it begins with a value.
func firstOf[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		return err
	}
	return nil
}

func TestWaiterOutlastsAnOutageBehindAProxy(t *testing.T) {
	calls := maps.Clone(blockingCalls)
	calls["with Wait"] = func(ctx context.Context, c *holdfast.Client, work func()) error {
		return c.Lock(lockName).Do(ctx, func(context.Context) error { work(); return nil }, holdfast.Wait(20*time.Second))
	}
	playEach(t, 1, calls, func(s scene, call blockingCall) {
		p, c := s.ConnectVia()
		holder := asyncErr(func() error { return call(s.Ctx, s.Connect(), func() { time.Sleep(2 * time.Second) }) })
		time.Sleep(bubble.Moment)
		waiter := asyncErr(func() error { return call(s.Ctx, c, func() {}) })
		time.Sleep(time.Second)
		outage := loseUpstream(p)
		time.Sleep(3 * commandTimeout)
		require.NoError(s, (<-holder).Err)
		require.Empty(s, waiter, "the waiter has given up")
		outage.Remove()
		end := time.Now()
		require.NoError(s, (<-waiter).Err)
		require.Less(s, time.Since(end), script.MaxBackoff+bubble.Moment)
	})
}

func TestLoopStartsDuringAnOutageBehindAProxy(t *testing.T) {
	// A loop calls works once it has used Redis.
	type loop = func(ctx context.Context, c *holdfast.Client, works func()) error
	watching := func(err error, works func()) error {
		if err == nil {
			works()
		}
		return err
	}
	playEach(t, 1, map[string]loop{
		"election": func(ctx context.Context, c *holdfast.Client, works func()) error {
			return c.Election("n").Run(ctx, func(context.Context, relection.Term) error { works(); return nil })
		},
		"job": func(ctx context.Context, c *holdfast.Client, works func()) error {
			return schedule.Run(ctx, c, "n", "* * * * *", func(context.Context, time.Time) error { works(); return nil })
		},
		"group": func(ctx context.Context, c *holdfast.Client, works func()) error {
			return c.Group("n").Serve(ctx, []string{"a"}, func(context.Context, rgroup.Shard) error { works(); return nil })
		},
		"watch": func(ctx context.Context, c *holdfast.Client, works func()) error {
			return watching(afterOutage(c.Watch(ctx, "n")), works)
		},
		"watch of an election": func(ctx context.Context, c *holdfast.Client, works func()) error {
			return watching(afterOutage(c.Election("n").Watch(ctx)), works)
		},
		"watch of a group": func(ctx context.Context, c *holdfast.Client, works func()) error {
			return watching(afterOutage(c.Group("n").Watch(ctx)), works)
		},
	}, func(s scene, run loop) {
		p, c := s.ConnectVia()
		outage := loseUpstream(p)
		ctx, stop := context.WithCancelCause(s.timeout(5 * time.Minute))
		defer stop(nil)
		errWorks := errors.New("the loop works")
		ended := asyncErr(func() error { return run(ctx, c, func() { stop(errWorks) }) })
		time.Sleep(2 * lease)
		require.Empty(s, ended, "the loop has ended")
		outage.Remove()
		<-ended
		require.Equal(s, errWorks, context.Cause(ctx))
	})
}

// afterOutage returns the first result of a watch that isn't ErrUnavailable.
func afterOutage[T any](watch iter.Seq2[T, error]) error {
	for _, err := range watch {
		if !errors.Is(err, holdfast.ErrUnavailable) {
			return err
		}
	}
	return errors.New("the watch has ended")
}

func TestOutageBehindAProxyIsNoDenial(t *testing.T) {
	type call = func(context.Context, *holdfast.Client) error
	playEach(t, 1, map[string]call{
		"Ping": func(ctx context.Context, c *holdfast.Client) error { return c.Ping(ctx) },
		"try":  func(ctx context.Context, c *holdfast.Client) error { return bubble.ErrOf(c.Lock("n").TryLock(ctx)) },
		"permit": func(ctx context.Context, c *holdfast.Client) error {
			return c.Semaphore("n").TryAcquire(ctx, 1)
		},
		"quota": func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(c.Quota("n", rquota.Rate("minute", 5, time.Minute)).Allow(ctx))
		},
		"query":   func(ctx context.Context, c *holdfast.Client) error { return bubble.ErrOf(c.Lock("n").IsLocked(ctx)) },
		"Inspect": func(ctx context.Context, c *holdfast.Client) error { return bubble.ErrOf(c.Inspect(ctx, "n")) },
		"listing": func(ctx context.Context, c *holdfast.Client) error { return firstOf(c.Locks(ctx, "*")) },
	}, func(s scene, call call) {
		p, c := s.ConnectVia()
		loseUpstream(p)
		began := time.Now()
		err := call(s.Ctx, c)
		require.LessOrEqual(s, time.Since(began), commandTimeout+bubble.Moment)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.NotErrorIs(s, err, holdfast.ErrDenied)
		require.NotErrorIs(s, err, holdfast.ErrNotAcquired)
		require.ErrorContains(s, err, upstreamFailure)
	})
}

// The proxy has timed out on commands that Redis has run.
func TestCommandsThatRanDuringAnOutageBehindAProxyCountOnce(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.ConnectVia()
		permits := c.Semaphore("permits")
		require.NoError(s, bubble.ErrOf(permits.TrySetPermits(s.Ctx, 5)))
		outage := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Misreport(upstreamFailure)})
		waiter := asyncErr(func() error { return permits.Acquire(s.Ctx, 2) })
		requireError(s, bubble.ErrOf(c.Lock("lock").TryLock(s.Ctx)), holdfast.ErrUnavailable)
		time.Sleep(2 * commandTimeout)
		outage.Remove()
		require.NoError(s, (<-waiter).Err)
		time.Sleep(commandTimeout)
		require.Equal(s, "3", bubble.Val(s, s.Admin.Get(s.Ctx, "permits")))
		require.Empty(s, s.keys("lock"))
	})
}

// A sharding proxy has lost the server of one of two names that share a renewal.
func TestOutageOfOneServerBehindAProxyCostsOnlyItsHolds(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.ConnectVia()
		lost, kept := s.lock(c.Lock("lost")), s.lock(c.Lock("kept"))
		p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return slices.Contains(cmd, "lost") }, Do: faultproxy.Refusal(upstreamFailure)})
		time.Sleep(2 * lease)
		require.ErrorIs(s, context.Cause(lost.Context()), holdfast.ErrLost)
		s.unlock(kept)
	})
}

func TestListingEndsAtAnOutageBehindAProxy(t *testing.T) {
	play(t, func(s scene) {
		for i := range 500 {
			require.NoError(s, s.Admin.Set(s.Ctx, fmt.Sprint("permits:", i), 1, 0).Err())
		}
		p, c := s.ConnectVia()
		var began time.Time
		var last error
		for _, last = range c.Locks(s.Ctx, "*") {
			if began.IsZero() {
				require.NoError(s, last)
				began = time.Now()
				loseUpstream(p)
			}
			require.LessOrEqual(s, time.Since(began), commandTimeout+bubble.Moment)
		}
		requireError(s, last, holdfast.ErrUnavailable)
	})
}

// This proxy forwards HELLO too. Its outage must not be taken for a server that hides its role.
func TestRoleIsCheckedAfterAnOutageBehindAProxy(t *testing.T) {
	type call = func(context.Context, holdfast.Locker) error
	playEach(t, 1, map[string]call{
		"query": func(ctx context.Context, l holdfast.Locker) error { return bubble.ErrOf(l.IsLocked(ctx)) },
		"write": func(ctx context.Context, l holdfast.Locker) error { return l.Do(ctx, nothing) },
	}, func(s scene, call call) {
		p, c := s.ConnectVia()
		isRoleQuery := func(cmd []string) bool { return slices.Equal(cmd, []string{"hello"}) }
		outage := p.Add(faultproxy.Rule{Match: isRoleQuery, Do: faultproxy.Refusal(upstreamFailure)})
		require.NoError(s, call(s.Ctx, c.Lock("n")))
		require.Positive(s, outage.Hits())
		outage.Remove()
		queries := p.Add(faultproxy.Rule{Match: isRoleQuery})
		require.NoError(s, bubble.ErrOf(c.Lock("n").IsLocked(s.Ctx)))
		require.Positive(s, queries.Hits())
	})
}
