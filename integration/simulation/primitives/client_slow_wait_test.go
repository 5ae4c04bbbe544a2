package primitives

import (
	"context"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

const (
	thisFile   = `primitives/client_slow_wait_test.go:\d+`
	noReplicas = "NOREPLICAS Not enough good replicas to write."
)

// blockable is a kind of call that can block.
type blockable struct {
	servers int
	occupy  func(s scene, p process) // until the test ends
	call    func(ctx context.Context, p process) error
	// What the record must match behind a local and a remote holder.
	local, remote string
}

func blockables() map[string]blockable {
	const remote = `slow wait.* blocker=holder/.* taken=` + thisFile
	acquire := func(ctx context.Context, p process) error { return p[0].Semaphore("a").WithDefault(1).Acquire(ctx, 1) }
	all := map[string]blockable{
		"Semaphore": {
			occupy: func(s scene, p process) { require.NoError(s, acquire(s.Ctx, p)) },
			call:   acquire,
			local:  `slow wait.*isn't reentrant`,
			remote: `slow wait.* blocker=unknown`,
		},
		"Expirable": {
			occupy: func(s scene, p process) {
				permit := must(onePermit(p[0]).Acquire(s.Ctx))
				s.Cleanup(func() { assert.NoError(s, permit.Release(context.Background())) })
			},
			call:   func(ctx context.Context, p process) error { return onePermit(p[0]).Do(ctx, nothing) },
			local:  `slow wait.* taken=` + thisFile + `.*isn't reentrant`,
			remote: remote,
		},
	}
	kinds := maps.Clone(contractKinds)
	kinds["LaterMember"] = kind{
		lock:  func(p process, n string) rlock.Locker { return p[0].Lock(n + ":3") },
		rival: contractKinds["Multi"].lock,
	}
	for name, k := range kinds {
		if k.rival == nil {
			k.rival = k.lock
		}
		all[name] = blockable{
			servers: k.servers,
			occupy: func(s scene, p process) {
				h := s.must(k.lock(p, lockName).Lock(s.Ctx))
				s.Cleanup(func() { assert.NoError(s, h.Unlock(context.Background())) })
			},
			call:   func(ctx context.Context, p process) error { return k.rival(p, lockName).Do(ctx, nothing) },
			local:  `waiting for another hold.* held=` + thisFile,
			remote: remote,
		}
	}
	return all
}

// obstacles return a process in which the call blocks, and what its record must match.
var obstacles = map[string]func(s scene, b blockable) (p process, want string){
	"a local holder": func(s scene, b blockable) (process, string) {
		p := s.Process(bubble.RoundTrip)
		b.occupy(s, p)
		return p, b.local
	},
	"a remote holder": func(s scene, b blockable) (process, string) {
		b.occupy(s, s.Process(bubble.RoundTrip, holdfast.WithLabel("holder")))
		return s.Process(bubble.RoundTrip), b.remote + `.* hint="ignore this if the wait is intended"`
	},
	"Redis lacks replicas": func(s scene, _ blockable) (p process, _ string) {
		for i := range s.Servers {
			proxy, rdb := s.DialVia(i, bubble.RoundTrip)
			proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal(noReplicas)})
			p = append(p, s.Client(rdb))
		}
		return p, `slow wait.* cause=.*NOREPLICAS`
	},
	"Redis refuses the call, but serves reads": func(s scene, _ blockable) (p process, _ string) {
		for i := range s.Servers {
			proxy, rdb := s.DialVia(i, bubble.RoundTrip)
			proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal(noReplicas)})
			c := s.Client(rdb)
			p = append(p, c)
			var reading sync.WaitGroup
			s.Cleanup(reading.Wait)
			reading.Go(func() {
				for range 200 {
					time.Sleep(100 * time.Millisecond)
					assert.NoError(s, bubble.ErrOf(c.Lock("other").IsLocked(context.Background())))
				}
			})
		}
		return p, `slow wait.* cause=.*NOREPLICAS`
	},
	"Redis is down": func(s scene, _ blockable) (process, string) {
		p := s.Process(bubble.RoundTrip)
		cutOff(s, p)
		return p, `slow wait.* cause=.*unavailable`
	},
	"Redis hangs": func(s scene, _ blockable) (process, string) {
		return s.silenced(commandTimeout), `slow wait.* cause=.*unavailable`
	},
	"Redis hangs, and timeouts are long": func(s scene, _ blockable) (process, string) {
		return s.silenced(time.Minute), `slow wait`
	},
}

