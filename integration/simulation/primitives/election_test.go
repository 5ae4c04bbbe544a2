package primitives

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
	"github.com/holdfast-go/holdfast/relection"
)

// lead runs one term of c.
func lead(s scene, c *holdfast.Client, f func(context.Context, relection.Term)) {
	s.Helper()
	require.ErrorIs(s, c.Election(watchedName).Run(s.Ctx, func(ctx context.Context, term relection.Term) error {
		f(ctx, term)
		return errDone
	}), errDone)
}

// Candidates lead in turn with increasing tokens, and a leader that steps down lets the others go first.
func TestTermsTakeTurns(t *testing.T) {
	play(t, func(s scene) {
		const candidates, terms, work = 3, 12, time.Second
		ctx, stop := context.WithCancel(s.Ctx)
		defer stop()
		var (
			leading sync.Mutex
			tokens  []int64
			by      []int
			running sync.WaitGroup
		)
		start := time.Now()
		for i := range candidates {
			e := s.Connect(noPoll).Election(watchedName)
			running.Go(func() {
				assert.ErrorIs(s, e.Run(ctx, func(_ context.Context, term relection.Term) error {
					if !leading.TryLock() {
						return errors.New("two lead at once")
					}
					defer leading.Unlock()
					time.Sleep(work)
					if tokens, by = append(tokens, term.Token()), append(by, i); len(by) == terms {
						stop()
					}
					return nil
				}), context.Canceled)
			})
		}
		running.Wait()
		s.RequireElapsed(start, terms*work, 3*terms, "the last term ended")
		require.IsIncreasing(s, tokens)
		require.Len(s, slices.Compact(slices.Clone(by)), terms, "a candidate led twice in a row: %v", by)
	})
}

// The lease is renewed until lead returns, however long after its context was canceled. An error from lead ends Run.
func TestLeaseLastsAsLongAsTheWork(t *testing.T) {
	play(t, func(s scene) {
		e, other := s.Connect().Election(watchedName), s.Connect()
		ctx, stop := context.WithCancel(s.Ctx)
		defer stop()
		require.ErrorIs(s, e.Run(ctx, func(inside context.Context, _ relection.Term) error {
			require.NoError(s, e.IsLeader(ctx))
			require.ErrorIs(s, other.Election(watchedName).IsLeader(ctx), holdfast.ErrNotLeader)
			stop()
			<-inside.Done()
			_, err := other.FencedLock(watchedName).TryLock(s.Ctx, holdfast.Wait(2*lease))
			require.ErrorIs(s, err, holdfast.ErrNotAcquired, "the work goes on")
			return errDone
		}), errDone)
		_, err := other.FencedLock(watchedName).TryLock(s.Ctx)
		require.NoError(s, err, "it has stepped down when Run returns")
	})
}

// Watch reports the end of a dead leader's term when its lease expires.
func TestWatchNoticesTheEndOfALease(t *testing.T) {
	play(t, func(s scene) {
		dies := s.Connect(holdfast.WithLabel("dies"))
		require.ErrorIs(s, dies.Election(watchedName).Run(s.Ctx, func(context.Context, relection.Term) error {
			time.Sleep(poll / 2) // so that the lease ends between two polls
			next := watch(s, s.Connect().Election(watchedName).Watch(s.Ctx))
			l, err := next()
			require.NoError(s, err)
			require.Equal(s, "dies", l.Label)

			s.Kill(dies)
			start, left := time.Now(), bubble.Val(s, s.Admin.PTTL(s.Ctx, watchedName))
			l, err = next()
			require.NoError(s, err)
			require.False(s, l.Exists())
			s.RequireElapsed(start, left, 3, "the end of the term was reported")
			return nil
		}), holdfast.ErrClosed)
	})
}

// An idle candidate, and a watcher while there is no leader, send one command for each poll.
func TestIdleElectionIsQuiet(t *testing.T) {
	t.Parallel()
	for role, start := range map[string]func(scene, *relection.Election){
		"candidate": func(s scene, e *relection.Election) {
			_, err := s.Connect().FencedLock(watchedName).Lock(s.Ctx, holdfast.Lease(redistest.Never))
			require.NoError(s, err)
			go func() {
				assert.Error(s, e.Run(s.Ctx, func(context.Context, relection.Term) error { return nil }))
			}()
		},
		"watcher": func(s scene, e *relection.Election) { watch(s, e.Watch(s.Ctx)) },
	} {
		t.Run(role, func(t *testing.T) {
			playSerially(t, func(s scene) {
				const polls = 6
				var sent redistest.CommandCounter
				rdb := s.Dial(0, bubble.RoundTrip)
				rdb.AddHook(&sent)
				start(s, s.Client(rdb).Election(watchedName))
				time.Sleep(poll / 2)
				sent.Reset()
				time.Sleep(polls * poll)
				require.EqualValues(s, polls, sent.Total())
			})
		})
	}
}

