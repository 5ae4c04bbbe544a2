package rsemaphore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Release releases permits by their ids, whoever took them: all or none. It does so
// even if ctx has ended. Errors: ErrNotHeld if one of them is unknown or has expired,
// in which case nothing was changed, and ErrInvalid besides if it can be none;
// ErrInvalid also for more than 10,000; ErrUncertain if no answer came, or ctx ended
// meanwhile: the release goes on in the background; ErrDenied; ErrClosed. A permit that
// this client took is over with it: its renewal ends. Redisson: release(String),
// release(List).
func (e *Expirable) Release(ctx context.Context, ids ...string) error {
	_, err := e.releaseIDs(ctx, true, ids)
	return err
}

// TryRelease releases those of the permits that are there, and returns how many.
// Errors: as Release, but never ErrNotHeld. Redisson: tryRelease.
func (e *Expirable) TryRelease(ctx context.Context, ids ...string) (int, error) {
	return e.releaseIDs(ctx, false, ids)
}

func (e *Expirable) releaseIDs(ctx context.Context, all bool, texts []string) (int, error) {
	ctx = object.ForRelease(ctx)
	ids, err := e.parseIDs(texts, all)
	if err != nil || len(ids) == 0 {
		return 0, joined(err, e.o.Check(ctx, releasing))
	}
	settle := e.letGo(ctx, ids...)
	n, err := e.releaseOrLeave(ctx, all, ids)
	if n < 0 {
		unknown := ids[-n-1]
		if r := e.own(unknown); r != nil {
			r.end(r.lost("was gone at a release"))
		}
		n, err = 0, e.notHeld(unknown, errs.NeverHeld)
	}
	if err != nil && !errors.Is(err, errs.ErrUncertain) && !errors.Is(err, errs.ErrUnavailable) {
		settle(false, err)
		return 0, err
	}
	settle(true, err)
	return n, err
}

// parseIDs reads the ids of a release, each of which counts once.
func (e *Expirable) parseIDs(texts []string, all bool) ([]id, error) {
	if len(texts) > maxAtOnce {
		return nil, e.o.Invalid(releasing, "%d permits: give at most %d", len(texts), maxAtOnce)
	}
	parse := decodeID // those that aren't held are no error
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

// releaseAny is releaseOrLeave for those permits that are there.
func (e *Expirable) releaseAny(ctx context.Context, ids []id) error {
	_, err := e.releaseOrLeave(ctx, false, ids)
	return err
}

// releaseOrLeave is release for any number of permits. A caller whose context has ended, or ends, leaves
// at once, with ErrUncertain, and the release goes on in the background.
func (e *Expirable) releaseOrLeave(ctx context.Context, all bool, ids []id) (int, error) {
	var n int
	e.o.Begin() // Shutdown waits for it
	err, stayed := task.Leave(e.o.Tasks, ctx.Done(), func() (err error) {
		defer e.o.End()
		n, err = e.releaseMany(context.WithoutCancel(ctx), all, ids)
		return err
	}, nil)
	if !stayed {
		return 0, fmt.Errorf("%w: %w", errs.ErrUncertain, e.o.Gone(ctx, releasing, e.Name(), nil))
	}
	return n, err
}

// releaseMany is release in as many commands as it takes.
func (e *Expirable) releaseMany(ctx context.Context, all bool, ids []id) (int, error) {
	if len(ids) <= perCommand {
		return e.release(ctx, all, ids)
	}
	chunks := slices.Collect(slices.Chunk(ids, perCommand))
	for c := 0; all && c < len(chunks); c++ {
		reply, err := e.o.Do(ctx, releasing, numbered.Operation{Do: "missing", Args: withIDs(chunks[c])})
		if errors.Is(err, errs.ErrUncertain) || errors.Is(err, errs.ErrUnavailable) {
			break // nobody can tell: the release finds out
		}
		if err != nil {
			return 0, err
		}
		if reply.N > 0 {
			return -(c*perCommand + int(reply.N)), nil
		}
	}
	// Side by side, since each of them may last for the command timeout.
	var g errgroup.Group
	var there atomic.Int64
	for _, some := range chunks {
		g.Go(func() error {
			n, err := e.release(ctx, false, some)
			there.Add(int64(n))
			return err
		})
	}
	if err := g.Wait(); err != nil || !all {
		return int(there.Load()), err
	}
	return len(ids), nil // they were there a moment ago
}

// release releases permits that fit into one command: all or none, or those that are there. It returns
// how many there were; -i if the i-th of all isn't there, and so none was released.
func (e *Expirable) release(ctx context.Context, all bool, ids []id) (int, error) {
	reply, err := e.o.Do(ctx, releasing, e.releaseOp(all, ids))
	return e.released(reply.N), err
}

// releaseOp is the operation of permits_release.lua.
func (e *Expirable) releaseOp(all bool, ids []id) numbered.Operation {
	return numbered.Operation{Do: "release", Args: withIDs(ids, e.channel, all), Leaving: numbered.Delivered}
}

// released reads its answer, as release returns it. It wakes the waiters that Redis could not tell.
func (e *Expirable) released(answer int64) int {
	if answer < 0 {
		return int(answer)
	}
	e.wakeIf(answer%2 == 1)
	return int(answer / 2)
}
