package primitives

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
)

// A blockingCall blocks while another client is inside the same call. The first client to call it runs work there.
type blockingCall func(ctx context.Context, c *holdfast.Client, work func()) error

func holding(lock func(*holdfast.Client) holdfast.Locker) blockingCall {
	return func(ctx context.Context, c *holdfast.Client, work func()) error {
		return lock(c).Do(ctx, func(context.Context) error { work(); return nil })
	}
}

var blockingCalls = map[string]blockingCall{
	"plain":  holding(plainSide),
	"write":  holding(writeSide),
	"fair":   holding(lockers["fair"]),
	"fenced": holding(lockers["fenced"]),
	"read": func(ctx context.Context, c *holdfast.Client, work func()) error {
		if must(writeSide(c).IsLocked(ctx)) {
			return c.RWLock(lockName).Read().Do(ctx, nothing)
		}
		return holding(writeSide)(ctx, c, work)
	},
	"semaphore": func(ctx context.Context, c *holdfast.Client, work func()) error {
		sem := c.Semaphore(lockName)
		must(sem.TrySetPermits(ctx, 1))
		if err := sem.Acquire(ctx, 1); err != nil {
			return err
		}
		work()
		return sem.Release(ctx, 1)
	},
	"expirable": func(ctx context.Context, c *holdfast.Client, work func()) error {
		return onePermit(c).Do(ctx, func(context.Context) error { work(); return nil })
	},
	"latch": func(ctx context.Context, c *holdfast.Client, work func()) error {
		latch := c.Latch(lockName)
		if !must(latch.TrySetCount(ctx, 1)) {
			return latch.Await(ctx)
		}
		work()
		return latch.CountDown(ctx)
	},
	"election": func(ctx context.Context, c *holdfast.Client, work func()) error {
		done := errors.New("the term is over")
		if err := c.Election(lockName).Run(ctx, func(context.Context, relection.Term) error { work(); return done }); !errors.Is(err, done) {
			return err
		}
		return nil
	},
	"Ensure": func(ctx context.Context, c *holdfast.Client, work func()) error {
		missing := func(context.Context) (int, bool, error) { return 0, false, nil }
		return bubble.ErrOf(holdfast.Ensure(ctx, c, lockName, missing, func(context.Context) (int, error) { work(); return 1, nil }))
	},
	"Idempotent": func(ctx context.Context, c *holdfast.Client, work func()) error {
		return bubble.ErrOf(c.Idempotent(ctx, lockName, time.Hour, func(context.Context) ([]byte, error) { work(); return nil, nil }, holdfast.Wait(time.Hour)))
	},
}

// lateness returns how long after a holder's work the call of a waiter returns.
func (call blockingCall) lateness(s scene, holder, waiter *holdfast.Client, work time.Duration) time.Duration {
	var endedAt time.Time
	first := asyncErr(func() error {
		return call(s.Ctx, holder, func() {
			time.Sleep(work)
			endedAt = time.Now()
		})
	})
	time.Sleep(bubble.Moment)
	require.NoError(s, call(s.Ctx, waiter, func() {}))
	returnedAt := time.Now()
	require.NoError(s, (<-first).Err)
	return returnedAt.Sub(endedAt)
}

func TestWaiterWithoutChannelsIsLateByAnEighthOfItsWait(t *testing.T) {
	t.Parallel()
	for name, call := range blockingCalls {
		for _, work := range []time.Duration{200 * time.Millisecond, 7 * time.Second} {
			playAs(t, fmt.Sprint(name, "/", work), func(s scene) {
				late := call.lateness(s, s.ConnectAs(server.WithoutChannels), s.ConnectAs(server.WithoutChannels), work)
				require.Less(s, late, max(work/8, 100*time.Millisecond)+bubble.Moment)
			})
		}
	}
}

// The channel's name, which some of the replies echo, has "ping" in it.
func TestWaiterPollsHoweverSubscribeIsRefused(t *testing.T) {
	playEach(t, 1, map[string]string{
		"Envoy":     "ERR unknown command 'subscribe', with args beginning with: redisson_lock__channel:{shipping}",
		"Redis":     "ERR unknown command 'subscribe', with args beginning with: 'ping' command",
		"Garnet":    "ERR unknown command",
		"disabled":  "ERR SUBSCRIBE is disabled",
		"Dragonfly": "ERR SUBSCRIBE is not supported in cluster mode yet",
		"Camellia":  "ERR command 'subscribe' not support",
		"outage":    "ERR no server connection avaliable", //nolint:misspell // Predixy's spelling
	}, func(s scene, reply string) {
		c := s.party()
		c.proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.Refusal(reply)})
		call := blockingCalls["plain"]
		require.Less(s, call.lateness(s, s.Connect(), c.Client, 500*time.Millisecond), 100*time.Millisecond)
		require.Equal(s, 1, c.logged("SUBSCRIBE was refused"))
		call.lateness(s, s.Connect(), c.Client, 20*time.Second)
		require.Zero(s, c.logged("connection lost"))
	})
}

