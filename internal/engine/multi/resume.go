package multi

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Resume resumes the detached hold of a multi lock by calling resume for each member.
func Resume(ctx context.Context, svc *core.Services, handle string, resume composite.ResumeFunc, opts ...hold.Option) (hold.Impl, error) {
	parsed, err := hold.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	name := string(parsed.Name)
	o, err := hold.ParseOptions(opts)
	if err != nil {
		return nil, err
	}
	svc.Notify.Setup.CheckOptions(&o)
	opts = o.ForMember()
	handle = strings.Clone(handle) // the undo outlives the call
	unlockHandle, err := svc.LockHandle(ctx, "resume", name, handle)
	if err != nil {
		return nil, err
	}
	l := &composite.Lock{Name: name, Need: len(parsed.Members), Resume: resume}
	g := &composite.Hold{Lock: l, ParentCtx: ctx, FixedLease: o.LeaseSet}
	var last hold.Impl
	var lost error
	for _, memberHandle := range parsed.Members {
		h, err := resume(nestedContext(ctx, last), memberHandle, opts...)
		switch {
		case err == nil:
			g.Members = append(g.Members, h)
			last = h
		case errors.Is(err, errs.ErrNotHeld):
			lost = err // resume the other members only to release them
		default:
			undo := func() {
				defer unlockHandle()
				var err error
				if lost == nil {
					err = g.RestoreHandle(handle)
				} else {
					err = errors.Join(composite.ReleaseAll(context.Background(), g.Members)...)
				}
				if err != nil {
					svc.Notify.Log.Warn("holdfast: resume failed and could not be undone; the handle is no longer valid",
						"name", name, "cause", err)
				}
			}
			if !svc.Tasks.Go(undo) {
				undo()
			}
			return nil, errors.Join(err, lost)
		}
	}
	defer unlockHandle()
	if lost != nil {
		releaseErr := errors.Join(composite.ReleaseAll(ctx, g.Members)...)
		return nil, errors.Join(fmt.Errorf("holdfast: resume %s: %w", errs.Quote(name), lost), releaseErr)
	}
	g.NewContext = last.InnerContext
	return l.Register(g, o), nil
}
