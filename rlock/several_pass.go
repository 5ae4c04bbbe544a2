package rlock

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
)

// resumeFunc takes up a detached hold: it is Client.Resume.
type resumeFunc = func(ctx context.Context, handle string, opts ...Option) (*Hold, error)

// inner returns a context inside h for a caller that took it with ctx. An explicit owner
// stays what it is: each member then lets it in again.
func inner(ctx context.Context, h *Hold) context.Context {
	if t := owner.From(ctx); t != nil {
		return owner.WithInner(h.Context(), t)
	}
	return h.Context()
}

// Detachable implements hold.Impl.
func (s *several) Detachable() error {
	s.of.sweep(context.Background())
	if err := s.over(); err != nil {
		return err
	}
	for _, h := range s.members {
		if clientOf(h) != clientOf(s.members[0]) {
			return errs.Invalid("hold of %s can't be detached: its members belong to several clients, and a handle is resumed by one", errs.Quote(s.name))
		}
		if err := h.impl.Detachable(); err != nil {
			return err
		}
	}
	return nil
}

// Detach implements hold.Impl: it detaches the members, under one handle.
func (s *several) Detach() (string, error) {
	if err := s.Detachable(); err != nil {
		if s.over() != nil && s.begin() == nil { // a member is lost: nobody has a use for the others
			_ = s.release(context.Background())
		}
		return "", err
	}
	if err := s.begin(); err != nil {
		return "", err
	}
	handles := make([]string, len(s.members))
	err := errors.Join(forEach(len(handles), func(i int) (err error) {
		handles[i], err = s.members[i].Detach()
		return err
	})...)
	if err == nil {
		s.end(nil)
		return hold.Handle{Kind: hold.MultiKind, Name: []byte(s.name), Members: handles}.String(), nil
	}
	for _, undo := range forEach(len(handles), func(i int) error { return s.undoDetach(s.members[i], handles[i]) }) {
		if !errors.Is(undo, errs.ErrNotHeld) {
			err = errors.Join(err, undo)
		}
	}
	err = fmt.Errorf("holdfast: detach %s: the hold is over: %w", errs.Quote(s.name), err)
	s.end(err)
	return "", err
}

// undoDetach releases a member, also if it was detached a moment ago.
func (s *several) undoDetach(h *Hold, handle string) (err error) {
	ctx := context.Background()
	if handle != "" {
		if h, err = s.resume(ctx, handle); err != nil {
			return err
		}
	}
	return h.Unlock(ctx)
}

// PutBack implements hold.Impl. A member for which that fails is released: nobody else
// would do it.
func (s *several) PutBack(handle string) error {
	if err := s.begin(); err != nil {
		return err
	}
	h, err := hold.ParseHandle(handle)
	if err == nil {
		err = putBack(s.members, h.Members)
	}
	s.end(err)
	return err
}

// putBack makes the handles good again by which holds were taken up a moment ago. A hold
// for which that fails is released: nobody else would do it.
func putBack(holds []*Hold, handles []string) error {
	return errors.Join(forEach(len(holds), func(i int) error {
		err := holds[i].impl.PutBack(handles[i])
		if err != nil {
			if undo := holds[i].Unlock(context.Background()); !errors.Is(undo, errs.ErrNotHeld) {
				err = errors.Join(err, undo)
			}
		}
		return err
	})...)
}

// ResumeMulti takes up the detached hold of a multi lock, member by member. Users call
// Client.Resume, which is also what takes up a member.
func ResumeMulti(ctx context.Context, c *hold.Services, handle string, resume resumeFunc, opts ...Option) (*Hold, error) {
	all, err := hold.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	name := string(all.Name)
	o, err := hold.Collect(opts)
	if err != nil {
		return nil, err
	}
	if o.AtLeast > 0 { // it counts once all are taken up
		opts = append(opts[:len(opts):len(opts)], MayStay(o.AtLeast))
	}
	free, err := c.TakeHandle(ctx, "resume", name, handle)
	if err != nil {
		return nil, err
	}
	var holds []*Hold
	var resumed []string // the handles of holds
	var lost error
	next := ctx
	for _, one := range all.Members {
		h, err := resume(next, one, opts...)
		switch {
		case err == nil:
			holds, resumed, next = append(holds, h), append(resumed, one), inner(ctx, h)
		case errors.Is(err, errs.ErrNotHeld):
			lost = err // nobody has a use for the others now
		default:
			undo := func() {
				defer free()
				err := error(nil)
				if lost == nil {
					err = putBack(holds, resumed)
				} else {
					err = errors.Join(releaseAll(context.Background(), holds)...)
				}
				if err != nil {
					c.Log.Warn("holdfast: a hold that was to be resumed can't be any more", "name", name, "cause", err)
				}
			}
			if !c.Tasks.Go(undo) {
				undo()
			}
			return nil, errors.Join(err, lost)
		}
	}
	defer free()
	if lost != nil {
		return nil, errors.Join(append([]error{fmt.Errorf("holdfast: resume %s: %w", errs.Quote(name), lost)}, releaseAll(ctx, holds)...)...)
	}
	s := &several{
		name: name, need: len(holds), members: holds, from: ctx, inside: holds[len(holds)-1].Context, fixed: o.LeaseSet, resume: resume,
	}
	if o.AtLeast > 0 && !o.Later {
		_ = s.StayFor(o.AtLeast)
	}
	return &Hold{s}, nil
}
