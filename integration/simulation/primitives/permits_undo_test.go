package primitives

import (
	"context"
	"encoding/hex"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

var withReplica = holdfast.WithReplicas(1, 100*time.Millisecond)

func TestGrantIsUndoneIfWaitIsRejected(t *testing.T) {
	eachPermitKind(t, withQuota(permittest.WithPermits), func(s scene, k permittest.Kind) {
		p, c := s.ConnectVia(withReplica)
		g := k.New(c, name, 3)
		require.NoError(s, g.Create(s.Ctx))
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("wait"), Do: faultproxy.Refusal("NOPERM no permission for 'wait'")})
		require.ErrorIs(s, g.Wait(s.Ctx), holdfast.ErrDenied)
		time.Sleep(settle)
		require.Zero(s, g.Count(s))
	})
}

func TestReleaseFreesALostPermit(t *testing.T) {
	playPermits(t, func(s scene) {
		p, c := s.ConnectVia()
		sem := c.ExpirableSemaphore(name)
		require.NoError(s, sem.SetPermits(s.Ctx, 1))
		permit, err := sem.Acquire(s.Ctx)
		require.NoError(s, err)
		p.Add(faultproxy.Rule{Match: scripttest.Sends(s, "permits_renew.lua"), Do: faultproxy.DropReply})
		<-permit.Context().Done()
		time.Sleep(2 * margin)
		require.Zero(s, number(s, sem.Available), "the renewals have run")

		require.ErrorIs(s, permit.Release(s.Ctx), holdfast.ErrLost)
		require.Equal(s, 1, number(s, sem.Available))
	})
}

func TestReleaseFreesNoDetachedPermit(t *testing.T) {
	playPermits(t, func(s scene) {
		sem := s.Connect().ExpirableSemaphore(name)
		require.NoError(s, sem.SetPermits(s.Ctx, 1))
		permit, err := sem.Acquire(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, bubble.ErrOf(permit.Detach()))
		require.NoError(s, sem.Extend(s.Ctx, permit.ID(), time.Hour))
		time.Sleep(2 * lease) // the lease that permit knows has passed

		require.ErrorIs(s, permit.Release(s.Ctx), holdfast.ErrNotHeld)
		require.Zero(s, number(s, sem.Available))
	})
}

func TestUndoneResumeRestoresTheExpiry(t *testing.T) {
	playPermits(t, func(s scene) {
		const set, id, never = "{" + name + "}:timeout", "0123456789abcdef", 922337203685477
		handle := hex.EncodeToString([]byte(id))
		canceled, unreplicated := s.Connect().ExpirableSemaphore(name), s.Connect(withReplica).ExpirableSemaphore(name)
		require.NoError(s, canceled.SetPermits(s.Ctx, 0))
		for _, expiry := range []int64{time.Now().Add(lease / 3).UnixMilli(), time.Now().Add(time.Hour).UnixMilli(), never} {
			require.NoError(s, s.Admin.ZAdd(s.Ctx, set, redis.Z{Score: float64(expiry), Member: id}).Err())

			require.ErrorIs(s, bubble.ErrOf(unreplicated.Resume(s.Ctx, handle)), holdfast.ErrNotReplicated)
			require.EqualValues(s, expiry, bubble.Val(s, s.Admin.ZScore(s.Ctx, set, id)))

			require.Error(s, bubble.ErrOf(canceled.Resume(s.timeout(bubble.RoundTrip/2), handle)))
			time.Sleep(settle)
			require.EqualValues(s, expiry, bubble.Val(s, s.Admin.ZScore(s.Ctx, set, id)))
		}
	})
}

// A waiter that saw the lease of the undone Resume would sleep past the restored expiry.
func TestUndoneResumeWakesAWaiter(t *testing.T) {
	playPermits(t, func(s scene) {
		sem := s.Connect().ExpirableSemaphore(name)
		unreplicated := s.Connect(holdfast.WithReplicas(1, time.Second)).ExpirableSemaphore(name)
		require.NoError(s, sem.SetPermits(s.Ctx, 1))
		require.NoError(s, unreplicated.SetPermits(s.Ctx, 1)) // a client's first command only learns the server's time
		start := time.Now()
		permit, err := sem.Acquire(s.Ctx, holdfast.Lease(2*time.Second))
		require.NoError(s, err)
		resumed := permittest.Start(s.Ctx, func(ctx context.Context) error {
			return bubble.ErrOf(unreplicated.Resume(ctx, permit.ID()))
		})
		time.Sleep(settle)
		resumedUntil := bubble.Val(s, s.Admin.ZRangeWithScores(s.Ctx, "{"+name+"}:timeout", 0, 0))[0].Score
		require.Greater(s, int64(resumedUntil), start.Add(10*time.Second).UnixMilli())
		require.NoError(s, bubble.ErrOf(s.Connect().ExpirableSemaphore(name).Acquire(s.Ctx)))
		s.RequireElapsed(start, 2*time.Second+sched.Rounding, 3, "the waiter was served")
		require.ErrorIs(s, <-resumed, holdfast.ErrNotReplicated)
	})
}

func TestReleaseOfALostPermitDoesNotCreateADeletedSemaphore(t *testing.T) {
	playPermits(t, func(s scene) {
		permit, err := s.Connect(holdfast.WithoutReports()).ExpirableSemaphore(name).WithDefault(3).Acquire(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, s.Admin.FlushAll(s.Ctx).Err())
		<-permit.Context().Done()
		require.ErrorIs(s, permit.Release(s.Ctx), holdfast.ErrLost)
		require.Zero(s, bubble.Val(s, s.Admin.Exists(s.Ctx, name)))
	})
}