// A term that ends immediately makes others wait only briefly for the reply to its announcement.
func TestSteppingDownDoesntWaitForAProclamation(t *testing.T) {
	play(t, func(s scene) {
		const grace = 500 * time.Millisecond
		p, c := s.ConnectVia()
		var hashes []string
		for _, text := range scripttest.Texts("proclaim.lua") {
			hashes = append(hashes, s.Servers[0].Load(text))
		}
		lost := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return len(cmd) > 1 && slices.Contains(hashes, cmd[1]) }, Do: faultproxy.DropReply})
		var ended time.Time
		lead(s, c, func(context.Context, relection.Term) {
			redistest.Receive(s, lost.Done(), "the announcement")
			ended = time.Now()
		})
		s.RequireElapsed(ended, grace, 4, "it stepped down")
		require.Zero(s, bubble.Val(s, s.Admin.Exists(s.Ctx, watchedName)))
	})
}

// Shutdown cancels the term's context, but no one else leads until lead has returned.
func TestShutdownWaitsForTheLeader(t *testing.T) {
	play(t, func(s scene) {
		c, other := s.Connect(), s.Connect().FencedLock(watchedName)
		down := make(chan error, 1)
		require.ErrorIs(s, c.Election(watchedName).Run(s.Ctx, func(ctx context.Context, _ relection.Term) error {
			go func() { down <- c.Shutdown(s.Ctx) }()
			<-ctx.Done()
			require.ErrorIs(s, c.Election(watchedName).IsLeader(ctx), holdfast.ErrNotLeader, "no new job may begin")
			_, err := other.TryLock(s.Ctx, holdfast.Wait(commandTimeout-100*time.Millisecond))
			require.ErrorIs(s, err, holdfast.ErrNotAcquired)
			return ctx.Err()
		}), holdfast.ErrClosed)
		require.NoError(s, <-down)
		_, err := other.TryLock(s.Ctx)
		require.NoError(s, err, "the successor needn't wait for the lease")
	})
}

func TestShutdownLeavesASlowLeaderToItsLease(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		require.ErrorIs(s, c.Election(watchedName).Run(s.Ctx, func(context.Context, relection.Term) error {
			start := time.Now()
			require.ErrorIs(s, c.Shutdown(noDeadline), holdfast.ErrUncertain)
			s.RequireElapsed(start, commandTimeout, 3, "Shutdown returned") // one is the question about a restart
			_, err := s.Connect().FencedLock(watchedName).TryLock(s.Ctx)
			require.ErrorIs(s, err, holdfast.ErrNotAcquired)
			return nil
		}), holdfast.ErrClosed)
	})
}

// Watch ends when Shutdown begins. Otherwise it would poll in a busy loop.
func TestWatchEndsAtShutdown(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		unlockAtCancel(s.must(c.Lock("other").Lock(s.Ctx)))
		next := watch(s, c.Election(watchedName).Watch(s.Ctx))
		_, err := next()
		require.NoError(s, err)
		time.Sleep(time.Second)

		s.Link(c).Silence() // the release can't be confirmed
		start, down := time.Now(), make(chan error)
		go func() { down <- c.Shutdown(s.Ctx) }()
		_, err = next()
		require.ErrorIs(s, err, holdfast.ErrClosed)
		s.RequireElapsed(start, commandTimeout, 0, "Watch ended, before the release")
		require.ErrorIs(s, <-down, holdfast.ErrUncertain)
	})
}

// After an outage, the last state that Watch reported matches Redis.
func TestWatchCatchesUpAfterOutage(t *testing.T) {
	t.Parallel()
	for meanwhile, want := range map[string]string{"nothing": "second", "a new value": "third", "a value is lost": "first"} {
		t.Run(meanwhile, func(t *testing.T) {
			playSerially(t, func(s scene) {
				// go-redis would sleep between its retries of a handshake, which adds a random time to the backoff.
				p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.MaxRetries = -1 })
				c := s.Client(rdb)
				lead(s, s.Connect(), func(ctx context.Context, term relection.Term) {
					require.NoError(s, errors.Join(term.Proclaim(ctx, "first"), term.Proclaim(ctx, "second")))
					next := watch(s, c.Election(watchedName).Watch(s.Ctx))
					_, err := next()
					require.NoError(s, err)
					p.Refuse(true)
					p.Cut()
					_, err = next()
					require.ErrorIs(s, err, holdfast.ErrUnavailable)
					switch meanwhile {
					case "a new value":
						require.NoError(s, term.Proclaim(ctx, "third"))
					case "a value is lost": // as in a failover
						require.NoError(s, s.Admin.LTrim(ctx, keys.Private(watchedName, "leader"), 0, -5).Err())
					}
					p.Refuse(false)
					start := time.Now()
					l, err := next()
					require.NoError(s, err)
					require.Equal(s, want, l.Value)
					require.Less(s, time.Since(start), maxReconnect+10*bubble.RoundTrip, "the reconnect wakes it")
				})
			})
		})
	}
}

func TestRenewalsKeepTheKeysOfAnElection(t *testing.T) {
	play(t, func(s scene) {
		const tokenTTL = time.Hour
		lead(s, s.Connect(holdfast.WithTokenTTL(tokenTTL)), func(ctx context.Context, term relection.Term) {
			require.NoError(s, term.Proclaim(ctx, "here"))
			time.Sleep(2 * lease)
			left := bubble.Val(s, s.Admin.PTTL(ctx, watchedName))
			for _, key := range []string{keys.Prefixed("redisson_lock_token", watchedName), keys.Private(watchedName, "leader")} {
				require.InDelta(s, left+tokenTTL, bubble.Val(s, s.Admin.PTTL(ctx, key)), float64(bubble.RoundTrip), key)
			}
		})
	})
}
