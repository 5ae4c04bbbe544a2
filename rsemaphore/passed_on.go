package rsemaphore

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// Redisson's users acquire a permit with a fixed lease and pass its ID to another process, which extends it. The client
// that acquired the permit can tell that only from its expiry in Redis: it is later than this client has ever asked for.

// noteAsked records that this client has asked for the permit to last until a time of the server, in ms.
func (g *grant) noteAsked(until int64) {
	for known := g.askedUntil.Load(); known < until && !g.askedUntil.CompareAndSwap(known, until); {
		known = g.askedUntil.Load()
	}
}

// noteExtended notes the final reply to an extension by d, which can't have run after latest.
func (g *grant) noteExtended(reply numbered.Reply, d time.Duration, latest time.Time) {
	ranAt := reply.ServerTime
	if ranAt == 0 && reply.MaybeRan {
		ranAt, _ = g.svc.Runner.Clocks.At(g.lease.Key, latest) // known since the permit was acquired
	}
	if ranAt != 0 && (reply.Err == nil || reply.MaybeRan) {
		g.noteAsked(ranAt + d.Milliseconds())
	}
}

func (g *grant) isFixed() bool { return g.lease.Renew == nil }

const lossMessage = "holdfast: permit lost"

// logLoss logs that a permit has ended without a release. If its fixed lease has expired and the user has its ID, the permit
// may have been passed on, so one look at Redis decides the level. Without that look nothing is logged.
func (g *grant) logLoss(cause error) {
	attrs := []any{"name", g.lease.Name, "permit", g.lease.Field, "why", cause}
	look := func() {
		switch n, err := g.sem.readCounts(context.Background(), string(g.id)); {
		case errors.Is(err, errs.ErrClosed): // the permit may well be held
			g.svc.Notify.Log.Warn(lossMessage, attrs...)
		case err == nil && n.expiry == 0: // Redis can't tell a release from a loss
			g.svc.Notify.LogExpiry(slog.LevelWarn, g.callSite, lossMessage+"? ignore this if another process has released it by its ID", attrs...)
		case err != nil || n.expiry <= g.askedUntil.Load():
			g.svc.Notify.LogExpiry(slog.LevelError, g.callSite, lossMessage, attrs...)
		default:
			g.svc.Notify.Log.Info("holdfast: a permit's lease has ended here, and another client has extended it", "name", g.lease.Name, "permit", g.lease.Field)
		}
	}
	switch hasExpired := g.isFixed() && !errors.Is(cause, errs.ErrHeldTooLong) && g.lease.Passed(time.Now()); {
	case !hasExpired:
		g.svc.Notify.LogAboutHold(slog.LevelError, g.callSite, lossMessage, attrs...)
	case !g.isIDKnown.Load():
		g.svc.Notify.LogExpiry(slog.LevelError, g.callSite, lossMessage, attrs...)
	case g.svc.Notify.MayQueryForExpiry(g.callSite) && !g.svc.Tasks.Go(look):
		g.svc.Notify.Log.Warn(lossMessage, attrs...)
	}
}
