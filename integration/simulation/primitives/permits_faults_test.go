package primitives

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
)

// A request whose reply is missing is sent again and takes effect once, even if the original runs after all others.
func TestRetriedCallCountsOnce(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		p, c := s.ConnectVia()
		g, taken, deliver := k.Full(s, c, name, 5), 5, make(chan struct{})
		for _, do := range []faultproxy.Action{faultproxy.DropReply, faultproxy.DropRequest, faultproxy.HoldRequest(deliver)} {
			retry := func(call permittest.Call, change int) {
				p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: do})
				require.NoError(s, call(s.Ctx))
				taken += change
				require.Equal(s, taken, g.Count(s))
			}
			retry(g.Release, -1)
			if k.HasPermits {
				retry(g.Release, -1)
				retry(g.Wait, 1)
			}
		}
		close(deliver)
		time.Sleep(settle)
		require.Equal(s, taken, g.Count(s))
	})
}

// After a long outage, the network delivers commands that were sent when it began. By then their record has expired.
func TestDuplicatesFromBeforeAnOutageChangeNothing(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		p, c := s.ConnectVia()
		g, deliver := k.Full(s, c, name, 3), make(chan struct{})
		p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.HoldRequest(deliver)})
		require.NoError(s, g.Release(s.Ctx))
		outage := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldRequest(deliver)})
		start := time.Now()
		require.ErrorIs(s, g.Delete(s.Ctx), holdfast.ErrUncertain)
		s.RequireElapsed(start, commandTimeout, 0, "Delete gave up")
		outage.Remove()

		time.Sleep(settle)
		require.NoError(s, s.Admin.Del(s.Ctx, records(s)...).Err())
		close(deliver)
		time.Sleep(settle)
		require.Positive(s, outage.Hits())
		require.Equal(s, 2, g.Count(s))
	})
}

func TestOnlyAReleaseIsSentWithACanceledContext(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		g := k.Full(s, s.Connect(), name, 2)
		ctx, cancel := context.WithCancel(s.Ctx)
		cancel()
		require.NoError(s, g.Release(ctx))
		require.ErrorIs(s, g.Wait(ctx), context.Canceled)
		require.ErrorIs(s, g.Delete(ctx), context.Canceled)
		time.Sleep(settle)
		require.Equal(s, 1, g.Count(s))
	})
}

// The outage outlasts the deadlines in the commands, so Redis rejects those that it gets afterwards.
func TestReleaseContinuesInTheBackground(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		p, c := s.ConnectVia()
		g, watcher := k.Full(s, c, name, 3), k.New(s.Connect(), name, 3)
		p.Blackhole(true)
		start := time.Now()
		require.ErrorIs(s, g.Release(s.Ctx), holdfast.ErrUncertain)
		s.RequireElapsed(start, commandTimeout, 0, "the release returned")
		start = time.Now()
		err := g.Release(s.timeout(time.Second))
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.ErrorIs(s, err, context.DeadlineExceeded)
		s.RequireElapsed(start, time.Second, 0, "the release with a deadline returned")
		require.Equal(s, 3, watcher.Count(s))

		p.Blackhole(false)
		time.Sleep(time.Second)
		require.Equal(s, 1, watcher.Count(s))
	})
}

func TestMissingReplyIsNeverReportedAsBusy(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(s scene, k permittest.Kind) {
		holder := k.Full(s, s.Connect(), name, 1)
		p, c := s.ConnectVia()
		g := k.New(c, name, 1)
		p.Refuse(true)
		deadline := g.Wait(s.timeout(time.Second))
		require.ErrorIs(s, deadline, context.DeadlineExceeded)
		for _, err := range []error{deadline, g.Try(s.Ctx), g.Try(s.Ctx, holdfast.Wait(time.Second))} {
			require.ErrorIs(s, err, holdfast.ErrUnavailable)
			require.NotErrorIs(s, err, holdfast.ErrNotAcquired)
		}
		require.Error(s, g.Create(s.Ctx))

		done := blocked(s.Ctx, s, g.Wait)
		require.NoError(s, holder.Release(s.Ctx))
		p.Refuse(false)
		require.NoError(s, <-done, "it waits until the server is back")
	})
}

// Each caller returns when its context is done, and what Redis grants afterwards is released.
func TestStuckRequestBlocksNoCaller(t *testing.T) {
	eachPermitKind(t, permittest.WithPermits, func(s scene, k permittest.Kind) {
		p, c := s.ConnectVia()
		g := k.New(c, name, 9)
		require.NoError(s, g.Create(s.Ctx))
		require.NoError(s, g.Wait(s.Ctx))
		for _, hold := range []func(<-chan struct{}) faultproxy.Action{faultproxy.HoldReply, faultproxy.HoldRequest} {
			deliver := make(chan struct{})
			stuck := p.Add(faultproxy.Rule{Match: anyScript, Do: hold(deliver)})
			start := time.Now()
			var callers []<-chan error
			for range 3 {
				callers = append(callers, permittest.Start(s.timeout(settle), g.Wait))
			}
			for _, done := range callers {
				require.ErrorIs(s, <-done, context.DeadlineExceeded)
				s.RequireElapsed(start, settle, 0, "a caller returned")
			}
			stuck.Remove()
			close(deliver)
			time.Sleep(time.Second)
			require.Equal(s, 1, g.Count(s))
		}
	})
}

// Three clients acquire and release on slow links. Callers give up at any moment, and a tenth of the replies are lost.
func TestTotalsAreExactUnderCancellationsAndLostReplies(t *testing.T) {
	eachPermitKind(t, permittest.WithPermits, func(s scene, k permittest.Kind) {
		size, releases := int64(3), k.Name != "limiter" // whose release may remove a grant that is being undone
		if !releases {
			size = 1000
		}
		watcher := k.New(s.Connect(), name, size)
		require.NoError(s, watcher.Create(s.Ctx))
		var inUse, granted, canceled atomic.Int64
		var callers sync.WaitGroup
		for seed := range uint64(3) {
			p, c := s.ConnectVia()
			g := k.New(c, name, size)
			g.Count(s) // connects
			p.SetLatency(time.Millisecond, 10*time.Millisecond)
			p.Add(faultproxy.Rule{Match: faultproxy.All(anyScript, faultproxy.Prob(0.1, seed)), Do: faultproxy.CloseAfterForward})
			for caller := range 4 {
				callers.Go(func() {
					for i := range 10 {
						ctx, cancel := context.WithTimeout(s.Ctx, time.Duration((caller*17+i*7)%50)*time.Millisecond)
						err := g.Wait(ctx)
						cancel()
						if err != nil {
							canceled.Add(1)
							assert.ErrorIs(s, err, context.DeadlineExceeded)
							continue
						}
						granted.Add(1)
						assert.LessOrEqual(s, inUse.Add(1), size)
						if releases {
							time.Sleep(bubble.RoundTrip)
							inUse.Add(-1)
							assert.NoError(s, g.Release(s.Ctx))
						}
					}
				})
			}
		}
		callers.Wait()
		time.Sleep(commandTimeout)
		require.EqualValues(s, inUse.Load(), watcher.Count(s))
		require.Positive(s, granted.Load())
		require.Positive(s, canceled.Load())
	})
}