// scriptsOfAWait returns how many scripts a client sends while it waits for a minute.
func scriptsOfAWait(s scene, call blockingCall, prepare func(*faultproxy.Proxy)) int {
	prefix := holdfast.WithPrefix(fmt.Sprint(time.Now().UnixNano(), ":")) // of this wait alone
	p, c := s.ConnectVia(holdfast.WithoutReports(), prefix)
	scripts := p.Add(faultproxy.Rule{Match: anyScript})
	prepare(p)
	call.lateness(s, s.Connect(prefix), c, time.Minute)
	return scripts.Hits()
}

func TestOnlyALastingRefusalCausesExtraPolls(t *testing.T) {
	subscribe := func(do faultproxy.Action, times int) func(*faultproxy.Proxy) {
		return func(p *faultproxy.Proxy) {
			p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Times: times, Do: do})
		}
	}
	playEach(t, 1, blockingCalls, func(s scene, call blockingCall) {
		usual := scriptsOfAWait(s, call, func(*faultproxy.Proxy) {})
		extra := scriptsOfAWait(s, call, subscribe(noPermission, 0)) - usual
		s.Logf("%d scripts with notifications, and %d more without", usual, extra)
		require.Greater(s, extra, 20)
		require.Less(s, extra, 100)
		for what, prepare := range map[string]func(*faultproxy.Proxy){
			"a temporary error":   subscribe(faultproxy.Refusal("LOADING Redis is loading the dataset in memory"), 0),
			"a closed connection": subscribe(faultproxy.CloseBeforeForward, 0),
		} {
			require.LessOrEqual(s, scriptsOfAWait(s, call, prepare), usual+2, what)
		}
	})
}

func TestExtraPollsEndWhenTheACLIsMended(t *testing.T) {
	memory := map[server.User]time.Duration{server.WithoutSubscribe: time.Second, server.WithoutChannels: time.Minute}
	playEach(t, 1, map[string]server.User{"SUBSCRIBE": server.WithoutSubscribe, "PUBLISH too": server.WithoutChannels}, func(s scene, user server.User) {
		l, attempts := plainSide(s.ConnectAs(user)), record(s, "acquire.lua")
		take(s, as(s, "holder"), plainSide(s.Connect()))
		attemptsOfAWait := func() int {
			before := len(attempts())
			require.ErrorIs(s, bubble.ErrOf(l.TryLock(s.Ctx, holdfast.Wait(time.Second))), holdfast.ErrNotAcquired)
			return len(attempts()) - before
		}
		require.Greater(s, attemptsOfAWait(), 10)
		s.Servers[0].MendACL()
		time.Sleep(memory[user])
		require.LessOrEqual(s, attemptsOfAWait(), 3)
	})
}

// The hub subscribes again every 5 s.
func TestExtraPollsOfALongWaitEndWhenTheACLIsMended(t *testing.T) {
	play(t, func(s scene) {
		take(s, as(s, "holder"), plainSide(s.Connect()))
		start(s, s.Ctx, plainSide(s.ConnectAs(server.WithoutSubscribe)))
		time.Sleep(time.Second)
		s.Servers[0].MendACL()
		time.Sleep(5 * time.Second)
		attempts := record(s, "acquire.lua")
		time.Sleep(2 * poll)
		require.Len(s, attempts(), 2)
	})
}

// Its own release has reached the next waiter, so the client makes no attempt then.
func TestFairWaiterPollsAfterTheReleaseOfItsOwnClient(t *testing.T) {
	play(t, func(s scene) {
		fair := lockers["fair"]
		deaf, notified := fair(s.ConnectAs(server.WithoutSubscribe)), fair(s.Connect())
		first := take(s, s.Ctx, notified)
		var waiters []<-chan bubble.Result
		for _, l := range []holdfast.Locker{deaf, notified, deaf} {
			waiters = append(waiters, s.blocked(func() (*holdfast.Hold, error) { return l.Lock(s.Ctx) }))
		}
		s.unlock(first)
		for _, w := range waiters {
			releasedAt := time.Now()
			got := <-w
			require.NoError(s, got.Err)
			require.Less(s, time.Since(releasedAt), 100*time.Millisecond)
			time.Sleep(100 * time.Millisecond)
			s.unlock(got.Hold)
		}
	})
}

func TestGroupMemberWithoutChannelsKeepsItsBackoffAfterAFailure(t *testing.T) {
	play(t, func(s scene) {
		const outage, backoff = 3 * time.Second, 500 * time.Millisecond
		p, c := s.ConnectVia(holdfast.WithoutReports())
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: noPermission})
		served := asyncErr(func() error {
			return c.Group("g").Serve(s.timeout(outage), []string{"a"}, func(ctx context.Context, _ rgroup.Shard) error { return outlast(ctx) })
		})
		time.Sleep(bubble.Moment)
		scripts := p.Add(faultproxy.Rule{Match: anyScript, Do: noPermission})
		require.ErrorIs(s, (<-served).Err, context.DeadlineExceeded)
		require.LessOrEqual(s, scripts.Hits(), int(outage/backoff)+2, "the heartbeats, its leave and its release")
	})
}