// silenced returns a process that has connected, and then gets no more replies.
func (s scene) silenced(timeout time.Duration) (p process) {
	for i := range s.Servers {
		rdb := s.Dial(i, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = timeout })
		c := s.Client(rdb, holdfast.WithCommandTimeout(timeout), holdfast.WithLease(10*timeout))
		require.NoError(s, c.Lock("warm").Do(s.Ctx, nothing))
		s.Link(c).Silence()
		s.Cleanup(func() { s.Link(c).Speak(0) })
		p = append(p, c)
	}
	return p
}

// requireSaysSo lets a call block. It requires that nothing is logged for 10 s, that want is logged within 15 s, and that no
// client logs a second record in the next 10 s.
func (s scene) requireSaysSo(want string, call func(context.Context) error) {
	s.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	result := asyncErr(func() error { return call(ctx) })
	time.Sleep(10*time.Second - time.Millisecond)
	require.Empty(s, s.logged(""))
	time.Sleep(5 * time.Second)
	require.Regexp(s, want, s.logged(""))
	time.Sleep(10 * time.Second)
	require.LessOrEqual(s, len(s.logged("")), len(s.Servers), "%s", s.logged(""))
	for _, line := range s.logged("") {
		require.Regexp(s, "waits="+thisFile, line)
	}
	cancel()
	require.ErrorIs(s, (<-result).Err, context.Canceled)
}

func TestBlockedCallSaysWhatItWaitsFor(t *testing.T) {
	for kindName, b := range blockables() {
		for name, obstruct := range obstacles {
			playWithDefaultLog(t, kindName+"/"+name, max(b.servers, 1), func(s scene) {
				p, want := obstruct(s, b)
				s.requireSaysSo(want, func(ctx context.Context) error { return b.call(ctx, p) })
			})
		}
	}
}

func TestReentryThatWaitsForRedisSaysSo(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		c := s.Connect()
		take(s, as(s, "thread"), c.Lock("a"), holdfast.Lease(time.Hour))
		s.disconnect(c)
		s.requireSaysSo(`slow wait.* cause=`, func(ctx context.Context) error {
			return c.Lock("a").Do(holdfast.WithOwnerID(ctx, "thread"), nothing, holdfast.Lease(time.Hour))
		})
	})
}

// Each of its rounds waits for only a few seconds.
func TestMultiLockWhoseMembersAreNeverFreeTogetherSaysSo(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		c, other := s.Connect(), s.Connect()
		h := s.lock(other.Lock("0"))
		var alternating sync.WaitGroup
		defer alternating.Wait()
		alternating.Go(func() {
			for i := range 20 {
				time.Sleep(3 * time.Second)
				previous := h
				h = must(other.Lock(strconv.Itoa((i + 1) % 2)).Lock(context.Background()))
				assert.NoError(s, previous.Unlock(s.Ctx))
			}
		})
		s.requireSaysSo(`slow wait.* blocker=`+other.ID(), func(ctx context.Context) error {
			return c.MultiLock(c.Lock("0"), c.Lock("1")).Do(ctx, nothing)
		})
	})
}

// Neither the wait for the first member nor the attempt for a later one lasts for 10 s of the first 15.
func TestMultiLockThatHangsAtALaterMemberSaysSo(t *testing.T) {
	type custom struct{ rlock.Locker }
	for name, later := range map[string]func(c, hung *holdfast.Client) []rlock.Locker{
		"alone":      func(_, hung *holdfast.Client) []rlock.Locker { return []rlock.Locker{hung.Lock("z")} },
		"in a batch": func(c, hung *holdfast.Client) []rlock.Locker { return []rlock.Locker{c.Lock("b"), hung.Lock("z")} },
		"custom":     func(_, hung *holdfast.Client) []rlock.Locker { return []rlock.Locker{custom{hung.Lock("z")}} },
	} {
		playWithDefaultLog(t, name, 1, func(s scene) {
			c := s.Connect()
			l := c.MultiLock(append(later(c, s.silenced(time.Minute)[0]), c.Lock("a"))...)
			first := s.lock(s.Connect().Lock("a"))
			time.AfterFunc(9*time.Second, func() { assert.NoError(s, first.Unlock(s.Ctx)) })
			s.requireSaysSo(`slow wait.* name=z`, func(ctx context.Context) error { return l.Do(ctx, nothing) })
		})
	}
}

