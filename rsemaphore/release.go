package rsemaphore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// Release releases the permits with the given IDs, all or none. They may have been acquired by any client. Permits that
// this client holds end, and are no longer renewed. Release sends its commands even if ctx is already done.
//
// Errors:
//   - ErrNotHeld: a permit is unknown or has expired, and none was released. If an ID is malformed, the
//     error also matches ErrInvalid.
//   - ErrInvalid: there are more than 10,000 IDs
//   - ErrUncertain: no reply arrived in time, or ctx was canceled first. The release continues in the background.
//   - ErrDenied, ErrClosed
//
// Redisson: release(String), release(List).
func (e *Expirable) Release(ctx context.Context, ids ...string) error {
	_, err := e.releaseIDs(ctx, true, ids)
	return err
}

// TryRelease is like [Expirable.Release], but skips permits that are unknown or have expired instead of
// returning ErrNotHeld. It returns the number of permits released.
//
// Redisson: tryRelease.
func (e *Expirable) TryRelease(ctx context.Context, ids ...string) (int, error) {
	return e.releaseIDs(ctx, false, ids)
}

func (e *Expirable) releaseIDs(ctx context.Context, all bool, texts []string) (int, error) {
	ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
	ids, err := e.parseIDs(texts, all)
	if err != nil || len(ids) == 0 {
		return 0, errs.Join(err, e.obj.ValidateOpen(ctx, opRelease))
	}
	e.svc.Drain.BeginRequest() // Shutdown waits until the permits have ended here too
	defer e.svc.Drain.EndRequest()
	finish := e.markReleasing(ctx, ids...)
	n, err := e.releaseDetachable(ctx, all, ids)
	if n < 0 {
		unknown := ids[-n-1]
		if g := e.lookup(unknown); g != nil {
			g.end(g.lossError("was missing when it was released"))
		}
		n, err = 0, e.notHeld(unknown, errs.NeverHeld)
	}
	if err != nil && !errors.Is(err, errs.ErrUncertain) && !errors.Is(err, errs.ErrUnavailable) {
		finish(false, err)
		return 0, err
	}
	finish(true, err)
	return n, err
}

// parseIDs parses the IDs of a release and removes duplicates.
func (e *Expirable) parseIDs(texts []string, all bool) ([]id, error) {
	if len(texts) > maxPerCall {
		return nil, e.obj.Invalid(opRelease, "%d permits: the limit is %d per call", len(texts), maxPerCall)
	}
	parse := decodeID // TryRelease never returns ErrNotHeld
	if all {
		parse = e.parseID
	}
	var ids []id
	seen := make(map[id]bool, len(texts))
	for _, text := range texts {
		i, err := parse(text)
		if err != nil {
			return nil, err
		}
		if !seen[i] {
			seen[i] = true
			ids = append(ids, i)
		}
	}
	return ids, nil
}

// releaseExisting releases those of the permits that exist. See releaseDetachable.
func (e *Expirable) releaseExisting(ctx context.Context, ids []id) error {
	_, err := e.releaseDetachable(ctx, false, ids)
	return err
}

// releaseDetachable runs releaseMany. If ctx is canceled, or was already done and no reply arrives within
// the grace period, it returns ErrUncertain, and the release continues in the background. See also lease.IsInterrupted.
func (e *Expirable) releaseDetachable(ctx context.Context, all bool, ids []id) (int, error) {
	var n int
	e.svc.Drain.BeginRequest() // Shutdown waits for it
	if lease.IsInterrupted(ctx) {
		var stop context.CancelFunc
		ctx, stop = lease.IgnoreHoldEnd(ctx)
		defer stop()
	}
	waitCtx, stop := e.svc.Runner.WithGrace(ctx)
	defer stop()
	err, finished := task.RunDetachable(e.svc.Tasks, waitCtx.Done(), func() (err error) {
		defer e.svc.Drain.EndRequest()
		n, err = e.releaseMany(context.WithoutCancel(ctx), all, ids)
		return err
	}, nil)
	if !finished {
		return 0, errs.Failed(opRelease, e.Name(), e.svc.Runner.CanceledReleaseError(ctx, nil), true)
	}
	return n, err
}

// releaseMany is like release, but splits the permits over as many commands as needed.
func (e *Expirable) releaseMany(ctx context.Context, all bool, ids []id) (int, error) {
	if len(ids) <= maxPerCommand {
		return e.release(ctx, all, ids)
	}
	chunks := slices.Collect(slices.Chunk(ids, maxPerCommand))
	for c := 0; all && c < len(chunks); c++ {
		reply, err := e.obj.Mutate(ctx, opRelease, numbered.Operation{Verb: "missing", Args: withIDs(chunks[c]), Essential: true})
		if errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
			break // the check is inconclusive, so release anyway
		}
		if err != nil {
			return 0, err
		}
		if reply.N > 0 {
			return -(c*maxPerCommand + int(reply.N)), nil
		}
	}
	// Release concurrently, because each command can take up to the command timeout.
	var g errgroup.Group
	var released atomic.Int64
	for _, chunk := range chunks {
		g.Go(func() error {
			n, err := e.release(ctx, false, chunk)
			released.Add(int64(n))
			return err
		})
	}
	if err := g.Wait(); err != nil || !all {
		return int(released.Load()), err
	}
	return len(ids), nil // they all existed at the check above
}

// release releases permits in one command and returns their number. If all is set and the i-th permit
// (counting from 1) is missing, it releases none and returns -i. Otherwise it skips missing permits.
func (e *Expirable) release(ctx context.Context, all bool, ids []id) (int, error) {
	reply, err := e.obj.Mutate(ctx, opRelease, e.releaseOp(all, ids))
	return e.handleReleaseReply(reply.N), err
}

// releaseOp returns the operation of permits_release.lua.
func (e *Expirable) releaseOp(all bool, ids []id) numbered.Operation {
	op := numbered.Operation{Verb: "release", Args: withIDs(ids, e.channel, all), OnCancel: numbered.Deliver}
	return e.passOn(e.applyDefault(op))
}

// handleReleaseReply decodes a reply of permits_release.lua into the result of release.
// It wakes the local waiters if Redis rejected PUBLISH.
func (e *Expirable) handleReleaseReply(code int64) int {
	if code < 0 {
		return int(code)
	}
	e.wakeLocalWaiters(code%2 == 1)
	return int(code / 2)
}
