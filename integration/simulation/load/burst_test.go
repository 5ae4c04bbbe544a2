package load

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rquota"
)

// busyServer returns the fate of commands on a server that runs one script at a time, each for cost.
func busyServer(cost time.Duration) func([]byte) link.Fate {
	var mu sync.Mutex
	var idleAt time.Time
	return func(commands []byte) link.Fate {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); idleAt.Before(now) {
			idleAt = now
		}
		idleAt = idleAt.Add(cost * time.Duration(bytes.Count(commands, []byte("evalsha"))))
		return link.Fate{Late: time.Until(idleAt)}
	}
}

// The server needs longer than the command timeout for all calls, but it keeps replying.
func TestNoCallOfABurstFails(t *testing.T) {
	const names, cost = 4000, time.Millisecond
	type release = func(context.Context) error
	for kind, try := range map[string]func(context.Context, *holdfast.Client, string, time.Duration) (release, error){
		"lock": func(ctx context.Context, c *holdfast.Client, name string, wait time.Duration) (release, error) {
			h, err := c.Lock(name).TryLock(ctx, holdfast.Wait(wait))
			return h.Unlock, err
		},
		"semaphore": func(ctx context.Context, c *holdfast.Client, name string, wait time.Duration) (release, error) {
			s := c.Semaphore(name).WithDefault(1)
			return func(ctx context.Context) error { return s.Release(ctx, 1) }, s.TryAcquire(ctx, 1, holdfast.Wait(wait))
		},
		"quota": func(ctx context.Context, c *holdfast.Client, name string, _ time.Duration) (release, error) {
			_, err := c.Quota(name, rquota.Rate("r", 1, time.Hour)).Allow(ctx)
			return func(context.Context) error { return nil }, err
		},
	} {
		t.Run(kind, func(t *testing.T) {
			bubble.Play(t, func(s *bubble.Scene) {
				s.Fate = busyServer(cost)
				c, releases := s.Connect(holdfast.WithoutReports()), make([]release, names)
				var calls errgroup.Group
				for i := range releases {
					calls.Go(func() (err error) {
						releases[i], err = try(s.Ctx, c, strconv.Itoa(i), time.Duration(i%2)*time.Second)
						return err
					})
				}
				require.NoError(s, calls.Wait())
				for _, release := range releases {
					calls.Go(func() error { return release(s.Ctx) })
				}
				synctest.Wait()
				require.NoError(s, c.Shutdown(s.Ctx))
				require.NoError(s, calls.Wait())
			})
		})
	}
}

func TestCallThatKeepsFailingTimesOutInABurst(t *testing.T) {
	bubble.Play(t, func(s *bubble.Scene) {
		s.Fate = busyServer(time.Millisecond / 4)
		p, c := s.ConnectVia(holdfast.WithoutReports())
		isBad := func(cmd []string) bool { return slices.Contains(cmd, "bad") }
		p.Add(faultproxy.Rule{Match: isBad, Do: faultproxy.Refusal("TRYAGAIN Multiple keys request during rehashing of slot")})
		ctx, cancel := context.WithTimeout(s.Ctx, 8*time.Second)
		var others sync.WaitGroup
		defer others.Wait()
		defer cancel()
		for i := range 1100 {
			others.Go(func() {
				for c.Lock(strconv.Itoa(i)).Do(ctx, func(context.Context) error { return nil }) == nil {
					continue
				}
			})
		}
		start := time.Now()
		_, err := c.Lock("bad").TryLock(ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		s.RequireElapsed(start, 3*time.Second, 0, "the call ended")
	})
}
