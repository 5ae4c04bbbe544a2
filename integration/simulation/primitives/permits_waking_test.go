package primitives

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
)

// The first waiter listens on the shared channel, and the one behind it on its own.
func TestReleaseWakesAWaiterAtOnce(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		holder := k.Full(s, s.Connect(), name, 1)
		first, second := k.New(s.Connect(), name, 1), k.New(s.Connect(), name, 1)
		firstDone, secondDone := blocked(s.Ctx, s, first.Wait), blocked(s.Ctx, s, second.Wait)
		start := time.Now()
		require.NoError(s, holder.Release(s.Ctx))
		require.NoError(s, <-firstDone)
		s.RequireElapsed(start, 0, 2, "the first waiter passed")
		if k.HasPermits {
			require.Empty(s, secondDone)
			start = time.Now()
			require.NoError(s, first.Release(s.Ctx))
		}
		require.NoError(s, <-secondDone)
		s.RequireElapsed(start, 0, 2+connecting, "the second waiter passed")
	})
}

// withQueue are the kinds whose waiting clients queue in Redis.
var withQueue = slices.DeleteFunc(slices.Clone(permittest.Kinds), func(k permittest.Kind) bool { return !k.HasPermits })

func TestRecordIsDeletedAfterAWaitThatEndsBeforeThePoll(t *testing.T) {
	eachPermitKind(t, withQueue, func(s scene, k permittest.Kind) {
		k.Full(s, s.Connect(holdfast.WithLease(time.Hour)), name, 1)
		waiter := k.New(s.Connect(holdfast.WithPollFallback(time.Minute)), name, 1)
		require.ErrorIs(s, waiter.Try(s.Ctx, holdfast.Wait(time.Second)), holdfast.ErrNotAcquired)
		time.Sleep(commandTimeout + time.Second)
		require.Empty(s, records(s))
	})
}

func TestWaiterDeletesItsRecordOnlyAfterItsWait(t *testing.T) {
	eachPermitKind(t, withQuota(withQueue), func(s scene, k permittest.Kind) {
		holder := k.Full(s, s.Connect(holdfast.WithLease(time.Hour)), name, 1)
		p, c := s.ConnectVia()
		deletions := p.Add(faultproxy.Rule{Match: s.sending("forget.lua")})
		waiter := k.New(c, name, 1)
		for i, end := range []func(giveUp context.CancelFunc){
			func(giveUp context.CancelFunc) { giveUp() },
			func(context.CancelFunc) { require.NoError(s, holder.Release(s.Ctx)) },
		} {
			ctx, giveUp := context.WithCancel(context.WithoutCancel(s.Ctx)) // with a deadline, a quota would refuse at once
			context.AfterFunc(s.Ctx, giveUp)
			done := blocked(ctx, s, waiter.Wait)
			time.Sleep(3 * poll)
			require.EqualValues(s, i, deletions.Hits())
			end(giveUp)
			require.ErrorIs(s, <-done, ctx.Err())
			require.NoError(s, s.Ctx.Err(), "the waiter hangs")
			time.Sleep(commandTimeout + time.Second)
			require.EqualValues(s, i+1, deletions.Hits())
		}
	})
}

func TestWaiterPollsIfNoMessageComes(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		holder := k.Full(s, s.Connect(), name, 1)
		p, c := s.ConnectVia()
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.Refusal("LOADING Redis is loading the dataset in memory")})
		start := time.Now()
		done := blocked(s.Ctx, s, k.New(c, name, 1).Wait)
		require.NoError(s, holder.Release(s.Ctx))
		require.NoError(s, <-done)
		want := poll
		if k.Name == "limiter" {
			want = limiterPoll
		}
		s.RequireElapsed(start, want, connecting+4, "the waiter passed")
	})
}

