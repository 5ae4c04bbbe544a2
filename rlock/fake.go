package rlock

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// NewFakeHold returns a Hold without a lock behind it, for tests that mock [Locker]. The hold's context derives from
// ctx. [FromContext] and holdfast.HoldOf find the hold in that context. The hold lasts until Unlock or lose is called.
// Calling lose ends the hold with ErrLost. A fake hold can't be detached.
func NewFakeHold(ctx context.Context, name string, token int64) (h *Hold, lose func()) {
	f := &fakeHold{name: strings.Clone(name), token: token}
	ctx = context.WithValue(cmp.Or(ctx, context.Background()), lease.HolderKey{}, f)
	f.ctx, f.cancel = context.WithCancelCause(context.WithValue(ctx, lease.HolderOfKey(f.name), f))
	return &Hold{f}, func() { f.end(errs.ErrLost) }
}

// fakeHold implements hold.Impl in memory.
type fakeHold struct {
	name   string
	token  int64
	ctx    context.Context // the hold's context
	cancel context.CancelCauseFunc
	cause  atomic.Pointer[error] // why it has ended; ctx may have another cause
}

// end ends the hold, and reports whether it was still held.
func (f *fakeHold) end(cause error) bool {
	if f.cancel == nil { // the zero Hold never ends
		return true
	}
	if !f.cause.CompareAndSwap(nil, &cause) {
		return false
	}
	f.cancel(cause)
	return true
}

func (f *fakeHold) Name() string             { return f.name }
func (f *fakeHold) Context() context.Context { return f.ctx }
func (f *fakeHold) Owner() string            { return "fake:0:1" }
func (f *fakeHold) Token() int64             { return f.token }

func (f *fakeHold) InnerContext() context.Context { return f.ctx }
func (f *fakeHold) HoldIDs() []uint64             { return nil }

func (f *fakeHold) ExpiresAt() time.Time {
	if f.EndedError() != nil {
		return time.Time{}
	}
	return time.Now().Add(lease.Max)
}

func (f *fakeHold) EndedError() error {
	if cause := f.cause.Load(); cause != nil {
		return errs.HoldEnded(f.name, *cause)
	}
	return nil
}

func (f *fakeHold) Unlock(context.Context) error {
	if f.end(errs.ErrReleased) {
		return nil
	}
	return f.EndedError()
}

func (f *fakeHold) Extend(context.Context, time.Duration) error { return f.EndedError() }
func (f *fakeHold) ReserveFor(time.Duration) error              { return f.EndedError() }
func (f *fakeHold) SetLimit(hold.Limit)                         {}
func (f *fakeHold) Detach() (string, error)                     { return "", f.CheckDetach() }
func (f *fakeHold) RestoreHandle(string) error                  { return f.CheckDetach() }

func (f *fakeHold) CheckDetach() error {
	return errs.Invalid("detach %s: it is a fake hold; test handles with package holdfasttest", errs.Quote(f.name))
}

// state returns the implementation of h. The zero Hold has none, and acts as a fake hold that never ends.
func (h *Hold) state() hold.Impl {
	if h.impl == nil {
		return &fakeHold{ctx: context.Background()}
	}
	return h.impl
}
