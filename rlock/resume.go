package rlock

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/multi"
)

// kinds maps the kind ID in a handle to the kind of lock that resumes it.
var kinds = map[string]*lock.Kind{
	plainKind.ID:  plainKind,
	fencedKind.ID: fencedKind,
	"spin":        spinKind(ExponentialBackoff{}),
	"fair":        fairKind(5 * time.Minute), // the timeout is unused: Resume doesn't queue
}

// Kind maps the kind ID in a handle to a kind of lock, or to nil if this package doesn't define it.
func (Factory) Kind(id string) *lock.Kind { return kinds[id] }

// Resume resumes a detached hold of a single lock.
func (f Factory) Resume(ctx context.Context, kind *lock.Kind, h hold.Handle, opts ...Option) (*Hold, error) {
	switch kind {
	case fencedKind:
		kind = f.FencedKind("")
	case plainKind:
		kind = plainKindFor(f.Services)
	}
	return asHold(lock.New(f.Services, kind, string(h.Name), false).Resume(ctx, h, opts...))
}

// resumeFunc is the type of Client.Resume.
type resumeFunc = func(ctx context.Context, handle string, opts ...Option) (*Hold, error)

// adaptResume makes resume return the implementation of its Hold.
func adaptResume(resume resumeFunc) composite.ResumeFunc {
	return func(ctx context.Context, handle string, opts ...Option) (hold.Impl, error) {
		return asImpl(resume(ctx, handle, opts...))
	}
}

// ResumeMulti resumes the detached hold of a MultiLock by calling resume for each member.
func (f Factory) ResumeMulti(ctx context.Context, handle string, resume resumeFunc, opts ...Option) (*Hold, error) {
	return asHold(multi.Resume(ctx, f.Services, handle, adaptResume(resume), opts...))
}