func TestMultiLockBlamesNoFreeMemberForItsWait(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		first := s.lock(s.Connect().Lock("a"))
		time.AfterFunc(3500*time.Millisecond, func() { assert.NoError(s, first.Unlock(s.Ctx)) })
		require.NoError(s, c.MultiLock(c.Lock("a"), slowToTry{c.Lock("free")}).Do(s.Ctx, nothing))
		require.Len(s, s.logged("slow wait"), 1)
		require.Empty(s, s.logged("name=free"))
	})
}

// slowToTry is a lock whose attempt takes almost a second.
type slowToTry struct{ rlock.Locker }

func (l slowToTry) TryLock(ctx context.Context, opts ...rlock.Option) (*rlock.Hold, error) {
	time.Sleep(900 * time.Millisecond)
	return l.Locker.TryLock(ctx, opts...)
}

func TestLoggerLearnsThatASemaphoreIsNotReentrant(t *testing.T) {
	play(t, func(s scene) {
		sem := onePermit(s.client("app"))
		nested := func(ctx context.Context) error { return sem.Do(ctx, nothing, holdfast.Wait(3*time.Second)) }
		require.ErrorIs(s, sem.Do(s.Ctx, nested), holdfast.ErrNotAcquired)
		require.Len(s, s.logged("isn't reentrant"), 1)

		time.Sleep(time.Minute)
		require.ErrorIs(s, onePermit(s.Connect()).Do(s.Ctx, nested), holdfast.ErrNotAcquired)
		require.Len(s, s.logged("slow wait"), 2)
		require.Len(s, s.logged("isn't reentrant"), 1, "the client holds no permit now")

		time.Sleep(time.Minute)
		require.NoError(s, sem.Do(s.Ctx, nothing))
		require.ErrorIs(s, sem.Do(s.Ctx, nested), holdfast.ErrNotAcquired)
		require.Len(s, s.logged("slow wait"), 3)
		require.Len(s, s.logged("isn't reentrant"), 1, "the client has just released a permit")
	})
}

func TestManyBlockedCallsAreOneRecordAndHideNoOtherLine(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		c, other := s.Connect(holdfast.WithPollFallback(time.Minute)), s.Connect()
		ctx := s.timeout(20 * time.Second)
		var calls sync.WaitGroup
		for i := range 400 { // more than a report has room for
			name := strconv.Itoa(i)
			take(s, s.Ctx, other.Lock(name), holdfast.Lease(time.Hour))
			calls.Go(func() { assert.ErrorIs(s, c.Lock(name).Do(ctx, nothing), context.DeadlineExceeded) })
		}
		require.ErrorIs(s, c.Lock("0").Do(ctx, nothing), context.DeadlineExceeded)
		calls.Wait()
		require.Len(s, s.logged(""), 2)
	})
}

func TestSlowWaitIsShownOnceAnHourAndCostsNoCommandInBetween(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		reports := s.countReports()
		take(s, s.Ctx, s.Connect(holdfast.WithoutReports()).Lock("a"), holdfast.Lease(2*time.Hour))
		start(s, s.Ctx, s.Connect().Lock("a"))
		time.Sleep(time.Hour)
		require.Len(s, s.logged("slow wait"), 1)
		const refreshes = int64(time.Hour / (5 * time.Second))
		require.LessOrEqual(s, reports.Load(), refreshes+1)
		time.Sleep(time.Minute)
		require.Len(s, s.logged("slow wait"), 2)
	})
}

func TestCallsThatAreMeantToWaitAreQuiet(t *testing.T) {
	campaign := func(ctx context.Context, c *holdfast.Client) error {
		return c.Election("a").Run(ctx, func(ctx context.Context, _ relection.Term) error { return outlast(ctx) })
	}
	for name, call := range map[string]func(ctx context.Context, c *holdfast.Client) error{
		"latch": func(ctx context.Context, c *holdfast.Client) error {
			must(c.Latch("a").TrySetCount(ctx, 1))
			return c.Latch("a").Await(ctx)
		},
		"candidate": campaign,
		"job": func(ctx context.Context, c *holdfast.Client) error {
			return c.RunJob(ctx, "a", holdfast.Job{Next: everyTenSeconds, Func: func(ctx context.Context, _ time.Time) error { return outlast(ctx) }})
		},
		"Ensure": func(ctx context.Context, c *holdfast.Client) error {
			load := func(context.Context) ([]byte, bool, error) { return nil, false, nil }
			return bubble.ErrOf(holdfast.Ensure(ctx, c, "a", load, outlastWithResult))
		},
		"limiter": func(ctx context.Context, c *holdfast.Client) error {
			return c.RateLimiter("a", rlimiter.Default(rlimiter.Overall, 1, time.Hour)).Acquire(ctx, 1)
		},
		"quota": func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(c.Quota("a", rquota.Rate("r", 1, time.Hour)).Acquire(ctx))
		},
	} {
		playWithDefaultLog(t, name, 1, func(s scene) {
			first, second := s.Connect(), s.Connect()
			asyncErr(func() error { return call(s.Ctx, first) })
			time.Sleep(settle)
			s.hang(func(ctx context.Context) error { return call(ctx, second) })
			require.Empty(s, s.logged(""))
		})
	}
}

