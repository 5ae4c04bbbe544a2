package primitives

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

// uncertainSettle charges 50 and then 10 of 100, and corrects the latter to 40 during an outage. It returns the grant
// and a function that reads what remains.
func uncertainSettle(s scene, p *faultproxy.Proxy, c *holdfast.Client) (*rquota.Grant, func() int64) {
	limit := rquota.Rate("a", 100, 3650*24*time.Hour)
	direct := s.Connect().Quota(name, limit)
	require.NoError(s, bubble.ErrOf(direct.Acquire(s.Ctx, rquota.Cost("a", 50))))
	grant, err := c.Quota(name, limit).Acquire(s.Ctx, rquota.Cost("a", 9))
	require.NoError(s, err)
	require.NoError(s, grant.Settle(s.Ctx, rquota.Cost("a", 10)))

	outage := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.DropRequest})
	defer outage.Remove()
	start := time.Now()
	require.ErrorIs(s, grant.Settle(s.Ctx, rquota.Cost("a", 40)), holdfast.ErrUncertain)
	s.RequireElapsed(start, commandTimeout, 0, "Settle gave up")
	return grant, func() int64 {
		d, err := direct.Usage(s.Ctx)
		require.NoError(s, err)
		return d.Limits[0].Remaining
	}
}

func TestSettleThatTimesOutIsStillDelivered(t *testing.T) {
	playPermits(t, func(s scene) {
		p, c := s.ConnectVia()
		grant, remaining := uncertainSettle(s, p, c)
		time.Sleep(time.Minute)
		require.EqualValues(s, 10, remaining())
		require.NoError(s, grant.Settle(s.Ctx, rquota.Cost("a", 10)))
		require.EqualValues(s, 40, remaining())
	})
}

func TestSettleDoesNotRefundAChargeThatWasNeverDelivered(t *testing.T) {
	playPermits(t, func(s scene) {
		var log redistest.Diary
		p, c := s.ConnectVia(holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		grant, remaining := uncertainSettle(s, p, c)
		denied := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("NOPERM this user has no permissions to run the 'evalsha' command")})
		time.Sleep(time.Minute)
		require.Contains(s, log.String(), "may not have reached Redis")
		denied.Remove()
		require.NoError(s, grant.Settle(s.Ctx, rquota.Cost("a", 20)))
		require.EqualValues(s, 30, remaining())
	})
}

// The refund runs, but its reply is lost and the retry is refused.
func TestUncertainRefundIsNotRepeated(t *testing.T) {
	playPermits(t, func(s scene) {
		p, c := s.ConnectVia()
		q := c.Quota(name, rquota.Window("a", 100, 24*time.Hour))
		require.NoError(s, bubble.ErrOf(q.Acquire(s.Ctx, rquota.Cost("a", 50))))
		grant, err := q.Acquire(s.Ctx, rquota.Cost("a", 40))
		require.NoError(s, err)

		p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.CloseAfterForward})
		denied := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("NOPERM this user has no permissions to run the 'evalsha' command")})
		require.ErrorIs(s, grant.Settle(s.Ctx, rquota.Cost("a", 10)), holdfast.ErrUncertain)
		denied.Remove()

		require.NoError(s, grant.Settle(s.Ctx, rquota.Cost("a", 10)))
		d, err := q.Usage(s.Ctx)
		require.NoError(s, err)
		require.EqualValues(s, 40, d.Limits[0].Remaining)
	})
}

func TestQuotaGivesUpOnAReplica(t *testing.T) {
	playPermits(t, func(s scene) {
		p, c := s.ConnectVia()
		withReports := func(cmd []string) bool { return strings.HasPrefix(cmd[0], "eval") }
		p.Add(faultproxy.Rule{Match: withReports, Do: faultproxy.Refusal("READONLY You can't write against a read only replica.")})
		start := time.Now()
		_, err := c.Quota(name, rquota.Rate("a", 1, time.Hour)).Acquire(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrDenied)
		require.ErrorContains(s, err, "the server is a replica")
		require.WithinRange(s, time.Now(), start.Add(commandTimeout), start.Add(commandTimeout+script.MaxBackoff+bubble.Moment))
	})
}
