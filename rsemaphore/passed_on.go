package rsemaphore

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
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

// extensions is the calls of Extend in flight for a permit. The registry's mutex guards it.
type extensions struct {
	calls int
	done  chan struct{} // closed when the last call ends; nil if there is none
}

// beginExtend returns the grant of a permit that is about to be extended, or nil if this client doesn't hold it. The
// caller must pass the result to endExtend. ok is false if Shutdown is releasing the permit, because it would
// take the extension for that of another client.
func (r *registry) beginExtend(key permitKey) (g *grant, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.drained[key] != nil {
		return nil, false
	}
	if g = r.grants[key]; g != nil {
		if g.extensions.calls++; g.extensions.calls == 1 {
			g.extensions.done = make(chan struct{})
		}
	}
	return g, true
}

// endExtend notes the final reply to an extension by d, which can't have run after latest. g may be nil.
func (r *registry) endExtend(g *grant, reply numbered.Reply, d time.Duration, latest time.Time) {
	if g == nil {
		return
	}
	ranAt := reply.ServerTime
	if ranAt == 0 && reply.MaybeRan {
		ranAt, _ = g.svc.Runner.Clocks.At(g.lease.Key, latest) // known since the permit was acquired
	}
	if ranAt != 0 && (reply.Err == nil || reply.MaybeRan) {
		g.noteAsked(ranAt + d.Milliseconds())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if g.extensions.calls--; g.extensions.calls == 0 {
		close(g.extensions.done)
		g.extensions.done = nil
	}
}

// extending returns the grants with a fixed lease that have an Extend in flight, and channels that are closed when those
// calls end.
func (r *registry) extending(grants []*grant) (extended []*grant, done []chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range grants {
		if g.isFixed() && g.extensions.calls > 0 {
			extended = append(extended, g)
			done = append(done, g.extensions.done)
		}
	}
	return extended, done
}

// releaseUnlessPassedOn releases permits of one semaphore that have ended locally, except those that were passed on.
//
// An Extend in flight looks like that of another client until its reply says when it ran. So such a permit gets a second
// attempt. The first attempt doesn't wait for that reply, because Redis may hang.
func (r *registry) releaseUnlessPassedOn(ctx context.Context, grants []*grant) error {
	sem := grants[0].sem
	release := func(grants []*grant) (released int, err error) {
		reply, err := sem.obj.Mutate(ctx, opRelease, abandonOp(grants))
		return sem.handleReleaseReply(reply.N), err
	}
	extended, done := r.extending(grants)
	released, err := release(grants)
	if err != nil || released == len(grants) {
		extended = nil
	}
	for _, g := range grants {
		if !slices.Contains(extended, g) {
			g.tracker.Released(ctx, err)
		}
	}
	if len(extended) == 0 {
		return err
	}
	for _, ended := range done {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	_, err = release(extended)
	for _, g := range extended {
		g.tracker.Released(ctx, err)
	}
	return err
}

func (g *grant) isFixed() bool { return g.lease.Renew == nil }

// abandonOp returns the operation that releases the permits of one semaphore, except those that were passed on.
func abandonOp(grants []*grant) numbered.Operation {
	e := grants[0].sem
	args := script.ArgsOf(e.channel)
	for _, g := range grants {
		var asked int64
		if g.isFixed() {
			asked = g.askedUntil.Load()
		}
		args = args.With(string(g.id), asked)
	}
	return e.passOn(e.applyDefault(numbered.Operation{Verb: "abandon", Args: args, OnCancel: numbered.Deliver}))
}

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