func TestReleaseDuringAReconnectIsNoticed(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		holder := k.Full(s, s.Connect(), name, 1)
		p, c := s.ConnectVia(holdfast.WithPollFallback(time.Hour))
		done := blocked(s.Ctx, s, k.New(c, name, 1).Wait)
		p.Refuse(true)
		p.Cut()
		require.NoError(s, holder.Release(s.Ctx))
		p.Refuse(false)
		time.Sleep(time.Second) // the backoffs are random
		require.Len(s, done, 1)
		require.NoError(s, <-done)
	})
}

func TestWaitEndsOnTime(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		g := k.Full(s, s.Connect(), name, 1)
		start := time.Now()
		require.ErrorIs(s, g.Wait(s.timeout(time.Second)), context.DeadlineExceeded)
		s.RequireElapsed(start, time.Second, 0, "the deadline ended the wait")

		time.Sleep(settle)
		start, want := time.Now(), time.Second
		if k.Name == "limiter" { // it knows that the wait is too short
			want = 0
		}
		require.ErrorIs(s, g.Try(s.Ctx, holdfast.Wait(time.Second)), holdfast.ErrNotAcquired)
		s.RequireElapsed(start, want, 1+connecting, "the wait timed out")
	})
}

func TestTicketIsRemovedWhenTheLastCallerGivesUp(t *testing.T) {
	eachPermitKind(t, permittest.WithPermits, func(s scene, k permittest.Kind) {
		k.Full(s, s.Connect(), name, 1)
		g := k.New(s.Connect(), name, 1)
		giveUp := func() func() int64 {
			ctx, cancel := context.WithCancel(s.Ctx)
			done := blocked(ctx, s, g.Wait)
			return func() (tickets int64) {
				cancel()
				require.ErrorIs(s, <-done, context.Canceled)
				time.Sleep(bubble.RoundTrip)
				return bubble.Val(s, s.Admin.ZCard(s.Ctx, sched.QueueKey(name)))
			}
		}
		first, last := giveUp(), giveUp()
		require.EqualValues(s, 1, first())
		require.Zero(s, last())
	})
}

// The client learns that it has a ticket only after its caller has left.
func TestShutdownRemovesTheTicketOfAnAskInFlight(t *testing.T) {
	eachPermitKind(t, permittest.WithPermits, func(s scene, k permittest.Kind) {
		k.Full(s, s.Connect(), name, 1)
		p, c := s.ConnectVia()
		require.NoError(s, k.Full(s, c, "warm", 1).Release(s.Ctx)) // the client learns the server's time
		p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.Delay(2 * settle)})
		done := blocked(s.Ctx, s, k.New(c, name, 1).Wait)
		require.EqualValues(s, 1, bubble.Val(s, s.Admin.ZCard(s.Ctx, sched.QueueKey(name))))

		require.NoError(s, c.Shutdown(s.Ctx))
		require.ErrorIs(s, <-done, holdfast.ErrClosed)
		require.Zero(s, bubble.Val(s, s.Admin.ZCard(s.Ctx, sched.QueueKey(name))))
	})
}

func TestUncontendedCallIsOneCommand(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		p, c := s.ConnectVia(holdfast.WithoutReports())
		g := k.Full(s, c, name, 1)
		sent := p.Add(faultproxy.Rule{})
		for range 5 {
			require.NoError(s, g.Release(s.Ctx))
			require.NoError(s, g.Wait(s.Ctx))
		}
		time.Sleep(settle)
		require.Equal(s, 10, sent.Hits())
	})
}

// However many requests a client sends, it adds one record, and removes it once no duplicate can run.
func TestRequestsLeaveNothing(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		const sweep = time.Second / 4
		g := k.Full(s, s.Connect(holdfast.WithoutReports()), name, 3)
		for range 3 {
			require.NoError(s, g.Release(s.Ctx))
		}
		require.NoError(s, g.Delete(s.Ctx))
		time.Sleep(commandTimeout + sweep - time.Millisecond)
		require.Len(s, records(s), 1)
		time.Sleep(sweep + bubble.RoundTrip)
		require.Empty(s, records(s))
		time.Sleep(2 * time.Minute) // a latch notes its opening for that long
		require.Empty(s, s.Servers[0].DB().Keys())
	})
}