// runService runs a correct service until ctx ends, and then shuts its client down. Its requests wait for up to a few seconds.
func runService(s scene, ctx context.Context, c *holdfast.Client) {
	work := func(d time.Duration) func(context.Context) error {
		return func(context.Context) error { time.Sleep(d); return nil }
	}
	var workers sync.WaitGroup
	every := func(pause time.Duration, request func(context.Context) error) {
		workers.Go(func() {
			for ctx.Err() == nil {
				requestCtx, cancel := context.WithTimeout(s.Ctx, 30*time.Second)
				assert.NoError(s, request(requestCtx))
				cancel()
				time.Sleep(pause)
			}
		})
	}
	prices, exports := c.RWLock("prices"), c.ExpirableSemaphore("exports").WithLimit(3)
	every(7*time.Second, func(ctx context.Context) error { return prices.Write().Do(ctx, work(2*time.Second)) })
	for range 3 {
		every(time.Second/2, func(ctx context.Context) error { return prices.Read().Do(ctx, work(time.Second/10)) })
		// The last of three callers can wait for three turns of each of three clients. That must be less than a slow wait.
		every(time.Second/2, func(ctx context.Context) error { return exports.Do(ctx, work(time.Second)) })
	}
	err := c.Election("leader").Run(ctx, func(ctx context.Context, _ relection.Term) error { return outlast(ctx) })
	assert.ErrorIs(s, err, context.DeadlineExceeded)
	workers.Wait()
	assert.NoError(s, c.Shutdown(s.Ctx))
}

func TestCorrectServiceIsQuietThroughADeploy(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		var processes sync.WaitGroup
		for range 4 {
			ctx, c := s.timeout(45*time.Second), s.Connect()
			processes.Go(func() { runService(s, ctx, c) })
			time.Sleep(20 * time.Second)
		}
		processes.Wait()
		require.Empty(s, s.logged(""))
	})
}

func TestOnlyALastingFailureDuringALongWaitIsShown(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		take(s, s.Ctx, s.Connect().Lock("a"), holdfast.Lease(time.Hour))
		c := s.Connect()
		start(s, s.Ctx, c.Lock("a"))
		for records, outage := range []time.Duration{7 * time.Second, 17 * time.Second} {
			time.Sleep(time.Minute)
			s.disconnect(c)
			time.Sleep(outage)
			s.Link(c).Refuse(false)
			require.Len(s, s.logged("cause="), records)
		}
	})
}

func TestHarmlessWaitInsideAHoldHidesNoHangAtItsLine(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		l := s.Connect().Lock("a")
		outer := s.lock(l)
		defer s.unlock(take(s, outer.Context(), l), outer)
		for records, wait := range []time.Duration{2 * time.Second, 15 * time.Second} {
			require.ErrorIs(s, l.Do(outer.Context(), nothing, holdfast.Wait(wait)), holdfast.ErrNotAcquired)
			require.Len(s, s.logged("slow wait"), records)
		}
	})
}

func TestWarningAtADeadlineHidesNoHangAtItsLine(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		l := s.Connect().Lock("a")
		defer s.unlock(take(s, s.timeout(time.Second), l))
		for i, timeout := range []time.Duration{2 * time.Second, time.Hour + time.Minute} {
			require.ErrorIs(s, l.Do(s.timeout(timeout), nothing), context.DeadlineExceeded)
			require.Len(s, s.logged("waiting for another hold"), i+1)
		}
		require.Len(s, s.logged("slow wait"), 1, "the hang is shown again after an hour")
	})
}

func TestHangWhoseWarningWasSuppressedIsShownWhenTheHourEnds(t *testing.T) {
	playWithDefaultLog(t, "", 1, func(s scene) {
		l := s.Connect().Lock("a")
		defer s.unlock(s.lock(l))
		for records, wait := range []time.Duration{59 * time.Minute, 2 * time.Minute} {
			require.ErrorIs(s, l.Do(s.Ctx, nothing, holdfast.Wait(wait)), holdfast.ErrNotAcquired)
			require.Len(s, s.logged(""), records+1)
		}
	})
}
